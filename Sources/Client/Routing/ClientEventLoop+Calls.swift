import GrepvineDistCore
import GrepvineTransport
import Synchronization

/// Sending, retrying and completing calls.
extension ClientEventLoop {
    /// Routes every call in the backlog. Routing may fail a link, which returns its calls to the
    /// backlog; the loop ends because each call has a bounded number of nodes to try.
    func routeBacklog() {
        var calls: [PendingCall] = []
        while !backlog.isEmpty {
            swap(&calls, &backlog)
            for call in calls { route(call) }
            calls.removeAll(keepingCapacity: true)
        }
        swap(&calls, &backlog)
    }

    private func route(_ call: PendingCall) {
        if call.isFinished { return }
        call.stage = .unrouted
        if call.isCancelled { return finish(call, .taskCancelled) }
        if call.deadline <= now { return expire(call) }
        // A node that is not ready is asked only once, so the number of nodes bounds these sends.
        if call.sendCount >= Self.maxSends, call.lastFailure?.code != .notReady {
            return finish(call, finalFailure(call))
        }
        applyDefaultLevel(to: call)
        if call.failsFast, isClusterDown(for: call) { return finish(call, .clusterDown) }
        if needsTopology(call) { return awaitTopology(call) }
        resolveLocalQuorum(of: call)
        if tryFanOut(call) { return }
        if case .connection(let token) = call.target {
            if let link = linksByToken[token], link.state == .ready {
                return enqueue(call, on: link)
            }
            return refuse(call, .disconnected, "the connection of the stream was closed")
        }
        guard let link = selectLink(for: call) else { return finish(call, finalFailure(call)) }
        enqueue(call, on: link)
    }

    /// Gives a read or write without a consistency level the cluster's default, so that it takes
    /// the same route as one that names the level.
    private func applyDefaultLevel(to call: PendingCall) {
        switch call.request {
        case .get(_, nil, _, _): if let level = defaultLevels.read { call.setLevel(level) }
        case .set(let key, _, _, _, nil, _), .delete(let key, nil, _, _), .expire(let key, _, nil):
            guard let level = defaultLevels.write else { return }
            call.setLevel(nearCache?.writeLevel(of: key, default: level) ?? level)
        default: break
        }
    }

    private func enqueue(_ call: PendingCall, on link: NodeLink) {
        wake(at: call.deadline)
        if link.queue.isEmpty && hasCapacity(link) || hasRoom(link) && call.skipsQueue {
            return send(call, on: link)
        }
        // A node that has just refused the client is not worth waiting for. Others are still
        // tried, because this one may not have heard of a new user or token yet.
        if link.state == .idle, now < link.retryAt, let failure = link.lastFailure,
            failure.isRefusal
        {
            call.tried.append(link.address)
            call.connectionFailures.append(failure)
            return backlog.append(call)
        }
        if link.state == .ready || link.load >= configuration.maxInFlight {
            call.hasWaitedForCapacity = true
        }
        call.stage = .queued(link, link.queue.append(call))
        mayHaveQueuedCalls = true
        if link.state == .idle {
            if link.retryAt <= now { connect(link) } else { wake(at: link.retryAt) }
        }
    }

    private func hasCapacity(_ link: NodeLink) -> Bool {
        link.callsInFlight < configuration.maxInFlight && hasRoom(link)
    }

    /// Whether a link is connected, and its output buffer has room for the largest request.
    private func hasRoom(_ link: NodeLink) -> Bool {
        guard link.state == .ready, let connection = link.connection else { return false }
        return connection.output.count + configuration.maxFrame <= connection.outputLimit
    }

    /// Sends the queued calls for which their links now have capacity.
    func sendQueuedCalls() {
        guard mayHaveQueuedCalls else { return }
        for link in Array(links.values) { sendQueuedCalls(on: link) }
        mayHaveQueuedCalls = links.values.contains { !$0.queue.isEmpty }
    }

