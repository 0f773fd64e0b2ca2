/// The owners of a partition whose replies count at LOCAL_QUORUM (docs/design/replication.md). A
/// coordinator that has none for a request treats that level as QUORUM.
package struct LocalQuorum: Hashable, Sendable {
    /// The partition's owners in the coordinator's zone.
    package let owners: [NodeID]
    /// The number of them that must reply.
    package let size: Int

    /// - Parameter isJoint: Whether one of `owners` is gaining or losing the partition. The quorum
    ///   is then a majority of the zone's owners both before and after the move (rule M2).
    package init(owners: [NodeID], isJoint: Bool = false) {
        self.owners = owners
        size = GrepvineConsistency.quorum.required(
            of: owners.count, under: isJoint ? .joint : .majority)
    }
}

extension Topology {
    /// The partition's local quorum in a zone. Nil if LOCAL_QUORUM means QUORUM there: the zone is
    /// unnamed, has all of the owners, or has none before or after a move.
    package func localQuorum(of partition: Partition, in zone: String) -> LocalQuorum? {
        guard !zone.isEmpty else { return nil }
        let all = ownerIndexes(of: partition)
        let local = all.filter { members[Int($0)].zone == zone }.map { members[Int($0)].id }
        let move = move(of: partition)
        let isJoint = local.contains { $0 == move?.source || $0 == move?.destination }
        guard local.count > (isJoint ? 1 : 0), local.count < all.count else { return nil }
        return LocalQuorum(owners: local, isJoint: isJoint)
    }
}
