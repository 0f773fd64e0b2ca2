import GrepvineDistCore
import GrepvineReplication

/// The members of a topology, ranked for searching a partition. Each member is examined once, so
/// the assignment of all partitions costs a few comparisons for each.
struct OwnerRanking {
    /// How suitable a member is, best first.
    enum Rank: Int {
        case responsiveInZone, responsive, unresponsive, unavailable
    }

    private let topology: Topology
    private let ranks: [Rank]
    private let cost: SearchCost
    /// This node's index in the topology, and the partitions that it cannot search.
    private let local: Int?
    private let unavailableLocally: PartitionSet
    /// The partitions assigned to each member.
    private var parts: [PartitionSet]
    /// The cost of those partitions, for each member.
    private var loads: [Int]

    init(
        _ topology: Topology, for partitions: [Partition], excluding: [NodeID], cost: SearchCost,
        _ hedging: GrepHedging, _ context: NodeContext, _ replica: LocalReplica
    ) {
        var ranks: [Rank] = []
        for member in topology.members {
            let id = member.id
            if excluding.contains(id) || !context.isReachable(id) {
                ranks.append(.unavailable)
            } else if context.peers[id]?.health.isBreakerOpen == true
                || hedging.isSlow(id, now: context.now.instant)
            {
                ranks.append(.unresponsive)
            } else {
                let isRemote = context.peers[id]?.isInOtherZone == true
                ranks.append(isRemote ? .responsive : .responsiveInZone)
            }
        }
        var unavailable = PartitionSet()
        for partition in partitions where !replica.state(of: partition, context).countsForQuorum {
            unavailable.insert(partition)
        }
        (self.topology, self.ranks, unavailableLocally) = (topology, ranks, unavailable)
        local = topology.position(of: context.id)
        parts = Array(repeating: PartitionSet(), count: ranks.count)
        (self.cost, loads) = (cost, Array(repeating: 0, count: ranks.count))
    }

    /// The partitions of each member that was assigned any.
    var assignments: [NodeID: PartitionSet] {
        Dictionary(
            uniqueKeysWithValues: zip(topology.members.map(\.id), parts).filter { !$0.1.isEmpty })
    }

    /// Assigns a partition to the best of its owners. Among owners of equal rank, it takes the one
    /// that the partition would cost least, and then the preferred one. Returns false, and assigns
    /// nothing, if too few can search it.
    ///
    /// - Parameters:
    ///   - count: The number of owners needed; nil for all that can search it, and at least one.
    ///   - isAlone: Whether each owner answers alone, which the destination of a move cannot.
    ///   - taken: Owners that search the partition already.
    mutating func assign(
        _ partition: Partition, count: Int?, isAlone: Bool, except taken: [NodeID] = []
    ) -> Bool {
        var owners = topology.owners.range(of: partition)
        if isAlone, topology.move(of: partition)?.destination != nil { owners.removeLast() }
        let available = owners.count { rank(at: $0, for: partition, except: taken) != .unavailable }
        guard available >= count ?? 1 else { return false }
        for _ in 0..<(count ?? available) {
            var best = (rank: Rank.unavailable.rawValue, cost: 0, member: 0)
            for position in owners {
                let member = Int(topology.owners.indexes[position])
                let rank = rank(at: position, for: partition, except: taken).rawValue
                // This node needs no messages, so it is the first to take part.
                let cost = loads[member] > 0 || member == local ? loads[member] : cost.ofOwner
                if (rank, cost) < (best.rank, best.cost), !parts[member].contains(partition) {
                    best = (rank, cost, member)
                }
            }
            parts[best.member].insert(partition)
            loads[best.member] += cost.ofPartition
        }
        return true
    }

    /// Returns the rank of the owner at a position of the owner table.
    @inline(__always)
    private func rank(at position: Int, for partition: Partition, except taken: [NodeID]) -> Rank {
        let member = Int(topology.owners.indexes[position])
        if member == local, unavailableLocally.contains(partition) { return .unavailable }
        if !taken.isEmpty, taken.contains(topology.members[member].id) { return .unavailable }
        return ranks[member]
    }
}