    func sendQueuedCalls(on link: NodeLink) {
        while hasCapacity(link), let call = link.queue.popFirst() {
            call.stage = .unrouted
            // A hung node regains capacity when the client gives up on its requests.
            if link.health.isAvoided, selectLink(for: call)?.isPreferred == true {
                backlog.append(call)
            } else {
                send(call, on: link)
            }
        }
    }

    /// Appends the call's request frame to the output buffer of a connected link.
    private func send(_ call: PendingCall, on link: NodeLink) {
        guard let connection = link.connection else { return }
        writer.clear()
        let request = wireRequest(of: call, on: link)
        request.encode(into: &writer)
        let size = FrameHeader.size + writer.count
        guard size <= configuration.maxFrame else {
            return refuse(
                call, .tooLarge,
                "the request is \(size) bytes, the limit is \(configuration.maxFrame) "
                    + "(maxFrame); nothing was sent")
        }
        invariant(hasRoom(link), rule: "W6", "a call waits until its link has room for it")
        lastRequestID += 1
        call.sendCount += 1
        if call.sendCount > 1 {
            instruments?.retrying(call, reason: call.lastFailure?.code.rawValue ?? "rerouted")
        }
        call.stage = .sent(
            link, id: lastRequestID, start: connection.bytesSent + UInt64(connection.output.count))
        link.inFlight[lastRequestID] = call
        if case .subscription(.next) = request { link.polls.insert(lastRequestID) }
        link.health.recordCall(at: now)
        if link.health.silentSince == nil { checkLiveness(at: link.health.nextPing) }
        if call.opensFeed { call.tried.append(link.address) }
        var floor = call.timestampFloor
        // The versions of a batch must exceed those that another node gave to the one before it.
        if case .ingest = request { floor = clock.latest }
        let header = FrameHeader(
            kind: FrameKind.request.rawValue, requestID: lastRequestID, epoch: topology?.epoch ?? 0,
            clock: floor?.rawValue ?? 0,
            deadline: Self.wireDeadline(call.deadline - now), trace: call.trace)
        unsafe writer.withBytes { unsafe connection.output.appendFrame(header, body: $0) }
        markDirty(link)
        recordCacheMiss(of: call, sentAs: request, lastRequestID)
    }

    /// Returns the deadline to send to the node, in milliseconds. It is slightly shorter than the
    /// client's, so that the node's more detailed timeout error arrives in time.
    static func wireDeadline(_ remaining: Duration) -> UInt32 {
        let nanoseconds = remaining.wholeNanoseconds
        let margin = min(nanoseconds / 10, 50_000_000)
        return UInt32(clamping: max(1, (nanoseconds - margin) / 1_000_000))
    }

    /// Completes a call with a node's response, or retries it if the failure allows that.
    func handleResponse(_ call: PendingCall, _ response: Response, from link: NodeLink) {
        guard case .failure(let failure) = response else {
            return finish(call, .init(result: .success(response), connection: link.token))
        }
        call.lastFailure = failure
        if !failure.isDefinite, call.isRepeatable { call.recordUnresolvedAttempt(on: link.token) }
        switch failure.code {
        // Another node may be ready, or have a correct clock.
        case .notReady where failure.isDefinite || call.isRepeatable,
            .clockSkew where failure.isDefinite:
            call.tried.append(link.address)
            backlog.append(call)
        case .notOwner where failure.isDefinite || call.isRepeatable:
            call.tried.append(link.address)
            if isStale(comparedTo: failure.epoch) {
                awaitTopology(call, first: link.address)
            } else {
                backlog.append(call)
            }
        case .conflict where failure.isDefinite && call.unpinVersion(): backlog.append(call)
        case .conflict where call.isAutomaticRetry:
            let cause = "the key was overwritten before enough owners had confirmed this write"
            finish(
                call,
                GrepvineError(
                    .unavailable, cause: cause, outcome: .unknown, version: failure.version))
        default: finish(call, failure)
        }
    }

