package import GrepvineDistCore
import GrepvineGossip
import GrepvineTransport

/// Compares this node's wall clock with those of the other members.
package struct ClockSkewMonitor {
    var nextPoll = Instant.start
    var nextWarning = Instant.start
    /// Quiet peers are asked early until this time, because clients were active shortly before.
    private var activeUntil = Instant.start
    /// The most recent unanswered time requests to each peer. Replies are matched by request ID:
    /// pairing a late reply with a newer request would understate the round trip and make a correct
    /// clock look skewed.
    var pending: [NodeID: [(number: UInt64, at: Instant)]] = [:]

    package init() {}

    /// Asks all peers again at the next `wake` if this node needs a lease from the new council.
    package mutating func adopt(
        _ new: Topology, after old: Topology?, _ context: NodeContext, _ replica: LocalReplica
    ) {
        if !replica.partitions.lease.isHeld { nextPoll = .start }
    }
}

/// Members follow the time of the majority, so the cluster tolerates a wrong clock
/// (docs/design/membership.md).
extension ClockSkewMonitor {
    /// Interval between time requests to each peer.
    private static let pollInterval = Duration.seconds(1)
    private static let maxPendingRequests = 8

    /// Requests the time from all connected peers if the poll interval has elapsed.
    package mutating func wake(_ context: NodeContext, _ replica: LocalReplica) {
        guard nextPoll <= context.now.instant else { return }
        nextPoll = context.now.instant + Self.pollInterval
        pending = pending.filter { context.peers[$0.key] != nil }
        var isIgnored = false
        for peer in context.peers.all where peer.isConnected {
            if isStalled(peer, context) {
                isIgnored = true
                context.warn("peer-silent", ["member": .text(peer.name)])
                context.perform(.reconnect(peer.id))
                pending[peer.id] = nil
            }
            requestTime(from: peer.id, context)
        }
        context.updateTime { time, now in
            time.members = context.topology?.members.count { $0.state != .joining } ?? 0
            time.removePeers { context.peers[$0] == nil }
            time.evaluate(at: now)
        }
        let members = context.topology?.members.map(\.id) ?? []
        let peers = members.filter { $0 != context.id && context.isReachable($0) }
        context.peers.distance.update(peers: peers, members: members.count)
        if replica.endWaitForTime(context) { context.emit(.metadataChanged) }
        warnAboutSkew(context)
        renewBootEpoch(isIgnored: isIgnored, context)
    }

    /// Whether the connection to a peer delivers nothing although gossip reaches the peer, as
    /// behind a proxy that acknowledges bytes but has lost its other side. Requests are counted
    /// instead of seconds, because this node may have been paused itself.
    private func isStalled(_ peer: PeerState, _ context: NodeContext) -> Bool {
        pending[peer.id]?.count ?? 0 >= Self.maxPendingRequests && peer.liveness == .alive
            && !context.isDelivering(peer.id)
    }

    package mutating func linkUp(_ peer: NodeID, _ context: NodeContext, _ replica: LocalReplica) {
        pending[peer] = nil
        requestTime(from: peer, context)
    }

    mutating func requestTime(from peer: NodeID, _ context: NodeContext) {
        let requestID = context.nextID()
        pending[peer] =
            (pending[peer] ?? []).suffix(Self.maxPendingRequests - 1) + [
                (requestID, context.now.instant)
            ]
        _ = context.send(.clock, requestID, to: peer)
    }

    /// Whether a time request to the peer has been unanswered for longer than `duration`. This
    /// detects a connection that is open but delivers nothing.
    func isUnresponsive(_ peer: NodeID, for duration: Duration, now: Instant) -> Bool {
        pending[peer]?.first.map { now - $0.at > duration } ?? false
    }

    /// Marks the peers that have stopped sending, so that requests avoid them long before gossip
    /// declares them dead (rule S4). While clients are active, a quiet peer is asked early.
    package mutating func detectSilentPeers(hasRequests: Bool, _ context: NodeContext) {
        let now = context.now.instant
        if hasRequests { activeUntil = now + .seconds(5) }
        for index in context.peers.all.indices {
            let peer = context.peers.all[index].id
            let limit =
                context.timeouts.retry / 2 + (context.gossip.member(peer)?.roundTrip ?? .zero)
            let isQuiet =
                context.peers.all[index].isConnected
                && context.timeSinceLastFrame(from: peer) > limit
            context.peers.all[index].health.isSilent =
                isQuiet && isUnresponsive(peer, for: limit, now: now)
            if isQuiet, now < activeUntil, pending[peer]?.isEmpty != false {
                requestTime(from: peer, context)
            }
        }
    }

    package func handleClock(
        _ request: UInt64, to peer: NodeID, grant: MembershipLease.Grant?, _ context: NodeContext
    ) {
        var message = ClockReplyMessage(reading: context.time.reading(at: context.now.instant))
        message.grantingBoot = grant?.bootEpoch
        message.nextCouncil = grant?.nextCouncil ?? []
        message.majorityRoundTrip = context.peers.distance.roundTrip
        message.isDistant = context.peers.distance.isDistant
        _ = context.send(message, request, to: peer)
    }

