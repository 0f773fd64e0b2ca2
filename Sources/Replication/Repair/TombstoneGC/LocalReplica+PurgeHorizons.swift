package import GrepvineDistCore
import GrepvineStorage

/// Applies purge horizons from GC rounds and from peers, which attach them to every record transfer
/// (rules T2–T5).
extension LocalReplica {
    /// Purges the tombstones up to `limit`, after all participants of a round have been found to
    /// hold the same records up to there.
    package mutating func completePurgeRound(
        _ partition: Partition, upTo limit: HybridTimestamp, _ context: inout NodeContext
    ) {
        guard context.isOwner(of: partition), let purged = purge(partition, upTo: limit) else {
            return
        }
        context.metrics.tombstoneGC.purged += UInt64(purged)
    }

    mutating func adoptHorizon(_ horizons: HorizonList, _ context: inout NodeContext) {
        for (partition, horizon) in horizons.entries {
            adoptHorizon(horizon, of: partition, &context)
        }
    }

    /// Raises the local purge horizon to a peer's. If the peer has purged tombstones in a GC round
    /// that this replica did not take part in, the replica was excluded or has lost its data since.
    /// Its records from before that purge may have been deleted elsewhere, so it drops them and
    /// recovers the partition.
    ///
    /// - Returns: true if the partition was reset in this way.
    @discardableResult
    mutating func adoptHorizon(
        _ horizon: PurgeHorizon, of partition: Partition, _ context: inout NodeContext
    )
        -> Bool
    {
        guard stores(partition, context), context.clock.observe(horizon.limit, at: context.now.wall)
        else { return false }
        raiseHorizon(of: partition, to: horizon.limit)
        guard horizon.stable > horizons[partition].stable else { return false }
        if let purged = purge(partition, upTo: horizon.stable) {
            context.metrics.tombstoneGC.purged += UInt64(purged)
            return false
        }
        if store.keyChanges.journal != nil { context.events.append(.journalBypassed(partition)) }
        let isInSync = state(of: partition, context).countsForQuorum
        // An in-sync replica must recover even if it had no records to drop, because it may lack
        // records that the others agreed on.
        guard reset(partition, upTo: horizon.stable, evenIfEmpty: isInSync) else { return false }
        context.metrics.tombstoneGC.partitionResets += 1
        let wasRecovered = recoveringCount == 0
        partitions.beginRecovery(of: partition)
        moves.restart(partition)
        context.events.append(.partitionReset(partition))
        if wasRecovered, recoveringCount > 0 {
            context.log(
                .warning, "resync-required",
                [
                    "hint": .text(
                        "this node missed a tombstone purge or a flush and must copy the"
                            + " affected partitions again")
                ])
            context.events.append(.metadataChanged)
        }
        return true
    }
}
