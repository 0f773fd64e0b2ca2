package import GrepvineDistCore
import GrepvineGossip
package import GrepvineReplication

/// DBSIZE and SCAN while partitions move.
extension KeyspaceQueryCoordinator {
    /// How long SCAN in cluster mode still covers a partition after its master has changed. A
    /// client may have passed that partition on the new master already, or not know that node.
    static let formerMasterRetention = Duration.seconds(600)

    func bootEpoch(of node: NodeID, _ context: borrowing NodeContext) -> UInt64? {
        node == context.id ? context.bootEpoch : context.gossip.member(node)?.bootEpoch
    }

    /// Notes the changing partitions of which this node is the master. Must be called before the
    /// node adopts the topology that changes them.
    package mutating func recordMasters(
        of changed: PartitionSet, _ context: borrowing NodeContext,
        _ replica: borrowing LocalReplica
    ) {
        guard context.configuration.respMode == .cluster else { return }
        for partition in changed.elements where context.master(of: partition, replica) == context.id
        {
            formerMasterUntil[partition] = context.now.instant + Self.formerMasterRetention
        }
    }

    /// Restarts a query that an owner has declined in `epoch`. The owner is ruled out unless it was
    /// in another epoch than the query.
    mutating func handleRejection(
        of id: UInt64, by peer: NodeID, epoch: UInt64, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) {
        guard var query = pending[id], query.awaitedEpoch == nil else { return }
        if epoch != query.epoch { query.attempt.epochMismatches += 1 }
        if epoch == query.epoch
            || query.attempt.epochMismatches > FailedSearchAttempts.maxEpochMismatches
        {
            query.attempt.stale.insert(peer)
        } else if epoch > context.epoch {
            query.awaitedEpoch = epoch
            pending[id] = query
            return
        } else if epoch < query.epoch {
            context.sendTopology(to: peer)
        }
        retry(id, query, &context, replica)
    }

    /// Restarts the queries that have waited for the topology that the node has just adopted.
    package mutating func reroute(_ context: inout NodeContext, _ replica: borrowing LocalReplica) {
        for id in pending.keys.sorted() {
            guard let query = pending[id], query.awaitedEpoch ?? .max <= context.epoch else {
                continue
            }
            retry(id, query, &context, replica)
        }
    }
}
