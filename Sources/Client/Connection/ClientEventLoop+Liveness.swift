import GrepvineDistCore
import GrepvineTransport

/// Detects nodes that are hung, dead or cut off, and moves calls away from them
/// (docs/design/client.md).
extension ClientEventLoop {
    /// The silence after which calls that have a fallback stop waiting for a node.
    private var outageSilence: Duration { max(.seconds(1), configuration.ownerTimeout) }

    /// Sends the pings that are due, and handles the nodes that have not answered.
    func checkLiveness() {
        nextLivenessCheck = .distantFuture
        // No call connects to a hung node, so only this shows that it has resumed.
        for link in knownLinks where link.state == .idle && link.health.isUnresponsive {
            if link.retryAt <= now { connect(link) } else { checkLiveness(at: link.retryAt) }
        }
        let active = links.values.filter { $0.state != .idle }.sorted { $0.address < $1.address }
        for link in active { checkHealth(of: link) }
        for link in active where link.health.isAvoided { rerouteCalls(from: link) }
        guard links.values.contains(where: isDown) else { return }
        for call in waitingCalls where call.failsFast && isClusterDown(for: call) {
            finish(call, call.isRead ? .clusterDown : Failure.clusterDown.indefinite)
        }
    }

    func checkLiveness(at time: Instant) { nextLivenessCheck = min(nextLivenessCheck, time) }

    private func checkHealth(of link: NodeLink) {
        if link.health.silentSince == nil, link.health.nextPing <= now {
            link.health.recordProbe(at: now)
            if link.state == .ready {
                let header = FrameHeader(kind: FrameKind.ping.rawValue, requestID: 0)
                link.connection?.output.appendFrame(header, body: [])
                markDirty(link)
            }
        }
        guard link.health.silentSince != nil else { return checkLiveness(at: link.health.nextPing) }
        checkLiveness(at: now + min(configuration.ownerTimeout, LinkHealth.pingInterval / 2))
        let silence = link.health.silence(at: now)
        guard silence >= configuration.ownerTimeout else { return }
        if !link.health.isUnresponsive { instruments?.avoiding(link) }
        link.health.isUnresponsive = true
        // A new connection may get through, but would end the calls that still want to wait.
        if link.state == .ready,
            silence >= max(configuration.timeout, configuration.connectTimeout),
            link.openGreps.isEmpty || silence >= configuration.grepTimeout,
            link.inFlight.values.allSatisfy({ $0.timeout < silence })
        {
            fail(link, Failure(.unavailable, "\(link.address) is not responding"))
        }
    }

    /// Routes a node's unsent and repeatable calls again, if a better node can take them.
    private func rerouteCalls(from link: NodeLink) {
        let sent = link.inFlight.sorted { $0.key < $1.key }.map(\.value).filter(\.isRepeatable)
        for call in link.queue + sent.filter({ $0.sendCount < Self.maxSends - 1 })
        where selectLink(for: call)?.isPreferred == true {
            detach(call)
            backlog.append(call)
        }
    }

    func handlePong(_ pong: PongMessage, _ header: FrameHeader, on link: NodeLink) {
        recordClusterTime(header.clock)
        observe(header.clock)
        refreshIfStale(epoch: header.epoch, at: link.address)
        link.suspects = Set(pong.suspects)
        // A node that is cut off from its peers suspects all of them, so one report is not enough.
        let witnesses = memberLinks.filter { $0.state == .ready && !$0.health.isUnresponsive }
        for member in memberLinks
        where member.health.isSuspected || link.suspects.contains(member.member) {
            let others = witnesses.filter { $0 !== member }
            member.health.isSuspected =
                2 * others.count { $0.suspects.contains(member.member) } > others.count
        }
    }

    /// Whether every known node is down, or so many owners hang that the call can only time out.
    func isClusterDown(for call: PendingCall) -> Bool {
        guard memberLinks.isEmpty || memberLinks.contains(where: isDown) else { return false }
        if knownLinks.allSatisfy(isDown) { return true }
        guard let topology, let partition = call.partition else { return false }
        let owners = topology.ownerIndexes(of: partition).map { memberLinks[Int($0)] }
        // Other nodes may reach an owner to which the client cannot connect.
        let lost = owners.count { isDown($0) && ($0.state == .ready || $0.health.isSuspected) }
        let needsMajority = [nil, .quorum, .all].contains(call.request.consistency)
        return needsMajority ? 2 * lost >= owners.count : lost == owners.count
    }

    /// Whether a node is silent, or has just failed to accept a connection.
    private func isDown(_ link: NodeLink) -> Bool {
        // A node that rejects the client is not an outage.
        guard link.lastFailure?.code ?? .unavailable == .unavailable else { return false }
        return !link.isAvailable(at: now) || link.health.silence(at: now) >= outageSilence
    }
}

extension Failure {
    static let clusterDown = Failure(.unreachable, "too few nodes are responding")
}
