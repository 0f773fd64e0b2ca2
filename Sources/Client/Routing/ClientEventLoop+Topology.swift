import GrepvineDistCore
import GrepvineTransport

/// Topology refresh. At most one request is in flight, and all calls that need its result wait for
/// it.
extension ClientEventLoop {
    /// The delay after a refresh that found no newer topology. It prevents a busy loop if a node
    /// advertises an epoch whose topology it cannot supply.
    private static let refreshBackoff = Duration.milliseconds(100)

    func needsTopology(_ call: PendingCall) -> Bool {
        guard topology == nil, case .owner = call.target, case .direct = configuration.routing
        else { return false }
        return true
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

    /// Returns whether a node's epoch justifies a topology refresh now. A nil epoch counts as
    /// newer.
    func shouldRefresh(epoch: UInt64?) -> Bool {
        guard case .direct = configuration.routing, let topology else { return false }
        return refreshNotBefore <= now && (epoch ?? .max) > topology.epoch
    }

    /// Starts a refresh, preferably from `address`, if `epoch` is newer than the client's topology
    /// (rule P4).
    func refreshIfStale(epoch: UInt64, at address: Address?) {
        guard shouldRefresh(epoch: epoch) else { return }
        startRefresh(first: address)
    }

    private func startRefresh(first: Address?) {
        guard refreshCall == nil else { return }
        let call = PendingCall(
            .topology, to: .anyNode(first: first), timeout: configuration.timeout, at: now,
            isInternal: true)
        refreshCall = call
        backlog.append(call)
    }

    func handleRefreshResult(_ result: Result<Response, Failure>) {
        refreshCall = nil
        refreshNotBefore = now + Self.refreshBackoff
        let waiting = topologyWaiters
        topologyWaiters = []
        for call in waiting { call.stage = .unrouted }
        switch result {
        case .success(.topology(let fetched)):
            if adopt(fetched) {
                refreshNotBefore = now
                for call in waiting { (call.tried, call.connectionFailures) = ([], []) }
            }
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
        guard topology == nil else {
            backlog += waiting
            return
        }
        let code = code == .timedOut || code == .disconnected ? Failure.Code.unreachable : code
        for call in waiting { finish(call, Failure(code, "no topology: \(cause)")) }
    }

    /// Installs a fetched topology if it is newer or belongs to another cluster, and returns
    /// whether it did.
    private func adopt(_ fetched: Topology) -> Bool {
        if let topology, topology.clusterID == fetched.clusterID, topology.epoch >= fetched.epoch {
            return false
        }
        topology = fetched
        updateMemberLinks()
        for link in Array(links.values) { removeIfUnused(link) }
        return true
    }
}
