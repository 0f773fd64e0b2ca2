import GrepvineDistCore

/// Hedging, so that a grep does not wait for a slow replica when another has the same data (G2).
extension Greps {
    /// Starts hedged searches on other replicas for each slow search, within the hedging budget.
    mutating func hedge(
        _ id: UInt64, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        let floor = context.timeouts.grepHedge
        guard let stream = streams[id] else { return }
        let silent = stream.sources.filter {
            stream.isSlow($0, floor: floor, now: context.now.instant)
        }
        for source in stream.slowSources(floor: floor, now: context.now.instant) {
            let tried = source.tried.failed(silent.map(\.owner))
            let (parts, missing) = spread(source.partitions, excluding: tried.all, context, replica)
            // A hedge that covers only some of the partitions could not replace the slow search.
            guard missing.isEmpty, !parts.isEmpty else { continue }
            guard hedging.budget.spend() else {
                context.metrics.grep.hedgesDenied += 1
                continue
            }
            context.metrics.grep.hedges += 1
            hedging.wasSlow(source.owner, now: context.now.instant)
            streams[id]?.markHedged(source.search)
            open(parts, after: source.last, tried: tried, rival: source.search, for: id, &context)
        }
    }

    /// Cancels the losing searches if this batch decides a hedge race.
    mutating func settle(
        _ id: UInt64, _ index: Int, _ batch: GrepBatchMessage, _ context: inout NodeContext
    ) {
        guard let (lost, won) = streams[id]?.settle(index, batch) else { return }
        if won { context.metrics.grep.hedgesWon += 1 }
        drop(lost, &context)
    }
}
