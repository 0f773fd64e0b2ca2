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

    /// The next move that brings the partition closer to its target. Nil if it is there and its
    /// owners have caught up after a removal, or if a move is in its joint phase.
    package func nextMove(of partition: Partition) -> PartitionMove? {
        guard let target = plan?.target, !isJoint(partition) else { return nil }
        let (current, wanted) = (owners[partition], target[partition])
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

    func countRemainingMoves() -> Int {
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
        if candidates.isEmpty { candidates = members }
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
    package func withAddresses(_ address: (Member) -> Address?) -> Topology {
        var changed = members
        for (index, member) in members.enumerated() {
            changed[index].address = address(member) ?? member.address
        }
        guard changed != members else { return self }
        let topology = Topology(
            cluster: cluster, clusterID: clusterID, epoch: epoch, replicas: replicas,
            members: changed, owners: owners, rebalance: rebalance, settings: settings)
        guard let topology else {
            preconditionFailure("addresses made epoch \(epoch) inconsistent")
        }
        return topology
    }

    /// The number of replicas of each key when the current plan, if any, is complete.
    package var targetCopies: Int { targetOwners(of: Partition(number: 0)).count }
}
