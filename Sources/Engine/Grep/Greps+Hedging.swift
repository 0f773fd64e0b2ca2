import GrepvineDistCore

/// A grep does not wait for one slow owner while another one holds the same (G2).
extension Greps {
    /// Sets other owners on what owners do that have been silent for much longer than others took.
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
            // Half of it would not end the wait.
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

    /// Ends the competition when this batch decides it.
    mutating func settle(
        _ id: UInt64, _ index: Int, _ batch: GrepBatchMessage, _ context: inout NodeContext
    ) {
        guard let (lost, won) = streams[id]?.settle(index, batch) else { return }
        if won { context.metrics.grep.hedgesWon += 1 }
        drop(lost, &context)
    }
}
