import GrepvineDistCore
import Synchronization

/// Topology refresh. At most one request is in flight, and all calls that need its result wait for
/// it.
extension ClientEventLoop {
    /// The minimum time between two refreshes. A rebalance can produce an epoch every 10 ms, and a
    /// client that is behind only needs a node's help for the partitions that have changed.
    private static let refreshInterval = Duration.milliseconds(100)

    /// Returns whether a call must wait for the first topology. A feed needs it to continue after
    /// the seeds have failed.
    func needsTopology(_ call: PendingCall) -> Bool {
        memberLinks.isEmpty && topology == nil && routesDirectly
            && (call.partition != nil || call.opensFeed)
    }

    /// Suspends a call until the topology has been refreshed. The call fails if there is still no
    /// topology afterwards.
    func awaitTopology(_ call: PendingCall, first: Address? = nil) {
        guard topologyWaiters.count < configuration.maxInFlight else {
            return finish(
                call,
                Failure(
                    .overloaded,
                    "\(topologyWaiters.count) calls are waiting for the topology, the limit is"
                        + " \(configuration.maxInFlight) (maxInFlight); nothing was sent"))
        }
        wake(at: call.deadline)
        call.stage = .awaitingTopology
        topologyWaiters.append(call)
        startRefresh(first: first)
    }

    /// Returns whether a node's epoch is newer than the client's. A nil epoch counts as newer.
    func isStale(comparedTo epoch: UInt64?) -> Bool {
        guard routesDirectly, let known = topology?.epoch else { return false }
        return epoch ?? .max > (mayHaveReformed ? 0 : known)
    }

    /// Starts a refresh, preferably from `address`, if `epoch` is newer than the client's topology
    /// (rule P4) and the last refresh is long enough ago.
    func refreshIfStale(epoch: UInt64, at address: Address?) {
        guard isStale(comparedTo: epoch), refreshNotBefore <= now else { return }
        startRefresh(first: address)
    }

    /// Adopts a topology that a node has sent unasked, because a rebalance has ended.
    func handleAnnouncement(_ announced: Topology) {
        if routesDirectly { adopt(announced) }
    }

    /// Fetches the topology unless a request is in flight. If it is too early, wakes the event loop
    /// in time to fetch it for waiting calls.
    func startRefresh(first: Address?) {
        guard refreshCall == nil else { return }
        guard topology == nil || refreshNotBefore <= now else { return wake(at: refreshNotBefore) }
        let call = PendingCall(
            .topology, to: .anyNode(first: first), timeout: configuration.timeout, at: now,
            isInternal: true)
        refreshCall = call
        backlog.append(call)
    }

    func handleRefreshResult(_ result: Result<Response, Failure>) {
        refreshCall = nil
        refreshNotBefore = topology == nil ? now : now + Self.refreshInterval
        let waiting = topologyWaiters
        topologyWaiters = []
        for call in waiting { call.stage = .unrouted }
        switch result {
        case .success(.topology(let fetched)):
            adopt(fetched)
            for call in waiting { (call.tried, call.connectionFailures) = ([], []) }
            backlog += waiting
        case .success:
            handleRefreshFailure(waiting, "unexpected response to a topology request", .badResponse)
        case .failure(let failure): handleRefreshFailure(waiting, failure.cause, failure.code)
        }
    }

    /// Resumes the waiting calls with the old topology, or fails them if there is none.
    private func handleRefreshFailure(
        _ waiting: [PendingCall], _ cause: String, _ code: Failure.Code
    ) {
        instruments?.topologyRefreshFailed(code)
        guard topology == nil else {
            backlog += waiting
            return
        }
        let code = code == .timedOut || code == .disconnected ? Failure.Code.unreachable : code
        for call in waiting { finish(call, Failure(code, "no topology: \(cause)")) }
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
            fetched.settings.values["read-consistency"].flatMap { Consistency($0) },
            fetched.settings.values["write-consistency"].flatMap { Consistency($0) }
        )
        instruments?.adopted(fetched)
        sharedTopology.withLock { $0 = fetched }
        // Eviction may have been enabled since the handshakes.
        if fetched.settings.values["eviction", default: "noeviction"] != "noeviction" {
            for link in links.values { link.keepsAllInMemory = false }
        }
        updateMemberLinks()
        for link in Array(links.values) { removeIfUnused(link) }
        // A client whose only node has left needs another one to tell it of later changes.
        guard hasOutsideConnection else { return }
        for link in memberLinks where link.state == .idle && link.retryAt <= now { connect(link) }
    }
}
