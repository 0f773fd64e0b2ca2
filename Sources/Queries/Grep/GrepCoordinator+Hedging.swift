import GrepvineDistCore
import GrepvineReplication

/// Hedging, so that a grep does not wait for a slow replica when another has the same data
/// (rule G2).
extension GrepCoordinator {
    /// Starts hedged searches on other replicas for each slow search, within the hedging budget.
    mutating func hedge(
        _ id: UInt64, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        let minDelay = context.timeouts.grepHedge
        guard let stream = streams[id] else { return }
        let slow = stream.sources.filter {
            stream.isSlow($0, minDelay: minDelay, now: context.now.instant)
        }
        for source in stream.slowSources(minDelay: minDelay, now: context.now.instant) {
            guard streams[id]?.mayHedge(source) == true else { continue }
            let attempts = source.attempts.failed(slow.map(\.owner))
            let assignments = replacements(
                for: source, of: stream, excluding: attempts.all, context, replica)
            guard let assignments, !assignments.isEmpty else { continue }
            guard hedging.budget.tryAcquire() else {
                context.metrics.grep.hedgesDenied += 1
                continue
            }
            context.metrics.grep.hedges += 1
            hedging.markSlow(source.owner, now: context.now.instant)
            streams[id]?.markHedged(source.search)
            open(
                assignments, after: source.last, attempts: attempts, hedgeOf: source.search,
                for: id, &context)
        }
    }

    /// Cancels the losing searches if this batch decides a hedge race.
    mutating func resolveHedge(
        _ id: UInt64, _ index: Int, _ batch: GrepBatchMessage, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) {
        guard let (lost, won) = streams[id]?.resolveHedge(index, batch) else { return }
        if won { context.metrics.grep.hedgesWon += 1 }
        cancelSearches(lost, &context)
        guard won, streams[id]?.isAtQuorum == true, let slow = lost.first else { return }
        // A hedge may run on an owner that has meanwhile taken another place in the quorum.
        search(slow.partitions, after: nil, attempts: slow.attempts, for: id, &context, replica)
    }
}
