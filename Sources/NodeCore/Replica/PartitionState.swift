package import GrepvineDistCore

/// The state of one partition on the local replica, which determines the requests that it may
/// serve.
package enum PartitionState: Equatable {
    /// The topology does not list this node as an owner.
    case notOwned
    /// The replica may have lost writes that it acknowledged, has no membership lease, or cannot
    /// tell yet which of its records have expired. It stores writes, but counts towards no quorum
    /// (rule R5).
    case recovering
    /// The replica has every write that it acknowledged and counts towards quorums. It may lack
    /// writes that other owners acknowledged, so a grep or SCAN prefers another owner (rule G2).
    case catchingUp
    /// The replica counts towards quorums and can also serve single-replica queries such as grep.
    case inSync

    package var countsForQuorum: Bool { self == .inSync || self == .catchingUp }

    var isRecovering: Bool { self == .recovering }
}

extension LocalReplica {
    package func state(of partition: Partition, _ context: NodeContext) -> PartitionState {
        context.isOwner(of: partition) ? partitions.state(ofOwned: partition) : .notOwned
    }

    /// The partitions whose state counts for quorums.
    package func quorumPartitions(_ context: NodeContext) -> PartitionSet {
        guard partitions.hasTopology, !partitions.isSuspended else { return PartitionSet() }
        let owned = context.routes.owned
        return partitions.recoveringCount == 0
            ? owned : PartitionSet(owned.elements.filter { partitions.countsForQuorum($0) })
    }

    /// Whether this node owns the partition, or is copying it in preparation for a move.
    func stores(_ partition: Partition, _ context: NodeContext) -> Bool {
        context.isOwner(of: partition) || moves.isLearner(of: partition)
    }

    /// The number of partitions that are still being copied from other owners.
    package var recoveringCount: Int { partitions.recoveringCount }
}
