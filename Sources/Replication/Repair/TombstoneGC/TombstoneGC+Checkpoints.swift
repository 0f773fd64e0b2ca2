package import GrepvineDistCore
import GrepvineStorage

/// Delays a purge until all participants have the round and their records on disk (rule T4). An
/// owner that had forgotten the round in a power failure would consider itself excluded from it,
/// and drop its records.
extension TombstoneGC {
    /// How long a round waits for the checkpoints of other participants.
    func checkpointTimeout(_ context: borrowing NodeContext) -> Duration {
        context.timeouts.operation * 4
    }

    /// Requests a checkpoint for a round that this node has just joined. Returns false if the round
    /// need not wait for one.
    mutating func persistJoin(
        _ partition: Partition, _ request: UInt64, for coordinator: NodeID,
        _ context: borrowing NodeContext, _ replica: inout LocalReplica
    ) -> Bool {
        guard replica.isPersistent else { return false }
        unsyncedJoins.removeAll { $0.partition == partition && $0.coordinator == coordinator }
        let sequence = replica.requestCheckpoint()
        unsyncedJoins.append(
            UnsyncedJoin(
                partition: partition, request: request, coordinator: coordinator, sequence: sequence
            ))
        return !context.configuration.plantedBugs.contains(.unsyncedPurges)
    }

    /// Reports the rounds that a checkpoint covers to their coordinators.
    package mutating func checkpointWasWritten(_ sequence: UInt64, _ context: inout NodeContext) {
        let synced = unsyncedJoins.prefix { $0.sequence <= sequence }
        unsyncedJoins.removeFirst(synced.count)
        for join in synced {
            if join.coordinator == context.id {
                handleSynced(join.partition, join.request, from: context.id)
            } else {
                _ = context.send(
                    HorizonSyncedMessage(join.partition), join.request, to: join.coordinator)
            }
        }
    }

    package mutating func handleSynced(
        _ partition: Partition, _ request: UInt64, from owner: NodeID
    ) {
        guard (rounds[partition] ?? agreedRounds[partition])?.request == request else { return }
        rounds[partition]?.unsynced.remove(owner)
        agreedRounds[partition]?.unsynced.remove(owner)
    }

    /// Completes the rounds that are on all disks, within the limit on scanned keys, and abandons
    /// those whose checkpoints are overdue.
    mutating func completeSyncedRounds(_ context: inout NodeContext, _ replica: inout LocalReplica)
    {
        var scannedKeys = 0
        for (partition, round) in agreedRounds.sorted(by: { $0.key.number < $1.key.number }) {
            if round.unsynced.isEmpty {
                guard scannedKeys < context.configuration.repair.purgeScanLimit else { continue }
                scannedKeys += replica.store.keys(in: partition)
                agreedRounds[partition] = nil
                complete(round, partition, &context, &replica)
            } else if (round.deadline <= context.now.instant && round.unsynced != [context.id])
                || !round.unsynced.allSatisfy({ context.isReachable($0) })
            {
                abandon(partition, &context)
            }
        }
    }
}
