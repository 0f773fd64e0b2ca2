package import GrepvineDistCore
import GrepvineQueries
package import GrepvineReplication
import GrepvineServices

/// Connects the rebalancer to the topology register and the transfers.
extension Node {
    /// Requests a change of the topology. The reply is the topology that starts it, or a failure.
    package mutating func submit(_ change: TopologyChange, _ request: RequestID) {
        guard context.topology != nil else {
            return context.reply(.failure(notReadyFailure), to: request)
        }
        rebalancer.submit(.topology(change, request), &context)
        stepRebalance()
        dispatchEvents()
    }

    func topologyReport(after change: TopologyChange?) -> Response {
        rebalancer.report(after: change, context, replica) ?? .failure(notReadyFailure)
    }

    func stopCheck(of names: [String]) -> Response {
        rebalancer.stopCheck(of: names, context, replica) ?? .failure(notReadyFailure)
    }

    /// The reasons why the current rebalance cannot proceed; empty if none is known.
    package var rebalanceObstacles: [String] {
        guard case .topologyReport(let report) = topologyReport(after: nil) else { return [] }
        return report.obstacles
    }

    /// Periodic work for moves and for changes of the topology.
    mutating func tickRebalancing() {
        rebalancer.measureLoad(lastServed: antiEntropy.lastServed, &context)
        context.isRebalancingUnderLoad =
            topology?.plan != nil && recovery.moves.pacer.isUnderLoad(context)
        register.tick(&context)
        rebalancer.tick(&context)
        recovery.tickMoves(&context, &replica)
        dispatchEvents()
        stepRebalance()
        dispatchEvents()
        if context.mayBecomeSoleOwner(replica), !hasRequestsInFlight { context.isSoleOwner = true }
        let mayShutDown = rebalancer.mayShutDown(hasGreps: !greps.streams.isEmpty, context)
        if mayShutDown, replica.moves.dropCount == 0 { context.effects.append(.shutDown) }
    }

    /// Reports this node's progress, and proposes the next topology if there is one.
    mutating func stepRebalance() {
        var flags = recovery.reportFlags(replica)
        if formation.wantsToJoin(context) { flags.insert(.wantsToJoin) }
        rebalancer.wake(reporting: RebalanceReport(flags, context, replica), &context)
        defer { access.changes.confirm(by: rebalancer.reports, &context) }
        guard register.isIdle(context), let next = rebalancer.nextTopology(&context) else { return }
        guard next.epoch != context.epoch + 1 else { return register.propose(next, &context) }
        context.log(.warning, "council-bypassed", ["epoch": .count(Int(clamping: next.epoch))])
        adopt(next)
    }
}
