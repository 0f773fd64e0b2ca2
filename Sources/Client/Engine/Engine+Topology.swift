import GrepvineDistCore
import GrepvineTransport

/// Topology refresh. At most one request is in flight, and all calls that need its result wait for
/// it.
extension Engine {
    /// The delay after a refresh that found no newer topology. It prevents a busy loop if a node
    /// advertises an epoch whose topology it cannot supply.
    private static let fruitlessPause = Duration.milliseconds(100)

    func needsTopology(_ call: Call) -> Bool {
        guard topology == nil, case .owner = call.target, case .direct = configuration.routing
        else { return false }
        return true
    }

    /// Suspends a call until the topology has been refreshed. The call fails if there is still no
    /// topology afterwards.
    func park(_ call: Call, first: Address? = nil) {
        guard parked.count < configuration.maxInFlight else {
            return finish(
                call,
                Failure(
                    .overloaded,
                    "\(parked.count) calls are waiting for the topology, the limit is"
                        + " \(configuration.maxInFlight) (maxInFlight); nothing was sent"))
        }
        wake(at: call.deadline)
        call.place = .parked
        parked.append(call)
        startRefresh(first: first)
    }

    /// Returns whether a node's epoch justifies a topology refresh now. A nil epoch counts as
    /// newer.
    func canLearn(epoch: UInt64?) -> Bool {
        guard case .direct = configuration.routing, let topology else { return false }
        return refreshNotBefore <= now && (epoch ?? .max) > topology.epoch
    }

    /// Starts a refresh, preferably from `address`, if `epoch` is newer than the client's topology
    /// (P4).
    func hint(epoch: UInt64, at address: Address?) {
        guard canLearn(epoch: epoch) else { return }
        startRefresh(first: address)
    }

    private func startRefresh(first: Address?) {
        guard refresh == nil else { return }
        let call = Call(
            .topology, to: .anyNode(first: first), timeout: configuration.timeout, at: now,
            isInternal: true)
        refresh = call
        backlog.append(call)
    }

    func refreshed(_ result: Result<Response, Failure>) {
        refresh = nil
        refreshNotBefore = now + Self.fruitlessPause
        let waiting = parked
        parked = []
        for call in waiting { call.place = .nowhere }
        switch result {
        case .success(.topology(let found)):
            if adopt(found) {
                refreshNotBefore = now
                for call in waiting { (call.tried, call.reasons) = ([], []) }
            }
            backlog += waiting
        case .success: giveUp(waiting, "unexpected response to a topology request", .badResponse)
        case .failure(let failure): giveUp(waiting, failure.cause, failure.code)
        }
    }

    /// Resumes the waiting calls with the old topology, or fails them if there is none.
    private func giveUp(_ waiting: [Call], _ cause: String, _ code: Failure.Code) {
        guard topology == nil else {
            backlog += waiting
            return
        }
        let code = code == .timedOut || code == .disconnected ? Failure.Code.unreachable : code
        for call in waiting { finish(call, Failure(code, "no topology: \(cause)")) }
    }

    /// Installs a fetched topology if it is newer or belongs to another cluster, and returns
    /// whether it did.
    private func adopt(_ found: Topology) -> Bool {
        if let topology, topology.clusterID == found.clusterID, topology.epoch >= found.epoch {
            return false
        }
        topology = found
        mapMembers()
        for link in Array(links.values) { forgetIfUnused(link) }
        return true
    }
}