    /// Handles a sent call whose connection was lost. The call is retried only if it is repeatable or
    /// none of its bytes were transmitted (rule W4).
    func handleDisconnect(
        _ call: PendingCall, start: UInt64, on link: NodeLink, _ connection: Connection,
        _ cause: GrepvineError
    ) {
        call.stage = .unrouted
        let wasTransmitted = connection.bytesSent > start
        let failure = GrepvineError.notApplied(
            .disconnected,
            "the connection to \(link.address) closed before the reply arrived: \(cause.cause)")
        call.lastFailure = failure
        if wasTransmitted { call.recordUnresolvedAttempt(on: link.token) }
        if case .connection = call.target { return finish(call, failure) }
        guard call.isRepeatable || !wasTransmitted else { return finish(call, failure) }
        backlog.append(call)
    }

    /// The refusal of a node, unless any node has accepted the client. A seed that hangs beside
    /// such a node must not make a wrong token or cluster name look like an outage.
    private var standingRefusal: GrepvineError? {
        guard !links.values.contains(where: { $0.state == .ready }) else { return nil }
        return knownLinks.compactMap(\.lastFailure).first(where: \.isRefusal)
    }

    func expire(_ call: PendingCall) {
        if topology == nil, call.sendCount == 0, let refusal = standingRefusal {
            return finish(call, refusal)
        }
        let timeout = call.timeout.clamped
        var version: GrepvineVersion?
        let cause: String
        switch call.stage {
        case .sent(let link, _, _): cause = "\(link.address) did not reply within \(timeout)"
        case .queued(let link, _) where link.state == .ready:
            cause =
                "timed out after \(timeout) among \(link.load.counted("call")) to \(link.address),"
                + " of which \(configuration.maxInFlight) may be in flight (maxInFlight)"
        case .queued(let link, _):
            let reason = link.lastFailure.map { ": \($0.cause)" } ?? ""
            cause = "timed out after \(timeout), \(link.address) is not connected\(reason)"
        case .fannedOut(let fanOut):
            cause = "too few owners replied within \(timeout)"
            version = fanOut.write?.version
        default:
            let reason = call.lastFailure.map { ": \($0.cause)" } ?? ""
            let missing = topology == nil ? ", no topology yet" : ""
            cause = "timed out after \(timeout)\(missing)\(reason)"
        }
        finish(call, GrepvineError(.timedOut, cause, isDefinite: true, version: version))
    }

    /// Fails a call that has not been sent.
    private func refuse(_ call: PendingCall, _ code: GrepvineError.Code, _ message: String) {
        finish(call, GrepvineError.notApplied(code, message))
    }

    /// Fails a call. The failure becomes indefinite if any attempt may have been applied (rule W4).
    func finish(_ call: PendingCall, _ failure: GrepvineError) {
        var failure = failure
        // Routing is the client's task, so the caller only learns that no node served the key.
        if failure.code == .notOwner, case .owner = call.target { failure.code = .unavailable }
        if failure.isDefinite, call.mayHaveBeenApplied { failure = failure.indefinite }
        if failure.code == .timedOut, call.hasWaitedForCapacity {
            failure.isDueToClientLimit = !isClusterDown(for: call)
        }
        finish(call, .init(result: .failure(failure)))
    }

    func finish(_ call: PendingCall, _ reply: consuming PendingCall.Reply) {
        detach(call)
        if call.isFinished { return }
        reply.time = clusterTime
        if let nearCache { nearCache.complete(call.request, response: try? reply.result.get()) }
        completed.append(call)
        guard call === refreshCall else { return call.finish(with: reply) }
        call.finish(with: copy reply)
        handleRefreshResult(reply.result)
    }

    /// Removes a call from the queue, link or fan-out that holds it. A late reply is then ignored.
    func detach(_ call: PendingCall) {
        switch call.stage {
        case .unrouted, .done: return
        case .fannedOut(let fanOut): retire(fanOut)
        case .awaitingTopology(let ticket): topologyWaiters.remove(ticket)
        case .queued(let link, let ticket): link.queue.remove(ticket)
        case .sent(let link, let id, _):
            call.recordUnresolvedAttempt(on: link.token)
            if link.takeCall(id) != nil, call.opensGrep || call.opensFeed {
                link.abandonedOpens.insert(id)
            }
        }
        call.stage = .unrouted
    }

