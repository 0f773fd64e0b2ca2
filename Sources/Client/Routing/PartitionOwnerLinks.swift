import GrepvineDistCore

/// The links and IDs of a partition's owners, in the order in which a fan-out contacts them.
struct OwnerContactOrder {
    let links: [NodeLink]
    let ids: [NodeID]

    init(_ links: [NodeLink]) {
        self.links = links
        ids = links.map(\.member)
    }

    /// Keeps the order of `links`, but starts with the owner in the client's process and then
    /// those in its zone.
    init(ownZoneFirst links: [NodeLink]) {
        let zoned = links.filter(\.isInOwnZone) + links.filter { !$0.isInOwnZone }
        self.init(zoned.filter(\.isInProcess) + zoned.filter { !$0.isInProcess })
    }
}

/// The links to a partition's owners, computed once per topology.
final class PartitionOwnerLinks {
    /// The number of fan-outs after which reads move on to the next owner, to spread the load.
    static let callsPerRotation: UInt64 = 256

    /// The owners in the topology's order of preference.
    let preferred: OwnerContactOrder
    /// The owners in the same order, but with those in the client's zone first.
    let nearest: OwnerContactOrder
    /// Whether the client can count these owners' replies itself. False if there are too many, or
    /// if two share a link because one has moved to the address that the topology lists for the
    /// other.
    let supportsFanOut: Bool
    /// The owners sorted by member index, in every rotation, so that reads can start at any of
    /// them. Each rotation has the owners in the client's zone first.
    private let rotations: [OwnerContactOrder]

    init(_ indexes: ArraySlice<UInt16>, among members: [NodeLink]) {
        preferred = OwnerContactOrder(indexes.map { members[Int($0)] })
        nearest = OwnerContactOrder(ownZoneFirst: preferred.links)
        let sorted = indexes.sorted().map { members[Int($0)] }
        supportsFanOut =
            (1...FanOutRequest.maxOwners).contains(indexes.count)
            && Set(preferred.ids).count == indexes.count
        rotations = sorted.indices.map {
            OwnerContactOrder(ownZoneFirst: Array(sorted[$0...] + sorted[..<$0]))
        }
    }

    /// Returns the order in which reads contact the owners after `count` rotations. It is the same
    /// for all partitions with these owners, so concurrent reads share batch frames.
    func order(rotatedBy count: Int) -> OwnerContactOrder { rotations[count % rotations.count] }
}

/// A lazily filled cache of the owner group of each partition.
struct PartitionOwnerLinksCache {
    private var byPartition = [PartitionOwnerLinks?](repeating: nil, count: Partition.count)
    /// Partitions with the same owners share one group, which improves CPU cache locality.
    private var byOwners: [ArraySlice<UInt16>: PartitionOwnerLinks] = [:]

    subscript(partition: Partition) -> PartitionOwnerLinks? { byPartition[Int(partition.number)] }

    mutating func make(_ partition: Partition, _ topology: Topology, _ members: [NodeLink])
        -> PartitionOwnerLinks
    {
        let indexes = topology.ownerIndexes(of: partition)
        let group = byOwners[indexes] ?? PartitionOwnerLinks(indexes, among: members)
        byOwners[indexes] = group
        byPartition[Int(partition.number)] = group
        return group
    }
}
