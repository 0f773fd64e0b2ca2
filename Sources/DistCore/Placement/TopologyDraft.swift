/// A mutable copy of a topology, from which the topology of the next epoch is built. Owners are
/// named by ID, so that members can be added and removed.
package struct TopologyDraft {
    package let base: Topology
    package var replicas: Int
    package var settings: ClusterSettings
    /// The members, in any order. Use `remove` to delete one.
    package var members: [Member]
    /// The owners of each partition, without the destination of a move in its joint phase.
    package private(set) var owners: [[NodeID]]
    package private(set) var moves: [Partition: PartitionMove]
    /// For each partition, the most owners that may lack a write acknowledged at QUORUM.
    private var staleOwners: [Int]
    private var resets: [Partition: HybridTimestamp]
    private var goal: Goal

    private enum Goal {
        case unchanged, complete
        case replanned(isRollback: Bool)
    }

    package init(_ base: Topology) {
        self.base = base
        replicas = base.replicas
        settings = base.settings
        members = base.members
        owners = Partition.all.map(base.establishedOwners)
        moves = base.rebalance.moves
        resets = base.rebalance.resets
        staleOwners = Partition.all.map(base.maxStaleOwners)
        goal = .unchanged
    }

    /// Starts the joint phase of a move.
    package mutating func begin(_ move: PartitionMove, of partition: Partition) {
        moves[partition] = move
    }

    /// Ends the joint phase of a move and keeps the old owners, which is safe at any time.
    package mutating func cancelMove(of partition: Partition) { moves[partition] = nil }

    /// Ends the joint phase of a move whose receivers have caught up (rule M3).
    package mutating func finishMove(of partition: Partition) {
        guard let move = moves.removeValue(forKey: partition) else { return }
        let next =
            owners[Int(partition.number)].filter { $0 != move.source }
            + [move.destination].compactMap(\.self)
        // A destination has every write, so it adds no stale owner. Without one, all have caught
        // up.
        if move.destination == nil { staleOwners[Int(partition.number)] = 0 }
        let target = base.targetOwners(of: partition)
        owners[Int(partition.number)] =
            target.filter(next.contains) + next.filter { !target.contains($0) }
    }

    /// Ends a plan that has no move left, and deletes the members that were leaving.
    package mutating func finishPlan() {
        owners = Partition.all.map(base.targetOwners)
        members.removeAll { $0.state == .leaving }
        for index in members.indices { members[index].state = .active }
        goal = .complete
    }

    /// Deletes a member whose replicas are lost, without a joint phase. As many owners as before
    /// may lack a write, and quorums stay larger than that number until the remaining owners have
    /// caught up (rule M5). Call `replan` afterwards.
    package mutating func remove(_ member: NodeID) {
        members.removeAll { $0.id == member }
        for index in owners.indices { owners[index].removeAll { $0 == member } }
    }

    /// Gives up the records of a partition that has lost owners, so that none of the remaining ones
    /// is stale (rule M7).
    package mutating func reset(_ partition: Partition, upTo limit: HybridTimestamp) {
        resets[partition] = limit
        staleOwners[Int(partition.number)] = 0
    }

    /// Cancels all moves, and plans towards a balanced placement on the members that stay.
    package mutating func replan() {
        moves = [:]
        goal = .replanned(isRollback: false)
    }

    /// Cancels all moves, and plans the way back to the topology before the current plan.
    package mutating func rollBack() {
        guard let plan = base.plan else { return }
        replicas = plan.originReplicas
        for index in members.indices {
            let weight = base.position(of: members[index].id).map { plan.originWeights[$0] } ?? 0
            members[index].state = weight == 0 ? .leaving : .active
            if weight > 0 { members[index].weight = weight }
        }
        moves = [:]
        goal = .replanned(isRollback: true)
    }

    /// Builds the next topology. A partition without owners gets its target owners, all empty.
    ///
    /// - Parameter epoch: The new epoch; nil for the one after that of `base`.
    package func build(epoch: UInt64? = nil) -> Topology {
        let epoch = epoch ?? base.epoch + 1
        let members = members.sorted { $0.id < $1.id }
        var owners = owners
        var state = RebalanceState()
        state.moves = moves
        state.resets = resets
        state.staleOwners = excessStaleOwners
        state.plan = plan(members, owners: &owners, stale: state.staleOwners, epoch: epoch)
        state.changedAt = Partition.all.map { partition in
            let old = base.establishedOwners(of: partition)
            let new = owners[Int(partition.number)]
            let isSame =
                moves[partition] == base.move(of: partition) && old.count == new.count
                && old.allSatisfy(new.contains)
            return isSame ? base.changedAt(partition) : epoch
        }
        if state.changedAt.allSatisfy({ $0 == 0 }) { state.changedAt = [] }
        for (partition, move) in moves {
            if let destination = move.destination {
                owners[Int(partition.number)].append(destination)
            }
        }
        let topology = Topology(
            cluster: base.cluster, clusterID: base.clusterID, epoch: epoch, replicas: replicas,
            members: members, owners: Self.table(owners, members), rebalance: state,
            settings: settings)
        guard let topology else {
            invariantFailure(rule: "P1", "the topology drafted for epoch \(epoch) is inconsistent")
        }
        return topology
    }

    /// The entries of `staleOwners` that exceed a minority. If all owners may lack a write, that
    /// write has been given up, and a quorum of all owners finds those that are left.
    private var excessStaleOwners: [Partition: Int] {
        var excess: [Partition: Int] = [:]
        for partition in Partition.all {
            let count = owners[Int(partition.number)].count
            let stale = min(staleOwners[Int(partition.number)], count - 1)
            if stale > Topology.minority(of: count) { excess[partition] = stale }
        }
        return excess
    }

    private func plan(
        _ members: [Member], owners: inout [[NodeID]], stale: [Partition: Int], epoch: UInt64
    ) -> RebalancePlan? {
        guard case .replanned(let isRollback) = goal else {
            if case .unchanged = goal { return base.plan }
            return nil
        }
        let origin = base.plan.map { plan in
            Partition.all.map { plan.origin[$0].map { base.members[Int($0)].id } }
        }
        let table = Placement.table(
            old: isRollback ? origin : owners, members: members, replicas: replicas)
        let width = table.count / Partition.count
        let target = owners.indices.map { number in
            table[number * width..<(number + 1) * width].map { members[Int($0)].id }
        }
        var moveCount = 0
        for number in owners.indices {
            if owners[number].isEmpty { owners[number] = target[number] }
            moveCount += Topology.moveCount(
                from: owners[number], to: target[number],
                staleOwners: stale[Partition(number: UInt16(number))])
        }
        let originWeights = members.map { member in
            base.position(of: member.id).map {
                base.plan?.originWeights[$0] ?? base.members[$0].weight
            } ?? 0
        }
        // A rollback continues after a removal. Any other change replaces it, and can be aborted.
        let continuesRollback = base.plan?.isRollback == true && members.count < base.members.count
        return RebalancePlan(
            target: Self.table(target, members), origin: Self.table(origin ?? owners, members),
            originReplicas: base.plan?.originReplicas ?? base.replicas,
            originWeights: originWeights,
            originCopies: base.plan?.originCopies ?? base.targetCopies,
            moveCount: moveCount, epoch: epoch, isRollback: isRollback || continuesRollback)
    }

    /// Converts lists of IDs to a table of indexes. IDs that are not members are left out.
    private static func table(_ lists: [[NodeID]], _ members: [Member]) -> OwnerTable {
        let ids = members.map(\.id)
        var indexes: [UInt16] = []
        var lengths: [UInt16] = []
        for list in lists {
            let start = indexes.count
            for id in list {
                if let index = ids.firstIndex(of: id) { indexes.append(UInt16(index)) }
            }
            lengths.append(UInt16(indexes.count - start))
        }
        guard let table = OwnerTable(indexes: indexes, lengths: lengths) else {
            invariantFailure("a draft has \(lists.count) owner lists")
        }
        return table
    }
}
