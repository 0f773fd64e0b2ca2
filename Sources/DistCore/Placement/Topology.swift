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
        self.cluster = cluster
        self.clusterID = clusterID
        self.epoch = epoch
        self.replicas = replicas
        self.members = members
        self.owners = owners
        self.rebalance = rebalance
        self.settings = settings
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
    package var withoutAccounts: Topology { removingAccounts(keepingRules: settings.rules) }

    /// The topology as clients need it for routing. Rules name the prefixes of other users.
    package var withoutAccountsAndRules: Topology { removingAccounts(keepingRules: [:]) }

    private func removingAccounts(keepingRules rules: [String: String]) -> Topology {
        var copy = self
        copy.settings.digestSecret = .zero
        guard !settings.accounts.isEmpty || settings.rules != rules else { return copy }
        copy.settings.accounts = [:]
        copy.settings.rules = rules
        copy.digest = copy.computeDigest()
        return copy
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
            invariantFailure(
                rule: "P1",
                "placement produced an invalid topology for \(members.count) members and"
                    + " \(replicas) replicas")
        }
        return topology
    }

    /// Hashes all fields of a topology in a fixed order, with the same result on every node.
    /// Variable-length fields are length-prefixed, so distinct topologies have distinct encodings.
    func computeDigest() -> UInt64 {
        var writer = ByteWriter(capacity: 256 + members.count * 128 + owners.indexes.count * 2)
        writer.write(fields: cluster, clusterID, epoch, UInt64(replicas), UInt64(members.count))
        for member in members {
            writer.write(
                fields: member.id, member.name, member.address.host, member.zone, member.host,
                member.process, member.address.port, member.respPort, member.httpPort,
                member.bootEpoch, member.weight, member.state.rawValue)
        }
        owners.write(to: &writer)
        // The secret never changes, and clients can see this digest.
        var settings = settings
        settings.digestSecret = .zero
        settings.write(to: &writer)
        rebalance.write(to: &writer)
        return writer.bytes.withRawSpan { FastHash.hash($0, secret: 0xc0ac_29b7_c97c_50dd) }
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
    package func repliesNeeded(at level: GrepvineConsistency, for partition: Partition) -> Int {
        level.required(of: owners.range(of: partition).count, under: quorumRule(of: partition))
    }

    /// The partitions that have no quorum among the members that satisfy the predicate.
    package func partitionsWithoutQuorum(among isIncluded: (NodeID) -> Bool) -> [Partition] {
        let included = members.map { isIncluded($0.id) }
        return Partition.all.filter { partition in
            ownerIndexes(of: partition).count { included[Int($0)] }
                < repliesNeeded(at: .quorum, for: partition)
        }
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

/// Moves of partitions between members (docs/design/topology.md).
extension Topology {
    /// The rebalance in progress; nil if there is none.
    package var plan: RebalancePlan? { rebalance.plan }

    /// The partition's move if it is in its joint phase. The destination is then its last owner.
    package func move(of partition: Partition) -> PartitionMove? {
        rebalance.moves.isEmpty ? nil : rebalance.moves[partition]
    }

    /// Whether requests for the partition need a joint quorum (rule M2).
    package func isJoint(_ partition: Partition) -> Bool { move(of: partition) != nil }

    /// The epoch in which the partition's owners last changed; 0 if they never have.
    package func changedAt(_ partition: Partition) -> UInt64 {
        rebalance.changedAt.isEmpty ? 0 : rebalance.changedAt[Int(partition.number)]
    }

    /// The owners without the destination of a move, which may still lack writes. Only these
    /// owners may answer alone, as for a grep, or be the source of a copy.
    package func establishedOwners(of partition: Partition) -> [NodeID] {
        var owners = owners(of: partition)
        if move(of: partition)?.destination != nil { owners.removeLast() }
        return owners
    }

    /// The owners that the partition will have when the current plan, if any, is complete.
    package func targetOwners(of partition: Partition) -> [NodeID] {
        (plan?.target ?? owners)[partition].map { members[Int($0)].id }
    }

    /// The number of partitions that have yet to move to a member.
    package func incomingPartitions(of node: NodeID) -> Int {
        guard let target = plan?.target, let position = position(of: node) else { return 0 }
        return Partition.all.count {
            target.contains(position, in: $0)
                && (!owners.contains(position, in: $0) || move(of: $0)?.destination == node)
        }
    }

    /// The next move that brings the partition closer to its target. Nil if it is there and its
    /// owners have caught up after a removal, or if a move is in its joint phase.
    package func nextMove(of partition: Partition) -> PartitionMove? {
        guard let target = plan?.target, !isJoint(partition) else { return nil }
        let current = owners[partition]
        let wanted = target[partition]
        let lacking = wanted.filter { !current.contains($0) }
        guard !lacking.isEmpty || current.count != wanted.count else {
            return rebalance.staleOwners[partition] == nil ? nil : .catchUp
        }
        // Fill the emptiest zone first. Take the replica from the owner closest to the destination,
        // or else from the zone with the largest surplus, so that the replicas stay spread.
        func neighbours(of member: UInt16, among owners: ArraySlice<UInt16>) -> Int {
            owners.count { members[Int($0)].zone == members[Int(member)].zone }
        }
        let destination = lacking.min {
            neighbours(of: $0, among: current) < neighbours(of: $1, among: current)
        }.map { members[Int($0)] }
        guard current.count >= wanted.count else {
            return PartitionMove(source: nil, destination: destination?.id)
        }
        func suitability(_ owner: UInt16) -> (closeness: Int, surplus: Int) {
            (
                destination?.closeness(to: members[Int(owner)]) ?? 0,
                neighbours(of: owner, among: current) - neighbours(of: owner, among: wanted)
            )
        }
        let surplus = current.reversed().filter { !wanted.contains($0) }
        let source = surplus.max { suitability($0) < suitability($1) }
        return PartitionMove(
            source: source.map { members[Int($0)].id }, destination: destination?.id)
    }

    /// The members that must catch up before the partition's move can finish (rule M3): the
    /// destination or, if there is none, all owners that remain.
    package func receivers(of partition: Partition) -> [NodeID] {
        guard let move = move(of: partition) else { return [] }
        return move.destination.map { [$0] } ?? owners(of: partition).filter { $0 != move.source }
    }

    private func countRemainingMoves() -> Int {
        guard let target = plan?.target else { return 0 }
        return Partition.all.reduce(0) { sum, partition in
            let current = owners[partition].prefix(establishedCount(of: partition))
            return sum
                + Self.moveCount(
                    from: current, to: target[partition],
                    staleOwners: rebalance.staleOwners[partition])
        }
    }

    /// The number of moves that take one partition from its established owners to its target.
    static func moveCount<Owner: Equatable>(
        from current: some Collection<Owner>, to target: some Collection<Owner>, staleOwners: Int?
    ) -> Int {
        let needsCatchUp =
            current.count <= target.count && staleOwners ?? 0 > minority(of: target.count)
        return max(current.count, target.count) - target.count(where: current.contains)
            + (needsCatchUp ? 1 : 0)
    }

    /// The maximum number of members in the council.
    package static let maxCouncilSize = 5

    /// The members that decide the topology of the next epoch (rule P3): up to five active
    /// members, spread over zones and hosts. With three or more zones, the council is kept small
    /// enough that it has a majority without any one of them.
    package var council: [NodeID] {
        var candidates = members.filter { $0.state == .active }
        if candidates.isEmpty { candidates = members.filter { $0.state == .joining } }
        if candidates.isEmpty {
            candidates = members
        } else if candidates.count < Self.maxCouncilSize, candidates.count.isMultiple(of: 2) {
            // One more voter lets the council survive one more failure during a leave.
            candidates += members.filter { $0.state == .leaving }.prefix(1)
        }
        var chosen: [Member] = []
        func overlap(_ member: Member) -> (Int, Int) {
            (chosen.count { $0.zone == member.zone }, chosen.count { $0.host == member.host })
        }
        while chosen.count < Self.maxCouncilSize,
            let next = candidates.indices.min(by: {
                overlap(candidates[$0]) < overlap(candidates[$1])
            })
        {
            chosen.append(candidates.remove(at: next))
        }
        if Set(chosen.map(\.zone)).count >= 3 {
            while chosen.contains(where: { overlap($0).0 * 2 >= chosen.count }) {
                chosen.removeLast()
            }
        }
        return chosen.map(\.id)
    }

    /// Returns this topology with the address that `address` gives for each member, if any.
    package func withAddresses(_ address: (Member) -> GrepvineAddress?) -> Topology {
        var changed = members
        for (index, member) in members.enumerated() {
            changed[index].address = address(member) ?? member.address
        }
        guard changed != members else { return self }
        let topology = Topology(
            cluster: cluster, clusterID: clusterID, epoch: epoch, replicas: replicas,
            members: changed, owners: owners, rebalance: rebalance, settings: settings)
        guard let topology else {
            invariantFailure("addresses made epoch \(epoch) inconsistent")
        }
        return topology
    }

    /// The number of replicas of each key when the current plan, if any, is complete.
    package var targetCopies: Int { targetOwners(of: Partition(number: 0)).count }
}
