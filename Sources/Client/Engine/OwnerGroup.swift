import GrepvineDistCore

/// Owners in the order in which they are asked.
struct OwnerOrder {
    let links: [Link]
    let ids: [NodeID]

    init(_ links: [Link]) { (self.links, ids) = (links, links.map(\.member)) }
}

/// The owners of a partition, found once for each topology.
final class OwnerGroup {
    /// The order of the topology.
    let preferred: OwnerOrder
    /// The client can count their answers. Not so when two owners share a link, because one has
    /// moved to the address that the topology gives for the other.
    let canBeAsked: Bool
    /// The order of the members, beginning with each owner once.
    private let rotations: [OwnerOrder]

    init(_ indexes: ArraySlice<UInt16>, among members: [Link]) {
        preferred = OwnerOrder(indexes.map { members[Int($0)] })
        let sorted = indexes.sorted().map { members[Int($0)] }
        canBeAsked =
            (1...FanOut.mostOwners).contains(indexes.count)
            && Set(preferred.ids).count == indexes.count
        rotations = sorted.indices.map { OwnerOrder(Array(sorted[$0...] + sorted[..<$0])) }
    }

    /// An order that is the same for all partitions with these owners, and for 256 fan-outs in a
    /// row. Reads that come together then share their frames, and the load still goes round.
    func order(for id: UInt64) -> OwnerOrder { rotations[Int(id / 256) % rotations.count] }
}

/// The owner groups of all partitions, each made when it is first needed.
struct OwnerGroups {
    private var byPartition = [OwnerGroup?](repeating: nil, count: Partition.count)
    /// Partitions with the same owners share a group, which then stays in the processor's cache.
    private var byOwners: [ArraySlice<UInt16>: OwnerGroup] = [:]

    subscript(partition: Partition) -> OwnerGroup? { byPartition[Int(partition.number)] }

    mutating func make(_ partition: Partition, _ topology: Topology, _ members: [Link])
        -> OwnerGroup
    {
        let indexes = topology.ownerIndexes(of: partition)
        let group = byOwners[indexes] ?? OwnerGroup(indexes, among: members)
        byOwners[indexes] = group
        byPartition[Int(partition.number)] = group
        return group
    }
}
