import GrepvineDistCore
import GrepvineScan
import GrepvineSearch

/// Hedged searches. When a replica is slow, other replicas search the same partitions; the side
/// that produces a result first continues and the other is cancelled (rule G2).
///
/// Hits are merged in key order, so the merge waits for the slow search's next hit. No hit from the
/// hedged searches therefore reaches the client until one side has won.
extension CoordinatedGrep {
    /// The slow searches that have not been hedged yet.
    func slowSources(minDelay: Duration, now: Instant) -> [ReplicaSearch] {
        sources.filter { isSlow($0, minDelay: minDelay, now: now) && !$0.wasHedged }
    }

    /// Whether the search has waited for a batch for at least `minDelay` and three times as long as
    /// the slowest reply from another replica.
    func isSlow(_ source: ReplicaSearch, minDelay: Duration, now: Instant) -> Bool {
        source.isWaiting && source.hedgeOf == nil && !source.isDeferred
            && source.requestedAt + hedgeDelay(for: source, minDelay: minDelay) <= now
    }

    /// Whether other replicas may replace a slow search. A search on all owners skips at most one
    /// owner, because a single remaining owner could lack an acknowledged key.
    func mayHedge(_ source: ReplicaSearch) -> Bool {
        !query.options.searchesAllOwners
            || !sources.contains { $0.wasHedged && $0.owner != source.owner }
    }

    /// The earliest time at which a waiting search becomes slow.
    func nextHedgeTime(minDelay: Duration) -> Instant? {
        sources.filter { $0.isWaiting && $0.hedgeOf == nil && !$0.isDeferred && !$0.wasHedged }
            .map { $0.requestedAt + hedgeDelay(for: $0, minDelay: minDelay) }.min()
    }

    private func hedgeDelay(for source: ReplicaSearch, minDelay: Duration) -> Duration {
        let others = sources.filter { $0.owner != source.owner }.map(\.maxLatency).max()
        return max(minDelay, (others ?? .zero) * 3)
    }

    mutating func markHedged(_ search: UInt64) {
        if let index = source(of: search) { sources[index].wasHedged = true }
    }

    /// Decides the race between a slow search and its hedges (duplicates on other replicas) after a
    /// batch from the search at `index`. Returns the searches that lost and whether the hedges won.
    mutating func resolveHedge(_ index: Int, _ batch: GrepBatchMessage) -> (
        lost: [ReplicaSearch], won: Bool
    ) {
        let source = sources[index]
        let hasResult = !batch.hits.isEmpty || batch.state.isFinal
        guard let slow = source.hedgeOf else {
            // Skipped partitions are reassigned, so the hedges would search them a second time.
            let hasWon = hasResult || !batch.skipped.isEmpty
            return (hasWon ? dropHedges(of: source.search) : [], false)
        }
        let isComplete =
            batch.skipped.isEmpty && !batch.isBudgetExhausted
            && (batch.state == .inProgress || batch.state == .complete)
        guard isComplete else { return (dropHedges(of: slow), false) }
        if hasResult { sources[index].hasResult = true }
        guard sources.allSatisfy({ $0.hedgeOf != slow || $0.hasResult }),
            let loser = self.source(of: slow)
        else { return ([], false) }
        promoteHedges(of: slow)
        let lost = sources[loser]
        abandon(loser)
        return ([lost], true)
    }

    /// Turns the hedges of an ended search into regular searches. Returns false if it had none.
    @discardableResult
    mutating func promoteHedges(of search: UInt64) -> Bool {
        var hasHedges = false
        for index in sources.indices where sources[index].hedgeOf == search {
            sources[index].hedgeOf = nil
            hasHedges = true
        }
        return hasHedges
    }

    /// Ends the hedges of a search after they lost or failed, and discards their hits. Returns
    /// those that must be cancelled.
    mutating func dropHedges(of search: UInt64) -> [ReplicaSearch] {
        var dropped: [ReplicaSearch] = []
        for index in sources.indices where sources[index].hedgeOf == search {
            if !sources[index].isFinished { dropped.append(sources[index]) }
            end(index)
            merger.discardBuffered(index)
            sources[index].hedgeOf = nil
            sources[index].partitions = PartitionSet()
        }
        return dropped
    }
}
