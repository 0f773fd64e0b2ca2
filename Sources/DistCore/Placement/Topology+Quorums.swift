/// The sizes of quorums while owners change (docs/design/topology.md).
extension Topology {
    /// The most established owners of the partition that may lack a write acknowledged at QUORUM.
    /// Any set of more owners has every such write.
    package func maxStaleOwners(of partition: Partition) -> Int {
        rebalance.staleOwners[partition] ?? Self.minority(of: establishedCount(of: partition))
    }

    package func quorumRule(of partition: Partition) -> QuorumRule {
        guard plan != nil else { return .majority }
        let count = establishedCount(of: partition)
        guard let stale = rebalance.staleOwners[partition], stale > count / 2 else {
            return isJoint(partition) ? .joint : .majority
        }
        // The destination of a move may lack the write too.
        let destinations = owners.range(of: partition).count - count
        return QuorumRule(isJoint: isJoint(partition), minSize: stale + destinations + 1)
    }

    /// The number of owners whose replies a request for the partition needs at this level.
    package func repliesNeeded(at level: Consistency, for partition: Partition) -> Int {
        level.required(of: owners.range(of: partition).count, under: quorumRule(of: partition))
    }

    /// The size of a quorum of the established owners, as if no move were in its joint phase.
    package func establishedQuorum(of partition: Partition) -> Int {
        max(establishedCount(of: partition) / 2, maxStaleOwners(of: partition)) + 1
    }

    /// Whether the partition has `ownersPerPartition` owners, of which a majority is a quorum.
    /// Clients may coordinate requests for such partitions only.
    package func isUniform(_ partition: Partition) -> Bool {
        owners.range(of: partition).count == ownersPerPartition
            && quorumRule(of: partition) == .majority
    }

    /// The number of owners that a majority leaves out.
    static func minority(of owners: Int) -> Int { (owners - 1) / 2 }

    package func establishedCount(of partition: Partition) -> Int {
        owners.range(of: partition).count - (move(of: partition)?.destination == nil ? 0 : 1)
    }
}
