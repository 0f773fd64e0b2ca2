import GrepvineDistCore

/// Lookup table from each partition to the peer-table indexes of its owners. It is rebuilt when the
/// topology or the peers change, so the lookup on every operation needs no allocation or reference
/// counting.
struct PartitionOwnerLookup {
    /// One owner of a partition.
    struct Owner {
        fileprivate let packed: (peer: Int16, rank: UInt16)

        /// The owner's index in the peer table; negative for this node and for an owner that is not
        /// in the table.
        var peer: Int { Int(packed.peer) }
        /// The owner's position in the partition's preference list; 0 for the preferred owner.
        var preference: Int { Int(packed.rank) }
    }

    /// The number of owners of each partition.
    let ownerCount: Int
    /// `ownerCount` entries per partition, in partition order.
    private let owners: [Owner]
    private let owned: PartitionSet
    private let preferred: PartitionSet

    init() { (ownerCount, owners, owned, preferred) = (0, [], PartitionSet(), PartitionSet()) }

    init(_ topology: Topology, own: NodeID, _ peers: PeerTable) {
        ownerCount = topology.ownersPerPartition
        owned = PartitionSet(topology.partitions(ownedBy: own))
        let ids = topology.members.map(\.id)
        preferred = PartitionSet(
            Partition.all.filter { topology.ownerIndexes(of: $0).first.map { ids[Int($0)] } == own }
        )
        let positions = ids.map { peers.position(of: $0).flatMap { Int16(exactly: $0) } ?? -1 }
        let successor = ids.firstIndex { $0 > own } ?? 0
        let rotatedOrder = ids.indices.map { ($0 + ids.count - successor) % ids.count }
        owners = Partition.all.flatMap { partition in
            topology.ownerIndexes(of: partition).enumerated()
                .sorted { rotatedOrder[Int($0.element)] < rotatedOrder[Int($1.element)] }
                .map { Owner(packed: (positions[Int($0.element)], UInt16($0.offset))) }
        }
    }

    /// Returns one owner of a partition. Owners are ordered by ID, rotated so that this node comes
    /// last. Unlike the preference order, this order is similar for all keys, which helps branch
    /// prediction in loops over owners.
    ///
    /// - Parameter position: In `0..<ownerCount`.
    @inline(__always)
    func owner(_ position: Int, of partition: Partition) -> Owner {
        owners[Int(partition.number) * ownerCount + position]
    }

    func isLocallyOwned(_ partition: Partition) -> Bool { owned.contains(partition) }

    /// Whether this node is first in the partition's preference list.
    func isPreferredOwner(of partition: Partition) -> Bool { preferred.contains(partition) }

    /// Returns a peer's position in the partition's preference list, or nil if it is not an owner.
    @inline(__always)
    func preference(ofPeer peer: Int, in partition: Partition) -> Int? {
        for position in 0..<ownerCount {
            let owner = owner(position, of: partition)
            if owner.peer == peer { return owner.preference }
        }
        return nil
    }
}
