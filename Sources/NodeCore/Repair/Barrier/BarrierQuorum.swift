import GrepvineDistCore

/// The number of owners that must still vouch for each partition. It works on whole sets, so that a
/// barrier between equal replicas has no loop over partitions.
struct MissingVotes {
    /// Element `n` has the partitions that lack more than `n` votes.
    private var levels = [PartitionSet()]

    /// The partitions that lack any vote.
    var open: PartitionSet { levels[0] }

    mutating func require(_ votes: Int, for partition: Partition) {
        while levels.count < votes { levels.append(PartitionSet()) }
        for level in 0..<votes { levels[level].insert(partition) }
    }

    mutating func addVote(for partitions: PartitionSet) {
        for level in levels.indices {
            levels[level].subtract(partitions)
            if level + 1 < levels.count {
                levels[level].formUnion(levels[level + 1].intersection(partitions))
            }
        }
    }

    mutating func keep(only partitions: PartitionSet) {
        for level in levels.indices { levels[level].formIntersection(partitions) }
    }
}

/// The other owners that can complete this node's read quorums in one topology.
struct BarrierQuorum {
    /// Everything on which a quorum depends.
    struct Key: Equatable {
        let cluster: NodeID
        let epoch: UInt64
        let level: GrepvineConsistency
        /// The zone of the query's coordinator at LOCAL_QUORUM, and otherwise empty.
        let zone: String
    }

    let key: Key
    private(set) var votes = MissingVotes()
    /// The partitions for which each peer can vote, in the order of the topology.
    private(set) var voters: [(node: NodeID, partitions: PartitionSet)] = []

    init(_ key: Key, in topology: Topology, as node: NodeID) {
        self.key = key
        var shared: [NodeID: PartitionSet] = [:]
        for partition in topology.partitions(ownedBy: node) {
            let local = topology.localQuorum(of: partition, in: key.zone)
            let owners = local?.owners ?? topology.owners(of: partition)
            let size = local?.size ?? topology.repliesNeeded(at: key.level, for: partition)
            votes.require(size - (owners.contains(node) ? 1 : 0), for: partition)
            for owner in owners where owner != node {
                shared[owner, default: PartitionSet()].insert(partition)
            }
        }
        voters = topology.members.compactMap { member in shared[member.id].map { (member.id, $0) } }
    }
}
