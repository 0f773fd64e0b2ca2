/// A request for a node's anti-entropy status, which can also trigger a repair.
package struct RepairRequest: Hashable, Sendable, Codable {
    /// The partition to report on; nil for all partitions that the node owns.
    package var partition: Partition?
    /// Whether to start comparing with every other owner immediately.
    package var startsRepair: Bool

    package init(partition: Partition? = nil, startsRepair: Bool = false) {
        self.partition = partition
        self.startsRepair = startsRepair
    }
}

/// A node's anti-entropy status. Partition counts cover the requested partitions; activity counters
/// cover the entire node since it started.
package struct RepairReport: Hashable, Sendable, Validated {
    /// Number of requested partitions that have at least one other owner.
    package var partitions = 0
    /// Number of requested partitions that have another owner which is currently unreachable.
    package var unreachable = 0
    /// Number of partitions suspected to differ between replicas.
    package var dirty = 0
    /// Number of partitions that differed at their last comparison.
    package var differing = 0
    /// Number of partitions that are still recovering after a restart with data loss (rule R5).
    package var recovering = 0
    /// The longest time since any of the partitions was last found identical on all reachable
    /// owners; nil if some partition never was.
    package var maxTimeSinceInSync: Duration?
    /// The longest time since any of the partitions was last known to be fully replicated to all
    /// its owners; nil if some partition never was.
    package var maxTimeSinceReplicated: Duration?
    /// Number of writes stored for hinted handoff (rule H1).
    package var hints = 0
    package var running = 0
    package var rounds: UInt64 = 0
    package var exchanges: UInt64 = 0
    package var differences: UInt64 = 0
    package var applied: UInt64 = 0
    /// Bytes of records sent and received by anti-entropy.
    package var sentBytes: UInt64 = 0
    package var receivedBytes: UInt64 = 0

    package init() {}

    package var isValid: Bool {
        let counts = [partitions, unreachable, dirty, differing, recovering, running, hints]
        let ages = [maxTimeSinceInSync ?? .zero, maxTimeSinceReplicated ?? .zero]
        return counts.allSatisfy { $0 <= UInt32.max } && ages.allSatisfy { $0 >= .zero }
    }

    private enum CodingKeys: String, CodingKey {
        case partitions, differing, dirty, recovering, unreachable
        case maxTimeSinceInSync = "lastSyncMilliseconds"
        case maxTimeSinceReplicated = "lastReplicatedMilliseconds"
        case hints, running, rounds, exchanges, differences
        case applied = "repaired"
        case sentBytes, receivedBytes
    }
}