    /// Returns the failure to report for a call that has no nodes or attempts left.
    private func finalFailure(_ call: PendingCall) -> GrepvineError {
        // A revocation first shows as a closed connection, and then as a rejected handshake.
        if let rejection = call.connectionFailures.first(where: { $0.code == .unauthenticated }),
            call.lastFailure == nil || call.lastFailure?.code == .disconnected
        {
            return rejection
        }
        if let failure = call.lastFailure { return failure }
        if let decisive = call.connectionFailures.first(where: { $0.code != .unavailable }) {
            return decisive
        }
        let detail = call.connectionFailures.map(\.cause).joined(separator: "; ")
        return GrepvineError.notApplied(
            .unreachable, "no node could be reached: \(detail); nothing was sent")
    }
}

/// Selection of the node that receives a call.
extension ClientEventLoop {
    func link(to address: GrepvineAddress) -> NodeLink {
        if let known = links[address] { return known }
        let link = NodeLink(address)
        links[address] = link
        return link
    }

    /// Returns the link to send the call on, or nil if no node is left to try.
    func selectLink(for call: PendingCall) -> NodeLink? {
        switch (call.target, configuration.routing) {
        case (.node(let address), _), (_, .proxy(let address)):
            return call.tried.contains(address) ? nil : link(to: address)
        case (.owner(let partition), _):
            var owners: [NodeLink] = []
            for index in coordinators(among: topology?.ownerIndexes(of: partition) ?? [], for: call)
            {
                let link = memberLinks[Int(index)]
                if !call.tried.isEmpty, call.tried.contains(link.address) { continue }
                if candidate(link, isOwner: true).isIdeal { return link }
                // Later calls can then use the owners that this one passes over.
                if link.state == .idle, link.retryAt <= now { connect(link) }
                owners.append(link)
            }
            return choose(owners, or: isConfinedToZone(call) ? [] : candidates(nil), for: call)
        case (.anyNode(let first), _):
            let links = candidates(first)
            let preferred = links.prefix(1).filter { $0.address == first && $0.state == .ready }
            return choose(preferred, or: links, for: call)
        case (.connection, _): return nil
        }
    }

    /// Selects among the untried nodes. Every node can serve every key.
    private func choose(_ owners: [NodeLink], or others: [NodeLink], for call: PendingCall)
        -> NodeLink?
    {
        let links = (owners + others).filter { !call.tried.contains($0.address) }
        let candidates = links.map { link in
            candidate(link, isOwner: owners.contains { $0 === link })
        }
        return NodeCandidate.choose(from: candidates, using: &random).map { links[$0] }
    }

    private func candidate(_ link: NodeLink, isOwner: Bool) -> NodeCandidate {
        let connection: NodeCandidate.Connection =
            link.state == .ready
            ? .ready : link.isAvailable(at: now) ? .available : .backingOff(until: link.retryAt)
        // The link to a slow owner fills up with writes that other owners have acknowledged.
        return NodeCandidate(
            connection, link.health, hasFailed: link.failures > 0, isOwner: isOwner,
            isStaying: link.membership == .staying, isFull: link.load >= configuration.maxInFlight)
    }

    /// The links to all nodes that a call may use.
    var knownLinks: [NodeLink] {
        if case .proxy(let address) = configuration.routing {
            [link(to: address)]
        } else {
            candidates(nil)
        }
    }

    /// Returns the links to `first`, the seeds and the members, in that order and without
    /// duplicates.
    private func candidates(_ first: GrepvineAddress?) -> [NodeLink] {
        var seen: Set<GrepvineAddress> = []
        let named = (first.map { [$0] } ?? []) + configuration.seeds
        return (named.map(link(to:)) + memberLinks).filter { seen.insert($0.address).inserted }
    }

