import GrepvineDistCore
import GrepvineStorage

/// The choice of the partitions in which this node holds all values, and of those in which it may
/// keep witnesses instead (rule E3, docs/design/witnesses.md).
struct WitnessRole {
    /// The partitions of which the topology makes each member the holder, and its epoch.
    private var assignment: (epoch: UInt64, partitions: [NodeID: PartitionSet])?
    /// When each partition that is assigned to this node last had a witness here.
    private var lastWitnessed: [Partition: Instant] = [:]
    /// The partitions that this node holds, in which the other owners may demote values.
    private(set) var held = PartitionSet()
    /// The healthy peers that report to hold partitions.
    private(set) var holders: [NodeID] = []
    /// The partitions that `holders` report to hold.
    private(set) var offered = PartitionSet()
    /// The keys of witnesses that have become popular, and wait for the `ValueRestorer`.
    private var popular: Set<GrepvineKey> = []

    private static let maxPopularKeys = 1024

    /// Updates `held`, `holders` and `offered`.
    ///
    /// - Parameter isCurrent: Whether this replica is in sync, and has caught up after any outage.
    mutating func update(
        isCurrent: Bool, _ store: borrowing RecordStore, _ context: NodeContext
    ) {
        offered = PartitionSet()
        holders = []
        guard context.usesWitnesses else {
            held = PartitionSet()
            lastWitnessed = [:]
            return
        }
        let now = context.now.instant
        held = isCurrent ? partitions(assignedTo: context.id, context) : PartitionSet()
        if context.topology?.plan != nil {
            held = PartitionSet(held.elements.filter(context.isEstablishedOwner))
        }
        for partition in held.elements where store.hasWitnesses(in: partition) {
            lastWitnessed[partition] = now
        }
        // A search of all owners must not find a witness here, and then another at the source of
        // the value. Its requests arrive within the operation timeout.
        lastWitnessed = lastWitnessed.filter { now - $0.value < context.timeouts.operation }
        for partition in lastWitnessed.keys { held.remove(partition) }
        for (index, peer) in context.peers.all.enumerated()
        where peer.isReportCurrent && !context.peers.isLagging(at: index) && peer.behindSince == nil
        {
            var reported = peer.report?.heldPartitions ?? PartitionSet()
            reported.formIntersection(partitions(assignedTo: peer.id, context))
            offered.formUnion(reported)
            if !reported.isEmpty { holders.append(peer.id) }
        }
    }

    /// The partitions of which the current topology makes a member the holder.
    mutating func partitions(assignedTo member: NodeID, _ context: NodeContext) -> PartitionSet {
        if let topology = context.topology, assignment?.epoch != topology.epoch {
            var partitions: [NodeID: PartitionSet] = [:]
            for partition in Partition.all {
                partitions[topology.holder(of: partition), default: PartitionSet()].insert(
                    partition)
            }
            assignment = (topology.epoch, partitions)
        }
        return assignment?.partitions[member] ?? PartitionSet()
    }

    /// Notes a popular witness. One that does not fit is noted again at its next read.
    mutating func recordPopular(_ key: UnsafeRawBufferPointer) {
        if popular.count < Self.maxPopularKeys { popular.insert(GrepvineKey(Array(key))) }
    }

    mutating func takePopularKeys() -> [GrepvineKey] {
        popular.isEmpty ? [] : exchange(&popular, with: []).sorted()
    }
}

extension NodeContext {
    /// Whether a full node gives up its copies of values before it evicts keys.
    package var usesWitnesses: Bool {
        limits.usesWitnesses && routes.maxOwnerCount > 1 && areMembersDisposable
    }

    /// Whether the topology makes this node the holder of a partition.
    func isHolder(of partition: Partition) -> Bool { topology?.holder(of: partition) == id }

    /// Whether every owner needs every value. Unlike `!usesWitnesses`, this is false while gossip
    /// has yet to describe a member.
    var keepsAllCopies: Bool {
        !limits.usesWitnesses || limits.eviction != .s3fifo || knowsMemberWithDisk
    }
}
