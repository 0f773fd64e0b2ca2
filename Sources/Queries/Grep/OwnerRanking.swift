import GrepvineDistCore
import GrepvineReplication

/// The members of a topology, ranked for searching a partition. Each member is examined once, so
/// the assignment of all partitions costs a few comparisons for each.
struct OwnerRanking {
    /// How suitable a member is, best first.
    enum Rank: Int {
        case preferred, responsiveInZone, responsive, unresponsive, unavailable
    }

    private let topology: Topology
    private var ranks: [Rank]
    /// This node's index in the topology, and the partitions that it cannot search.
    private let local: Int?
    private let unavailableLocally: PartitionSet
    /// The partitions assigned to each member.
    private var parts: [PartitionSet]

    init(
        _ topology: Topology, for partitions: [Partition], excluding: [NodeID],
        _ hedging: GrepHedging, _ context: borrowing NodeContext, _ replica: borrowing LocalReplica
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
    }

    /// Makes this node the first choice for its partitions, unless it is slow.
    mutating func preferLocal() {
        if let local, ranks[local] == .responsiveInZone { ranks[local] = .preferred }
    }

    /// The partitions of each member that was assigned any.
    var assignments: [NodeID: PartitionSet] {
        Dictionary(
            uniqueKeysWithValues: zip(topology.members.map(\.id), parts).filter { !$0.1.isEmpty })
    }

    /// Assigns a partition to the best of its owners. Owners of equal rank are taken in order of
    /// preference. Returns false, and assigns nothing, if too few can search it.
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
        var needed = count ?? available
        var wanted: Rank = local.map { ranks[$0] } == .preferred ? .preferred : .responsiveInZone
        while needed > 0 {
            for position in owners
            where needed > 0 && rank(at: position, for: partition, except: taken) == wanted {
                parts[Int(topology.owners.indexes[position])].insert(partition)
                needed -= 1
            }
            wanted = Rank(rawValue: wanted.rawValue + 1) ?? .unavailable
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
