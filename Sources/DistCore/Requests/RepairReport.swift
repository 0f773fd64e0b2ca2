/// How is repair going, and shall the node compare now?
package struct RepairRequest: Hashable, Sendable {
    /// Only about this one; nil for everything that the node owns.
    package var partition: Partition?
    /// Compare with every other owner at once.
    package var starts: Bool

    package init(partition: Partition? = nil, starts: Bool = false) {
        self.partition = partition
        self.starts = starts
    }
}

/// How one node's replicas compare with those of other owners, and what was done about it. Counts
/// of work are since the node started, and not of one partition alone.
package struct RepairReport: Hashable, Sendable {
    /// Partitions that the node shares with others, of those asked about.
    package var partitions = 0
    /// Shared partitions with another owner that cannot be reached now.
    package var unreachable = 0
    /// Believed to differ, and found to differ when last looked at.
    package var dirty = 0
    package var differing = 0
    /// Still being recovered after a start without memory (R5).
    package var recovering = 0
    /// The longest time, in whole milliseconds, since one of them was seen to be the same on all
    /// owners that can be reached; nil when one never was.
    package var oldestClean: Duration?
    /// The longest time, in whole milliseconds, since everything that an owner of one of them held
    /// was known to be on all of its owners; nil when that never was.
    package var oldestProof: Duration?
    /// Writes kept for owners that missed them (H1).
    package var hints = 0
    package var running = 0
    package var rounds: UInt64 = 0
    package var exchanges: UInt64 = 0
    package var differences: UInt64 = 0
    package var applied: UInt64 = 0
    /// Bytes of records sent and received.
    package var sentBytes: UInt64 = 0
    package var receivedBytes: UInt64 = 0

    package init() {}
}
