import GrepvineDistCore

/// Where the owners of each partition stand among the peers. Every operation asks for them, so they
/// are found anew when topology or peers change: asking neither allocates nor counts references.
struct OwnerRoutes {
    /// The index that stands for this node itself.
    static let own: Int32 = -1
    private static let unknown: Int32 = -2

    /// The number of owners of each partition.
    let ownerCount: Int
    /// Preferred owner first, one partition after the other.
    private let places: [Int32]
    private let owned: PartitionSet
    /// Where the peer with the next higher id after this node's stands.
    let successor: Int

    init() { (ownerCount, places, owned, successor) = (0, [], PartitionSet(), 0) }

    init(_ topology: Topology, own: NodeID, _ peers: PeerTable) {
        ownerCount = topology.ownersPerPartition
        owned = PartitionSet(topology.partitions(ownedBy: own))
        successor = peers.all.firstIndex { $0.id > own } ?? 0
        let members = topology.members.map { member in
            member.id == own
                ? Self.own : peers.position(of: member.id).map { Int32($0) } ?? Self.unknown
        }
        places = Partition.all.flatMap { partition in
            topology.ownerIndexes(of: partition).map { members[Int($0)] }
        }
    }

    /// Where an owner stands among the peers; negative for this node, and for one that is no peer.
    ///
    /// - Parameter owner: 0 for the preferred one.
    @inline(__always)
    func peer(ofOwner owner: Int, in partition: Partition) -> Int {
        Int(places[Int(partition.number) * ownerCount + owner])
    }

    func isOwn(_ partition: Partition) -> Bool { owned.contains(partition) }

    /// Which of the owners of a partition a peer is.
    @inline(__always)
    func owner(of partition: Partition, atPeer peer: Int) -> Int? {
        // No early exit: the place differs from key to key, and the processor would guess wrong.
        var found = -1
        for owner in 0..<ownerCount {
            found = self.peer(ofOwner: owner, in: partition) == peer ? owner : found
        }
        return found < 0 ? nil : found
    }
}
