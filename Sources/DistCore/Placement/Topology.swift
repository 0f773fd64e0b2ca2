/// An immutable snapshot of the cluster's members and the owners of each partition. Every change
/// produces a new topology with a higher epoch.
package struct Topology: Hashable, Sendable {
    package let cluster: String
    /// Assigned once, when the cluster forms. Clusters with different IDs never merge (rule P5).
    package let clusterID: NodeID
    package let epoch: UInt64
    /// The configured replication factor. A cluster with fewer members has fewer owners per
    /// partition.
    package let replicas: Int
    /// The members, sorted by ID.
    package let members: [Member]
    /// The preference lists: for each partition, `ownersPerPartition` indexes into `members`,
    /// preferred owner first.
    package let ownerTable: [UInt16]
    package let ownersPerPartition: Int
    /// A hash of the entire topology. Gossip carries it with the epoch, so that nodes can detect a
    /// mismatch (rule P3).
    package let digest: UInt64

    /// Returns nil if the fields are inconsistent, so a decoder can pass in unvalidated input.
    package init?(
        cluster: String, clusterID: NodeID, epoch: UInt64, replicas: Int, members: [Member],
        ownerTable: [UInt16]
    ) {
        let width = ownerTable.count / Partition.count
        guard ownerTable.count == width * Partition.count, (1...max(1, replicas)).contains(width),
            members.count <= Int(UInt16.max),
            zip(members, members.dropFirst()).allSatisfy({ $0.id < $1.id }),
            Self.areDistinct(ownerTable, width: width, members: members.count)
        else { return nil }
        self.cluster = cluster
        self.clusterID = clusterID
        self.epoch = epoch
        self.replicas = replicas
        self.members = members
        self.ownerTable = ownerTable
        ownersPerPartition = width
        digest = Self.digest(
            cluster: cluster, clusterID: clusterID, epoch: epoch, replicas: replicas,
            members: members, ownerTable: ownerTable)
    }

    /// Creates the first topology of a cluster (rule P5). Requires at least one member and distinct
    /// IDs.
    package static func initial(
        cluster: String, clusterID: NodeID, members: [Member], replicas: Int
    ) -> Topology {
        planned(
            from: nil, cluster: cluster, clusterID: clusterID, members: members, replicas: replicas)
    }

    /// Returns the topology of the next epoch with these members, moving as few replicas as balance
    /// allows (rule P1).
    package func changing(members: [Member]) -> Topology {
        Self.planned(
            from: self, cluster: cluster, clusterID: clusterID, members: members, replicas: replicas
        )
    }

    private static func planned(
        from old: Topology?, cluster: String, clusterID: NodeID, members: [Member], replicas: Int
    ) -> Topology {
        let members = members.sorted { $0.id < $1.id }
        let table = Placement.table(old: old, members: members, replicas: replicas)
        let topology = Topology(
            cluster: cluster, clusterID: clusterID, epoch: (old?.epoch ?? 0) + 1,
            replicas: replicas, members: members, ownerTable: table)
        guard let topology else {
            preconditionFailure(
                "placement produced an invalid topology for \(members.count) members and"
                    + " \(replicas) replicas")
        }
        return topology
    }

    /// Whether every entry is a valid member index and no partition lists an owner twice.
    private static func areDistinct(_ table: [UInt16], width: Int, members: Int) -> Bool {
        for start in stride(from: 0, to: table.count, by: width) {
            for index in start..<start + width {
                guard table[index] < members else { return false }
                for other in start..<index where table[other] == table[index] { return false }
            }
        }
        return true
    }
}

/// Ownership lookups on the request path. Those that work with member indexes do not allocate.
extension Topology {
    /// The partition's owners as indexes into `members`, preferred owner first.
    package func ownerIndexes(of partition: Partition) -> ArraySlice<UInt16> {
        let start = Int(partition.number) * ownersPerPartition
        return ownerTable[start..<start + ownersPerPartition]
    }

    /// The partition's preference list: its owners, preferred owner first.
    package func owners(of partition: Partition) -> [NodeID] {
        ownerIndexes(of: partition).map { members[Int($0)].id }
    }

    package func isOwner(_ node: NodeID, of partition: Partition) -> Bool {
        guard let position = position(of: node) else { return false }
        return isOwner(position, of: partition)
    }

    /// The index of a node in `members`; nil if the node is not a member.
    package func position(of node: NodeID) -> Int? {
        var low = 0
        var high = members.count
        while low < high {
            let middle = (low + high) / 2
            if members[middle].id < node { low = middle + 1 } else { high = middle }
        }
        return low < members.count && members[low].id == node ? low : nil
    }

    package func member(_ node: NodeID) -> Member? { position(of: node).map { members[$0] } }

    /// The partitions that `node` owns, in ascending order.
    package func partitions(ownedBy node: NodeID) -> [Partition] {
        guard let position = position(of: node) else { return [] }
        return Partition.all.filter { isOwner(position, of: $0) }
    }

    /// The partitions that both nodes own, in ascending order.
    package func partitions(sharedBy one: NodeID, and other: NodeID) -> [Partition] {
        guard let one = position(of: one), let other = position(of: other) else { return [] }
        return Partition.all.filter { isOwner(one, of: $0) && isOwner(other, of: $0) }
    }

    private func isOwner(_ position: Int, of partition: Partition) -> Bool {
        let start = Int(partition.number) * ownersPerPartition
        for index in start..<start + ownersPerPartition where ownerTable[index] == position {
            return true
        }
        return false
    }
}
