import GrepvineDistCore

/// Lookup table from each partition to the peer-table indexes of its owners. It is rebuilt when the
/// topology or the peers change, so the lookup on every operation needs no allocation or reference
/// counting.
package struct PartitionOwnerLookup {
    /// One owner of a partition.
    struct Owner {
        fileprivate let packed: (peer: Int16, rank: UInt16)

        /// The owner's index in the peer table; negative for this node and for an owner that is not
        /// in the table.
        var peer: Int { Int(packed.peer) }
        /// The owner's position in the partition's preference list; 0 for the preferred owner.
        var preference: Int { Int(packed.rank) }
    }

    package let maxOwnerCount: Int
    /// `maxOwnerCount` entries per partition, in partition order. The last ones may be unused.
    private let owners: [Owner]
    /// The number of owners of each partition; 0 in a joint phase. Empty if all have the maximum.
    private let counts: [UInt8]
    let owned: PartitionSet
    private let preferred: PartitionSet

    init() {
        maxOwnerCount = 0
        owners = []
        counts = []
        owned = PartitionSet()
        preferred = PartitionSet()
    }

    init(_ topology: Topology, own: NodeID, _ peers: PeerTable) {
        let width = topology.maxOwnersPerPartition
        let ids = topology.members.map(\.id)
        let positions = ids.map { peers.position(of: $0).flatMap { Int16(exactly: $0) } ?? -1 }
        let successor = ids.firstIndex { $0 > own } ?? 0
        var owners = Array(repeating: Owner(packed: (-1, 0)), count: width * Partition.count)
        var owned = PartitionSet()
        var preferred = PartitionSet()
        let rotation = ids.indices.map { ($0 + ids.count - successor) % ids.count }
        let table = topology.owners
        let ownIndex = topology.position(of: own)
        let order = table.indexes.map { rotation[Int($0)] }
        for partition in Partition.all {
            let entries = table.range(of: partition)
            for entry in entries {
                let member = Int(table.indexes[entry])
                let rank = entry - entries.lowerBound
                let position = entries.count { order[$0] < order[entry] }
                owners[Int(partition.number) * width + position] = Owner(
                    packed: (positions[member], UInt16(rank)))
                guard member == ownIndex else { continue }
                owned.insert(partition)
                if rank == 0 { preferred.insert(partition) }
            }
        }
        maxOwnerCount = width
        self.owners = owners
        self.owned = owned
        self.preferred = preferred
        counts =
            topology.plan == nil && topology.ownersPerPartition == width
            ? []
            : Partition.all.map {
                topology.quorumRule(of: $0) == .majority
                    ? UInt8(clamping: table.range(of: $0).count) : 0
            }
    }

    /// The number of the partition's owners. It is 0 while a majority of them is not a quorum, so
    /// that its requests get a coordinator.
    @inline(__always)
    func ownerCount(of partition: Partition) -> Int {
        counts.isEmpty ? maxOwnerCount : Int(counts[Int(partition.number)])
    }

    /// Returns one owner of a partition. Owners are ordered by ID, rotated so that this node comes
    /// last. Unlike the preference order, this order is similar for all keys, which helps branch
    /// prediction in loops over owners.
    ///
    /// - Parameter position: In `0..<ownerCount(of: partition)`.
    @inline(__always)
    func owner(_ position: Int, of partition: Partition) -> Owner {
        owners[Int(partition.number) * maxOwnerCount + position]
    }

    /// This node's position in the preference list of a partition that it owns, and whose
    /// `ownerCount` is not 0.
    @inline(__always)
    func ownPreference(in partition: Partition) -> Int {
        owner(ownerCount(of: partition) - 1, of: partition).preference
    }

    func isLocallyOwned(_ partition: Partition) -> Bool { owned.contains(partition) }

    /// Whether this node is first in the partition's preference list.
    func isPreferredOwner(of partition: Partition) -> Bool { preferred.contains(partition) }

    /// Returns a peer's position in the partition's preference list, or nil if it is not an owner.
    @inline(__always)
    func preference(ofPeer peer: Int, in partition: Partition) -> Int? {
        for position in 0..<ownerCount(of: partition) {
            let owner = owner(position, of: partition)
            if owner.peer == peer { return owner.preference }
        }
        return nil
    }
}
