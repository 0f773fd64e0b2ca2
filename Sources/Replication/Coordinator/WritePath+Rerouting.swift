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

    /// Sends a rerouted write to its new owners, now that an earlier owner has accepted it.
    mutating func sendToWithheldOwners(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard generalPath[id]?.withheldFrom.isEmpty == false,
            let owners = generalPath.update(
                id,
                { write in
                    defer { write.withheldFrom = [] }
                    return write.withheldFrom.filter(write.coordinator.owners.contains)
                })
        else { return }
        send(id, to: owners, isFirst: false, &context, &replica)
    }

    /// Restarts a write under a new attempt ID, so that replies from the old epoch are ignored.
    private mutating func restart(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard var write = generalPath.remove(id) else { return }
        let owners = context.topology?.owners(of: write.partition) ?? []
        let local = context.localQuorum(of: write.partition, at: write.coordinator.level)
        if !write.forwardedReplies.isEmpty,
            write.coordinator.holders.allSatisfy({ $0 == context.id })
        {
            // The forwarding node may have revoked its command at the other earlier owners, so the
            // record must not take effect without one of them (rule C6).
            if owners == [context.id], write.coordinator.isLocalWriteDeferred,
                case (let stored, let reply) = localState(write, context, replica),
                reply != .accepted
            {
                let isDefinite = reply == nil && stored < write.coordinator.version
                return finish(write, with: .conflict(stored, isDefinite: isDefinite), &context)
            }
            write.withheldFrom += owners.filter { !write.coordinator.owners.contains($0) }
        }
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
