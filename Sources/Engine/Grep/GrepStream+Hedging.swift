import GrepvineDistCore
import GrepvineScan
import GrepvineSearch

/// Hedged searches. When a replica is slow, other replicas search the same partitions; the side
/// that produces a result first continues and the other is cancelled (G2).
///
/// The slow search is unfinished and has no hits buffered in the merger, so the merger emits no
/// hits from the hedged searches until one side has won.
extension GrepStream {
    /// The slow searches that have not been hedged yet.
    func slowSources(floor: Duration, now: Instant) -> [Source] {
        sources.filter { isSlow($0, floor: floor, now: now) && !$0.wasHedged }
    }

    /// Whether the search has waited for a batch for at least `minDelay` and three times as long as
    /// the slowest reply from another replica.
    func isSlow(_ source: Source, floor: Duration, now: Instant) -> Bool {
        source.isWaiting && source.rival == nil && !source.isResting
            && source.asked + patience(with: source, floor: floor) <= now
    }

    /// The earliest time at which a waiting search becomes slow.
    func nextSlow(floor: Duration) -> Instant? {
        sources.filter { $0.isWaiting && $0.rival == nil && !$0.isResting && !$0.wasHedged }
            .map { $0.asked + patience(with: $0, floor: floor) }.min()
    }

    private func patience(with source: Source, floor: Duration) -> Duration {
        let others = sources.filter { $0.owner != source.owner }.map(\.longestAnswer).max()
        return max(floor, (others ?? .zero) * 3)
    }

    mutating func markHedged(_ search: UInt64) {
        if let index = source(of: search) { sources[index].wasHedged = true }
    }

    /// Decides a hedge race after a batch from the search at `index`. Returns the searches that
    /// lost and whether the hedged searches won.
    mutating func settle(_ index: Int, _ batch: GrepBatchMessage) -> (lost: [Source], won: Bool) {
        let source = sources[index]
        let hasSomething = !batch.hits.isEmpty || batch.state.isLast
        guard let slow = source.rival else {
            return (hasSomething ? dropRivals(of: source.search) : [], false)
        }
        let isWhole = batch.refusals.isEmpty && (batch.state == .goesOn || batch.state == .whole)
        guard isWhole else { return (dropRivals(of: slow), false) }
        if hasSomething { sources[index].isReady = true }
        guard sources.allSatisfy({ $0.rival != slow || $0.isReady }),
            let loser = self.source(of: slow)
        else { return ([], false) }
        promoteRivals(of: slow)
        let lost = sources[loser]
        end(loser)
        return ([lost], true)
    }

    /// Turns the hedges of an ended search into regular searches. Returns false if it had none.
    @discardableResult
    mutating func promoteRivals(of search: UInt64) -> Bool {
        var isAny = false
        for index in sources.indices where sources[index].rival == search {
            sources[index].rival = nil
            isAny = true
        }
        return isAny
    }

    /// Ends the hedges of a search after they lost or failed, and discards their hits. Returns
    /// those that must be cancelled.
    mutating func dropRivals(of search: UInt64) -> [Source] {
        var dropped: [Source] = []
        for index in sources.indices where sources[index].rival == search {
            if !sources[index].isOver { dropped.append(sources[index]) }
            end(index)
            merger.drop(index)
            sources[index].rival = nil
            sources[index].partitions = PartitionSet()
        }
        return dropped
    }
}
