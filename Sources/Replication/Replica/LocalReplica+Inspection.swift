package import GrepvineDistCore
import GrepvineStorage

/// The state of a replica that the runtime, the metrics and the simulator read.
extension LocalReplica {
    /// The ballot that this replica has promised for the key, if any.
    package func promisedBallot(for key: Key) -> Version? {
        promises.ballot(of: store.hash(of: key))
    }

    /// Whether this replica would tell a coordinator that it never held this version of the key.
    package func deniesHaving(_ version: Version, of key: Key, _ context: borrowing NodeContext)
        -> Bool
    {
        hasAccepted(version, on: key, Partition(of: key), context) == false
    }

    /// The longest time that any owned partition has been waiting for a purge of its tombstones.
    package func purgeLag(_ context: borrowing NodeContext) -> Duration {
        var oldest = context.now.wall
        for partition in context.topology?.partitions(ownedBy: context.id) ?? [] {
            guard let earliest = store.earliestPurge(in: partition) else { continue }
            oldest = min(oldest, max(earliest, horizons[partition].stable).wall)
        }
        return context.now.wall - oldest
    }

    /// The timestamp up to which this replica rejects writes to the partition (rule T2).
    package func purgeHorizon(of partition: Partition) -> HybridTimestamp {
        horizons[partition].limit
    }

    /// The timestamp up to which all owners of the partition have agreed on its records (rule T4).
    package func stablePoint(of partition: Partition) -> HybridTimestamp {
        horizons[partition].stable
    }

    /// Whether `drainLog` has anything to write.
    package var hasUnpersisted: Bool {
        store.hasUnpersisted || !horizons.unpersisted.isEmpty
            || persistence.hasUnloggedEvictions(store)
    }

    /// Whether a checkpoint is worth writing: it would allow log files to be deleted, or the
    /// checkpoint on disk is out of date.
    package func wantsCheckpoint(_ context: borrowing NodeContext) -> Bool {
        if store.hasFreed { return true }
        return persistence.wantsCheckpoint(isComplete: isComplete(context))
    }

    /// Whether a checkpoint must be written at once.
    package func needsCheckpoint(_ context: borrowing NodeContext) -> Bool {
        persistence.needsCheckpoint(isComplete: isComplete(context))
    }
}
