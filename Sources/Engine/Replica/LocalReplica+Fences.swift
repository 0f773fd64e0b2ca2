import GrepvineDistCore
import GrepvineStorage

/// What owners tell one another of their fences whenever records move between them (T2–T5).
extension LocalReplica {
    /// All that took part hold the same up to `limit`, so what is deleted there may go.
    mutating func settle(
        _ partition: Partition, upTo limit: HybridClock, _ context: inout NodeContext
    ) {
        guard context.isOwner(of: partition), let purged = purge(partition, upTo: limit) else {
            return
        }
        context.metrics.fences.purged += UInt64(purged)
    }

    mutating func learn(_ marks: MarkList, _ context: inout NodeContext) {
        for (partition, mark) in marks.marks { learn(mark, of: partition, &context) }
    }

    /// Where another owner stands. Fences go up together. A stable point that this node had no part
    /// in means that it lost its memory since, or was left out: what it holds up to there may be
    /// deleted elsewhere, so it forgets that and takes over what others hold.
    ///
    /// True when it forgot something.
    @discardableResult
    mutating func learn(_ mark: FenceMark, of partition: Partition, _ context: inout NodeContext)
        -> Bool
    {
        guard context.isOwner(of: partition),
            context.clock.observe(mark.fence, at: context.now.wall)
        else { return false }
        raiseHorizon(of: partition, to: mark.fence)
        guard mark.stable > fenceTable[partition].stable else { return false }
        if let purged = purge(partition, upTo: mark.stable) {
            context.metrics.fences.purged += UInt64(purged)
            return false
        }
        let isInSync = partitions.countsForQuorum(partition)
        // Whoever was in sync and held nothing may lack what the others agreed on all the same.
        guard reset(partition, upTo: mark.stable, evenIfEmpty: isInSync) else { return false }
        context.metrics.fences.forgotten += 1
        let wasWhole = unsynced == 0
        partitions.beginRecovery(of: partition)
        context.events.append(.forgot(partition))
        if wasWhole, unsynced > 0 {
            context.log(
                .warning, "was-left-out", ["hint": "this node was away for long; it copies anew"])
            context.events.append(.metadata)
        }
        return true
    }
}
