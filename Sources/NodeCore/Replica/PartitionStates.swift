package import GrepvineDistCore

/// The state of each owned partition, and the transitions between states.
///
/// Ownership itself is not stored here: `LocalReplica.state(of:_:)` takes it from the topology.
package struct PartitionStates: ~Copyable {
    private let inPlace = InPlace()
    /// Nil until the node has a topology.
    private var recovery: RecoveryTracker?
    var missed = MissedWriteTracker()
    /// Records were loaded from disk, and the node has not verified its wall clock yet.
    private(set) var waitsForTime = false
    package var lease = MembershipLease()
    /// The clock when a recovery last ended. An earlier version can be below a recovered record.
    var recoveredAt = HybridTimestamp(rawValue: 0)

    func state(ofOwned partition: Partition) -> PartitionState {
        guard countsForQuorum(partition) else { return .recovering }
        return missed.contains(partition) ? .catchingUp : .inSync
    }

    /// `state(ofOwned:).countsForQuorum` without the lookup of missed writes, for the hot path.
    package func countsForQuorum(_ owned: Partition) -> Bool {
        !isSuspended && recovery?.isInSync(owned) ?? false
    }

    /// Whether no partition counts towards quorums, not even one that has no other owner to recover
    /// from.
    var isSuspended: Bool { waitsForTime || !lease.isHeld }

    /// Whether the partition is being copied from other owners.
    func isRecovering(_ partition: Partition) -> Bool { recovery?.isInSync(partition) == false }

    var hasTopology: Bool { recovery != nil }

    /// Partitions that are still being copied from other owners.
    var recoveringCount: Int { recovery?.remaining ?? 0 }

    /// Partitions that may lack writes which other owners acknowledged.
    package var behindCount: Int { missed.count }

    /// Applies a topology. A partition that it adds starts recovering, unless it is in `copied`.
    /// In the first topology of a boot, that applies only to partitions that are still moving here.
    mutating func adopt(
        _ topology: Topology, as node: NodeID, copied: PartitionSet = PartitionSet()
    ) {
        guard hasTopology else {
            recovery = RecoveryTracker(node: node, topology: topology, isRecovering: false)
            for (partition, move) in topology.rebalance.moves where move.destination == node {
                beginRecovery(of: partition)
            }
            return
        }
        recovery?.adopt(topology, copied: copied)
        // A sole owner has caught up with its predecessors, and has nobody to compare with.
        missed.removeAll {
            !topology.isOwner(node, of: $0) || topology.ownerIndexes(of: $0).count == 1
        }
    }

    mutating func waitForTime() { waitsForTime = true }

    mutating func endWaitForTime() { waitsForTime = false }
}

// Recovery (rule R5).
extension PartitionStates {
    mutating func beginRecovery(ofAllIn topology: Topology, as node: NodeID) {
        recovery = RecoveryTracker(node: node, topology: topology, isRecovering: true)
    }

    mutating func beginRecovery(of partition: Partition) { recovery?.restartRecovery(partition) }

    func pendingCopies(limit: Int, isReachable: (NodeID) -> Bool) -> [RecoveryTracker.Exchange] {
        recovery?.pending(limit: limit, isReachable: isReachable) ?? []
    }

    mutating func recordIncompleteCopy(_ partition: Partition, from peer: NodeID) {
        recovery?.recordIncompleteCopy(partition, from: peer)
    }

    /// Records that all of a peer's records of the partition have been merged. Returns true if the
    /// recovery has ended and may have lost writes.
    @discardableResult
    mutating func recordCopy(_ partition: Partition, from peer: NodeID, peerIsInSync: Bool) -> Bool
    {
        recovery?.recordReconciled(partition, with: peer, isPeerInSync: peerIsInSync) ?? false
    }
}
