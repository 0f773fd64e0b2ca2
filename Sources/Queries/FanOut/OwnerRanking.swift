import GrepvineDistCore
import GrepvineNodeCore

/// The members of a cluster at one moment, ranked for one kind of work. Each member is examined
/// once, so the assignment of all partitions costs a few comparisons for each.
struct OwnerRanking {
    /// How suitable a member is, best first.
    enum Rank: Int {
        case responsiveInZone, responsive, unresponsive, unavailable
    }

    let topology: Topology?
    var now: Instant
    /// The rank of each member, in the topology's order.
    var ranks: [Rank]
    /// This node's index in the topology.
    var local: Int?
    /// Whether this node can serve a partition that it owns. Other owners decline if they cannot.
    var canServe: (Partition, _ allowsStale: Bool) -> Bool
    var cost = SearchCost()
    /// An owner that is the first choice for one partition, if it is available.
    var pinned: (partition: Partition, owner: NodeID)?

    var epoch: UInt64 { topology?.epoch ?? 0 }

    /// Assigns each partition to the best of its owners. Among owners of equal rank, it takes the
    /// one that the partition would cost least, and then the preferred one. A partition without
    /// an available owner is returned as `missing`.
    func assign(
        _ partitions: PartitionSet, to coverage: PartitionFanOut.Coverage,
        after attempts: PartitionFanOut.Attempts
    ) -> (parts: [(owner: NodeID, partitions: PartitionSet)], missing: PartitionSet) {
        guard let topology else { return ([], partitions) }
        let ids = topology.members.map(\.id)
        let ranks = zip(ids, ranks).map { attempts.excludes($0) ? .unavailable : $1 }
        var parts = Array(repeating: PartitionSet(), count: ids.count)
        var loads = Array(repeating: 0, count: ids.count)
        var missing = PartitionSet()
        var candidates: [Int] = []
        for partition in partitions.elements {
            var owners = topology.ownerIndexes(of: partition)
            // The destination of a move may lack writes, so it cannot answer alone.
            if topology.move(of: partition)?.destination != nil { owners.removeLast() }
            candidates.removeAll(keepingCapacity: true)
            for member in owners.lazy.map({ Int($0) })
            where ranks[member] != .unavailable
                && (member != local || canServe(partition, attempts.allowsStale))
            {
                candidates.append(member)
            }
            guard !candidates.isEmpty else {
                missing.insert(partition)
                continue
            }
            func price(_ member: Int) -> (rank: Int, cost: Int) {
                if partition == pinned?.partition, ids[member] == pinned?.owner { return (-1, 0) }
                // This node needs no messages, so it is the first to take part.
                let takesPart = loads[member] > 0 || member == local
                return (ranks[member].rawValue, takesPart ? loads[member] : cost.ofOwner)
            }
            for _ in 0..<(coverage == .oneOwner ? 1 : candidates.count) {
                var best = 0
                for index in 1..<candidates.count
                where price(candidates[index]) < price(candidates[best]) {
                    best = index
                }
                let member = candidates.remove(at: best)
                parts[member].insert(partition)
                loads[member] += cost.ofPartition
            }
        }
        return (zip(ids, parts).filter { !$1.isEmpty }.map { ($0, $1) }, missing)
    }
}

extension OwnerRanking {
    /// Ranks the members by their links and zones, and puts last those that the work finds slow.
    init(
        _ context: NodeContext, cost: SearchCost, isSlow: (NodeID) -> Bool = { _ in false },
        canServe: @escaping (Partition, _ allowsStale: Bool) -> Bool
    ) {
        let ranks = (context.topology?.members ?? []).map { member -> Rank in
            guard context.isReachable(member.id) else { return .unavailable }
            if isSlow(member.id) { return .unresponsive }
            return context.peers[member.id]?.isInOtherZone == true ? .responsive : .responsiveInZone
        }
        self.init(
            topology: context.topology, now: context.now.instant, ranks: ranks,
            local: context.topology?.position(of: context.id), canServe: canServe, cost: cost)
    }
}
