import GrepvineDistCore

/// Where the owners of each partition stand among the peers. Every operation asks for them, so they
/// are found anew when topology or peers change: asking neither allocates nor counts references.
struct OwnerRoutes {
    /// One owner of a partition.
    struct Owner {
        fileprivate let packed: (peer: Int16, place: UInt16)

        /// Where it stands among the peers; negative for this node, and for one that is no peer.
        var peer: Int { Int(packed.peer) }
        /// Where it stands in the preference list; 0 for the preferred owner.
        var place: Int { Int(packed.place) }
    }

    /// The number of owners of each partition.
    let ownerCount: Int
    /// One partition after the other.
    private let owners: [Owner]
    private let owned: PartitionSet

    init() { (ownerCount, owners, owned) = (0, [], PartitionSet()) }

    init(_ topology: Topology, own: NodeID, _ peers: PeerTable) {
        ownerCount = topology.ownersPerPartition
        owned = PartitionSet(topology.partitions(ownedBy: own))
        let ids = topology.members.map(\.id)
        let positions = ids.map { peers.position(of: $0).flatMap { Int16(exactly: $0) } ?? -1 }
        let successor = ids.firstIndex { $0 > own } ?? 0
        let turns = ids.indices.map { ($0 + ids.count - successor) % ids.count }
        owners = Partition.all.flatMap { partition in
            topology.ownerIndexes(of: partition).enumerated()
                .sorted { turns[Int($0.element)] < turns[Int($1.element)] }
                .map { Owner(packed: (positions[Int($0.element)], UInt16($0.offset))) }
        }
    }

    /// The owners of a partition by id, beginning behind this node and ending with it. Unlike the
    /// order of preference this is alike from key to key, so the processor guesses loops right.
    ///
    /// - Parameter turn: below `ownerCount`.
    @inline(__always)
    func owner(_ turn: Int, of partition: Partition) -> Owner {
        owners[Int(partition.number) * ownerCount + turn]
    }

    func isOwn(_ partition: Partition) -> Bool { owned.contains(partition) }

    /// Where a peer stands in the preference list of a partition; nil unless it is an owner.
    @inline(__always)
    func place(ofPeer peer: Int, in partition: Partition) -> Int? {
        for turn in 0..<ownerCount {
            let owner = owner(turn, of: partition)
            if owner.peer == peer { return owner.place }
        }
        return nil
    }
}