    /// Rebuilds `memberLinks` after the topology or a connection has changed. A seed that turns out
    /// to be a member becomes that member's link, so there is one connection per node.
    func updateMemberLinks() {
        guard let topology else { return }
        // A former member's link may be disconnected, and is kept if it is a seed.
        for link in memberLinks {
            link.membership = Self.membership(of: topology.member(link.member))
        }
        var ready: [NodeID: NodeLink] = [:]
        for link in links.values where link.state == .ready {
            guard let node = link.node else { continue }
            link.membership = Self.membership(of: topology.member(node))
            // A pipe wins, and then the lower address, so that hash order does not matter.
            if let other = ready[node], link.connection?.isInProcess != true,
                other.connection?.isInProcess == true || other.address < link.address
            {
                continue
            }
            ready[node] = link
        }
        memberLinks = topology.members.map { member in
            let link = ready[member.id] ?? link(to: member.address)
            link.member = member.id
            link.membership = Self.membership(of: member)
            link.isInOwnZone = member.zone == configuration.zone
            link.isInProcess = configuration.inProcessNode?.isAt(link.address) == true
            return link
        }
        if hasOutsideConnection { wake(at: now) }
    }

    /// Whether the client is connected to a node that is not a member.
    private var hasOutsideConnection: Bool {
        links.values.contains { $0.state == .ready && $0.membership == .outside }
    }

    private static func membership(of member: Member?) -> NodeLink.Membership {
        guard let member else { return .outside }
        return member.state == .leaving ? .leaving : .staying
    }

    /// Removes an idle link that has no queued calls and is not a seed, member or proxy.
    func removeIfUnused(_ link: NodeLink) {
        guard link.state == .idle, link.queue.isEmpty, !configuration.seeds.contains(link.address),
            !memberLinks.contains(where: { $0 === link })
        else { return }
        if case .proxy(link.address) = configuration.routing { return }
        links[link.address] = nil
    }
}

/// Routing by the client's zone (docs/design/replication.md).
extension ClientEventLoop {
    /// Turns LOCAL_QUORUM into QUORUM if the client's zone has no local quorum for the key. An
    /// owner elsewhere would otherwise count the replicas of its own zone.
    private func resolveLocalQuorum(of call: PendingCall) {
        guard let zone = configuration.zone, call.request.consistency == .localQuorum,
            let topology, case .owner(let partition) = call.target,
            topology.localQuorum(of: partition, in: zone) == nil
        else { return }
        call.setLevel(.quorum)
    }

    /// Whether only an owner in the client's zone may coordinate the call.
    private func isConfinedToZone(_ call: PendingCall) -> Bool {
        configuration.zone != nil && call.request.consistency == .localQuorum
    }

    /// The owners that may coordinate a call, best first, as indexes into `memberLinks`. Redis
    /// commands keep the topology's order, so that transactions on a busy key meet on one node.
    private func coordinators(among owners: ArraySlice<UInt16>, for call: PendingCall)
        -> ArraySlice<UInt16>
    {
        guard configuration.zone != nil || configuration.inProcessNode != nil else { return owners }
        if case .commands = call.request { return owners }
        let local = owners.filter { memberLinks[Int($0)].isInOwnZone }
        var order = isConfinedToZone(call) ? local : local + owners.filter { !local.contains($0) }
        if let own = order.firstIndex(where: { memberLinks[Int($0)].isInProcess }) {
            order.insert(order.remove(at: own), at: 0)
        }
        return order[...]
    }
}

extension Request {
    var consistency: GrepvineConsistency? {
        switch self {
        case .get(_, let level, _, _), .set(_, _, _, _, let level, _), .delete(_, let level, _, _),
            .expire(_, _, let level):
            level
        default: nil
        }
    }
}

/// Topology refresh. At most one request is in flight, and all calls that need its result wait for
/// it.
extension ClientEventLoop {
    /// The minimum time between two refreshes. A rebalance can produce an epoch every 10 ms, and a
    /// client that is behind only needs a node's help for the partitions that have changed.
    private static let refreshInterval = Duration.milliseconds(100)

