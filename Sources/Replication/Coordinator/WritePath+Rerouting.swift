package import GrepvineDistCore

/// Continues the writes in flight when the owners of their partitions change (rule M1).
extension WritePath {
    /// Moves the fast-path writes of these partitions to the general path. Call it before the new
    /// topology is adopted, because the fast path tallies acknowledgements by owner position.
    package mutating func fallBack(in changed: PartitionSet, _ context: inout NodeContext) {
        for id in fastPath.ids(where: { changed.contains($0.hash.partition) }) {
            if let index = fastPath.index(of: id) { fallBack(index, &context) }
        }
    }

    /// Sends the unfinished writes of these partitions to their new owners, under the same version.
    package mutating func reroute(
        _ changed: PartitionSet, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        for id in generalPath.ids {
            guard let write = generalPath[id], changed.contains(write.partition) else { continue }
            if write.hasReplied {
                retire(id, &context, &replica)
            } else if write.isRepair {
                // The read that waits for this repair starts again.
                if let step = generalPath.update(id, { $0.coordinator.fail(.notOwner) }) {
                    proceed(id, step, &context, &replica)
                }
                _ = generalPath.remove(id)
            } else {
                restart(id, &context, &replica)
            }
        }
    }

    /// Restarts a write under a new attempt ID, so that replies from the old epoch are ignored.
    private mutating func restart(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard var write = generalPath.remove(id) else { return }
        let owners = context.topology?.owners(of: write.partition) ?? []
        let local = context.localQuorum(of: write.partition, at: write.coordinator.level)
        write.coordinator.reroute(
            to: owners, rule: context.quorumRule(of: write.partition), local: local)
        (write.startedAt, write.isResendScheduled, write.isReadingOutcome) = (nil, false, false)
        context.metrics.rebalance.reroutedRequests += 1
        let attempt = context.nextID()
        generalPath.insert(write, attempt)
        let due = min(write.deadline, context.now.instant + context.timeouts.retry)
        context.timers.add(.write(attempt), due: due)
        send(attempt, to: owners, isFirst: false, &context, &replica)
    }
}
