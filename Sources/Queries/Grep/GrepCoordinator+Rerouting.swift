import GrepvineDistCore
package import GrepvineReplication

/// Searches of partitions whose owners change during a grep (rules G2 and M1).
extension GrepCoordinator {
    /// Reassigns the partitions that a replica reported as unavailable. The replica is ruled out
    /// only if no change of the topology can explain its answer.
    ///
    /// - Parameter epoch: The replica's epoch when it replied.
    mutating func reassign(
        _ partitions: PartitionSet, of source: CoordinatedGrep.ReplicaSearch, at epoch: UInt64,
        for id: UInt64, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        guard !partitions.isEmpty, let topology = context.topology else { return }
        let onAllOwners = streams[id]?.query.options.searchesAllOwners ?? false
        let moved = PartitionSet(
            partitions.elements.filter { topology.changedAt($0) > source.epoch })
        search(moved, after: source.last, onAllOwners: onAllOwners, for: id, &context, replica)
        var remaining = partitions
        remaining.subtract(moved)
        guard !remaining.isEmpty else { return }
        var attempts = source.attempts
        attempts.epochMismatches += 1
        guard epoch < source.epoch || epoch > context.epoch,
            attempts.epochMismatches <= FailedSearchAttempts.maxEpochMismatches
        else {
            return search(
                remaining, after: source.last, attempts: source.attempts.failed([source.owner]),
                for: id, &context, replica)
        }
        guard epoch < source.epoch else {
            return addDeferredSearch(
                remaining, after: source.last, attempts: attempts, untilEpoch: epoch,
                onAllOwners: onAllOwners, for: id, &context)
        }
        context.sendTopology(to: source.owner)
        open(
            [source.owner: remaining], after: source.last, attempts: attempts, for: id, &context)
    }

    /// Resumes the searches that have waited for the topology that the node has just adopted.
    package mutating func reroute(_ context: inout NodeContext, _ replica: borrowing LocalReplica) {
        for id in streams.keys.sorted() {
            for source in streams[id]?.sources ?? []
            where source.isDeferred && !source.isFinished && source.epoch <= context.epoch {
                resumeDeferredSearch(source.search, &context, replica)
            }
        }
    }
}