    package mutating func handleClockReply(
        _ message: ClockReplyMessage, _ envelope: MessageEnvelope, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        let peer = envelope.sender
        let requestID = envelope.request
        guard let index = self.pending[peer]?.firstIndex(where: { $0.number == requestID }),
            let pending = self.pending[peer]?[index]
        else { return }
        self.pending[peer]?.removeFirst(index + 1)
        context.recordAnswer(from: peer, sentAt: pending.at)
        // A later topology may have another council, and other owners.
        if let boot = message.grantingBoot, envelope.header.epoch <= context.epoch {
            let grant = MembershipLease.Grant(
                voter: peer, bootEpoch: boot, nextCouncil: message.nextCouncil)
            replica.partitions.lease.renew(grant, requestedAt: pending.at)
        }
        context.peers.distance.record(
            context.now.instant - pending.at, of: peer, reporting: message.majorityRoundTrip)
        if let position = context.peers.position(of: peer) {
            context.peers.all[position].isDistant = message.isDistant
        }
        // A starting node also advances its hybrid logical clock to the peer's: if all wall clocks
        // were once ahead, existing versions may be later than the cluster time.
        if !context.time.isKnown, message.reading.clusterTime != nil {
            context.clock.advance(HybridTimestamp(rawValue: envelope.header.clock))
        }
        context.updateTime {
            $0.recordReading(message.reading, of: peer, sentAt: pending.at, at: $1)
        }
        if replica.endWaitForTime(context) { context.emit(.metadataChanged) }
    }

    /// Logs a warning, at most once a minute, for each member whose clock skew exceeds the
    /// tolerance.
    private mutating func warnAboutSkew(_ context: NodeContext) {
        guard nextWarning <= context.now.instant, context.time.isKnown else { return }
        var skewed: [(name: String, error: Duration)] = []
        if context.time.skew.exceedsClockTolerance {
            skewed.append((context.configuration.name, context.time.skew))
        }
        for peer in context.peers.all {
            guard let error = context.time.skew(of: peer.id), error.exceedsClockTolerance
            else { continue }
            skewed.append((peer.name, error))
        }
        guard !skewed.isEmpty else { return }
        nextWarning = context.now.instant + .seconds(60)
        for (name, error) in skewed {
            context.log(
                .warning, "clock-skew",
                [
                    "member": .text(name), "milliseconds": .count(Int(error.wholeMilliseconds)),
                    "hint": .text(
                        "this member's wall clock is "
                            + (error > .zero ? "ahead of" : "behind")
                            + " the cluster time, so it rejects writes; check its time"
                            + " synchronisation (NTP)"),
                ])
        }
    }

    /// Replaces a boot epoch that lies too far in the future with the current time. Such an epoch
    /// results from starting with a clock that was days ahead, and peers reject it.
    private mutating func renewBootEpoch(isIgnored: Bool, _ context: NodeContext) {
        // By a clock that is days behind, a valid epoch would look as wrong. A node that has not
        // joined cannot check its clock, because peers do not answer a node that they reject.
        var time = context.time
        let trustsClock =
            time.isKnown
            ? time.corrected(context.now).wall - context.now.wall <= VersionClock.tolerance
            : isIgnored && context.topology == nil
        guard context.bootEpoch > context.maxBootEpoch, trustsClock else { return }
        let previous = context.bootEpoch
        context.adopt(bootEpoch: UInt64(max(1, context.now.wall.milliseconds)))
        context.log(
            .warning, "boot-epoch-renewed",
            [
                "previous": .count(Int(clamping: previous)),
                "boot_epoch": .count(Int(clamping: context.bootEpoch)),
            ])
    }
}

extension Duration {
    /// Whether this clock offset, ahead or behind, exceeds the tolerance beyond which future
    /// timestamps are rejected (rule V3).
    var exceedsClockTolerance: Bool { magnitude > VersionClock.tolerance }

    var magnitude: Duration { self < .zero ? .zero - self : self }
}

extension ClockSkewMonitor {
    /// A warning about members that gossip reports as alive, but that this node has not heard from
    /// for five seconds and the grace period; nil if there are none.
    package func connectivityWarning(_ context: NodeContext) -> String? {
        let threshold = .seconds(5) + context.gossip.gracePeriod
        let silent = context.peers.all.filter { peer in
            peer.isConnected && peer.liveness == .alive && context.topology?.member(peer.id) != nil
                && isUnresponsive(peer.id, for: threshold, now: context.now.instant)
                && !context.isDelivering(peer.id)
        }
        guard !silent.isEmpty else { return nil }
        return "does not reach \(silent.map(\.name).shortList), although other members do:"
            + " check the network between them before stopping another node"
    }
}