    /// Returns whether a call must wait for the first topology. A feed needs it to continue after
    /// the seeds have failed.
    private func needsTopology(_ call: PendingCall) -> Bool {
        memberLinks.isEmpty && topology == nil && routesDirectly
            && (call.partition != nil || call.opensFeed)
    }

    /// Suspends a call until the topology has been refreshed. The call fails if there is still no
    /// topology afterwards.
    private func awaitTopology(_ call: PendingCall, first: GrepvineAddress? = nil) {
        wake(at: call.deadline)
        call.stage = .awaitingTopology(topologyWaiters.append(call))
        startRefresh(first: first)
    }

    /// Returns whether a node's epoch is newer than the client's. A nil epoch counts as newer.
    private func isStale(comparedTo epoch: UInt64?) -> Bool {
        guard routesDirectly, let known = topology?.epoch else { return false }
        return epoch ?? .max > (mayHaveReformed ? 0 : known)
    }

    /// Starts a refresh, preferably from `address`, if `epoch` is newer than the client's topology
    /// (rule P4) and the last refresh is long enough ago.
    func refreshIfStale(epoch: UInt64, at address: GrepvineAddress?) {
        guard isStale(comparedTo: epoch), refreshNotBefore <= now else { return }
        startRefresh(first: address)
    }

    /// Adopts a topology that a node has sent unasked, because a rebalance has ended.
    func handleAnnouncement(_ announced: Topology) {
        if routesDirectly { adopt(announced) }
    }

    /// Fetches the topology unless a request is in flight. If it is too early, wakes the event loop
    /// in time to fetch it for waiting calls.
    func startRefresh(first: GrepvineAddress?) {
        guard refreshCall == nil else { return }
        guard topology == nil || refreshNotBefore <= now else { return wake(at: refreshNotBefore) }
        let call = PendingCall(
            .topology, to: .anyNode(first: first), timeout: configuration.timeout, at: now,
            isInternal: true)
        refreshCall = call
        backlog.append(call)
    }

    private func handleRefreshResult(_ result: Result<Response, GrepvineError>) {
        refreshCall = nil
        refreshNotBefore = topology == nil ? now : now + Self.refreshInterval
        let waiting = topologyWaiters.takeAll()
        for call in waiting { call.stage = .unrouted }
        switch result {
        case .success(.topology(let fetched)):
            adopt(fetched)
            for call in waiting {
                call.tried = []
                call.connectionFailures = []
            }
            backlog += waiting
        case .success:
            handleRefreshFailure(waiting, "unexpected response to a topology request", .badResponse)
        case .failure(let failure): handleRefreshFailure(waiting, failure.cause, failure.code)
        }
    }

    /// Resumes the waiting calls with the old topology, or fails them if there is none.
    private func handleRefreshFailure(
        _ waiting: [PendingCall], _ cause: String, _ code: GrepvineError.Code
    ) {
        instruments?.topologyRefreshFailed(code)
        guard topology == nil else {
            backlog += waiting
            return
        }
        let code =
            code == .timedOut || code == .disconnected ? GrepvineError.Code.unreachable : code
        for call in waiting { refuse(call, code, "no topology: \(cause)") }
    }

    /// Installs a topology if it is newer, has other addresses or belongs to another cluster.
    private func adopt(_ fetched: Topology) {
        mayHaveReformed = false
        if let topology, topology.clusterID == fetched.clusterID, topology.epoch >= fetched.epoch {
            // The addresses that members advertise to clients can change within an epoch.
            guard topology.epoch == fetched.epoch,
                topology.members.map(\.address) != fetched.members.map(\.address)
            else { return }
        }
        topology = fetched
        defaultLevels = (
            fetched.settings.values["read-consistency"].flatMap { GrepvineConsistency($0) },
            fetched.settings.values["write-consistency"].flatMap { GrepvineConsistency($0) }
        )
        instruments?.adopted(fetched)
        sharedTopology.withLock { $0 = fetched }
        updateMemberLinks()
        for link in Array(links.values) { removeIfUnused(link) }
        // A client whose only node has left needs another one to tell it of later changes.
        if hasOutsideConnection { connectIdle(memberLinks) }
    }
}
