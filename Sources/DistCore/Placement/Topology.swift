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
    /// The preference lists, preferred owner first.
    package let owners: OwnerTable
    /// The fewest and the most owners of any partition. They differ only during a rebalance.
    package let ownersPerPartition: Int
    package let maxOwnersPerPartition: Int
    package let rebalance: RebalanceState
    package private(set) var settings: ClusterSettings
    /// The number of moves left in the plan, including those in their joint phase.
    package private(set) var remainingMoves = 0
    /// A hash of the entire topology. Gossip carries it with the epoch, so that nodes can detect a
    /// mismatch (rule P3).
    package private(set) var digest: UInt64 = 0

    /// Returns nil if the fields are inconsistent, so a decoder can pass in unvalidated input.
    package init?(
        cluster: String, clusterID: NodeID, epoch: UInt64, replicas: Int, members: [Member],
        owners: OwnerTable, rebalance: RebalanceState = RebalanceState(),
        settings: ClusterSettings = ClusterSettings()
    ) {
        (self.cluster, self.clusterID, self.epoch) = (cluster, clusterID, epoch)
        (self.replicas, self.members, self.owners) = (replicas, members, owners)
        (self.rebalance, self.settings) = (rebalance, settings)
        let lengths = owners.lengths
        ownersPerPartition = Int(lengths.min() ?? 0)
        maxOwnersPerPartition = Int(lengths.max() ?? 0)
        guard ownersPerPartition > 0, members.count <= Int(UInt16.max),
            zip(members, members.dropFirst()).allSatisfy({ $0.id < $1.id }),
            owners.isValid(memberCount: members.count), isRebalanceStateValid
        else { return nil }
        digest = computeDigest()
        remainingMoves = countRemainingMoves()
    }

    /// The topology as an administrator may see it.
    package var withoutAccounts: Topology {
        guard !settings.accounts.isEmpty else { return self }
        var copy = self
        copy.settings.accounts = [:]
        copy.digest = copy.computeDigest()
        return copy
    }

    /// The topology as clients need it for routing. Rules name the prefixes of other users.
    package var withoutAccountsAndRules: Topology {
        guard !settings.rules.isEmpty else { return withoutAccounts }
        var copy = self
        (copy.settings.accounts, copy.settings.rules) = ([:], [:])
        copy.digest = copy.computeDigest()
        return copy
    }

    /// Creates a topology in which all partitions have the same number of owners.
    ///
    /// - Parameter ownerTable: The concatenated preference lists, as indexes into `members`.
    package init?(
        cluster: String, clusterID: NodeID, epoch: UInt64, replicas: Int, members: [Member],
        ownerTable: [UInt16]
    ) {
        guard let owners = OwnerTable(uniform: ownerTable) else { return nil }
        self.init(
            cluster: cluster, clusterID: clusterID, epoch: epoch, replicas: replicas,
            members: members, owners: owners)
    }

    private var isRebalanceStateValid: Bool {
        guard [0, Partition.count].contains(rebalance.changedAt.count),
            rebalance.changedAt.allSatisfy({ $0 <= epoch })
        else { return false }
        guard let plan else {
            return rebalance.moves.isEmpty && rebalance.staleOwners.isEmpty
                && maxOwnersPerPartition <= max(1, replicas)
        }
        return plan.target.isValid(memberCount: members.count) && !plan.target.lengths.contains(0)
            && plan.origin.isValid(memberCount: members.count) && replicas > 0
            && plan.originWeights.count == members.count && plan.originReplicas > 0
            && rebalance.moves.allSatisfy { partition, move in
                let owners = owners(of: partition)
                return owners.count > 1 && (move.source != move.destination || move == .catchUp)
                    && move.source.map(owners.contains) ?? true
                    && (move.destination == nil || move.destination == owners.last)
            }
            && rebalance.staleOwners.allSatisfy { partition, stale in
                let count = establishedCount(of: partition)
                return stale > Self.minority(of: count) && stale < count
            }
    }

    /// Creates the first topology of a cluster (rule P5). Requires at least one member and distinct
    /// IDs.
    package static func initial(
        cluster: String, clusterID: NodeID, members: [Member], replicas: Int,
        settings: ClusterSettings = ClusterSettings()
    ) -> Topology {
        let members = members.sorted { $0.id < $1.id }
        let table = Placement.table(old: nil, members: members, replicas: replicas)
        guard let owners = OwnerTable(uniform: table),
            let topology = Topology(
                cluster: cluster, clusterID: clusterID, epoch: 1, replicas: replicas,
                members: members, owners: owners, settings: settings)
        else {
            preconditionFailure(
                "placement produced an invalid topology for \(members.count) members and"
                    + " \(replicas) replicas")
        }
        return topology
    }
}

/// Ownership lookups on the request path. Those that work with member indexes do not allocate.
extension Topology {
    /// The partition's owners as indexes into `members`, preferred owner first.
    package func ownerIndexes(of partition: Partition) -> ArraySlice<UInt16> {
        owners[partition]
    }

    /// The partition's preference list: its owners, preferred owner first.
    package func owners(of partition: Partition) -> [NodeID] {
        ownerIndexes(of: partition).map { members[Int($0)].id }
    }

    package func isOwner(_ node: NodeID, of partition: Partition) -> Bool {
        guard let position = position(of: node) else { return false }
        return owners.contains(position, in: partition)
    }

    /// The index of a node in `members`; nil if the node is not a member.
    package func position(of node: NodeID) -> Int? {
        let index = members.indices.partitionPoint { members[$0].id < node }
        return index < members.count && members[index].id == node ? index : nil
    }

    package func member(_ node: NodeID) -> Member? { position(of: node).map { members[$0] } }

    /// The partitions that `node` owns, in ascending order.
    package func partitions(ownedBy node: NodeID) -> [Partition] {
        guard let position = position(of: node) else { return [] }
        return Partition.all.filter { owners.contains(position, in: $0) }
    }

    /// The partitions of which both nodes are established owners, in ascending order.
    package func partitions(sharedBy one: NodeID, and other: NodeID) -> [Partition] {
        guard let first = position(of: one), let second = position(of: other) else { return [] }
        return Partition.all.filter { partition in
            guard owners.contains(first, in: partition), owners.contains(second, in: partition)
            else { return false }
            let destination = move(of: partition)?.destination
            return destination != one && destination != other
        }
    }
}
