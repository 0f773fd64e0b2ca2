package import GrepvineDistCore

/// The anti-entropy state for one peer: the comparison schedule and the progress of the current
/// round (rules A1, A2).
package struct AntiEntropyPeerState {
    /// The stages of a round: compare, recheck the partitions that differed, then reconcile.
    enum Stage: Equatable {
        case idle
        /// Waiting for the reply to the comparison request with this ID.
        case comparing(UInt64)
        /// The listed partitions differed once, and will be compared again after writes in flight
        /// have arrived.
        case awaitingRecheck([Partition])
        case rechecking(UInt64, [Partition])
        /// The listed partitions differed twice and are queued for an exchange.
        case reconciling([Partition])
    }

    var stage = Stage.idle
    /// When the current stage ends: the time of the next comparison, the recheck, or the request's
    /// timeout.
    var deadline: Instant
    var schedule: AntiEntropySchedule
    /// The current comparison: its salt, when its last request was sent, and the partitions whose
    /// leaves that request carried.
    var salt: UInt64 = 0
    var requestSentAt = Instant.start
    var requestedPartitions: [Partition] = []
    /// The number of exchanges running in this round, and the combined result of the finished ones.
    var runningExchanges = 0
    var result = AntiEntropyFetchResult.unchanged
    /// The number of records that differed from the peer's when last counted or estimated, and the
    /// number of partitions over which they were counted.
    private(set) var lastEstimate = (differences: 1, partitions: 1)
    /// Partitions suspected to differ. They trigger an immediate comparison and are reconciled
    /// first.
    var dirty = PartitionSet()
    /// The dirty partitions that no comparison or exchange has shown to be repaired, for the
    /// replica lag. Under constant writes a partition stays dirty for longer, because its hashes
    /// rarely match.
    var unrepaired = PartitionSet()
    /// Partitions that still differed at their last recheck.
    var differing = PartitionSet()
    /// When each partition was last seen to match on both nodes; nil if never.
    private(set) var inSyncAt = [Instant?](repeating: nil, count: Partition.count)
    /// For each partition, the latest time at which this node's and the peer's copies are proven to
    /// have matched; nil if there is none. Unlike `inSyncAt`, this ignores comparisons initiated by
    /// the peer, whose request may have been sent long before it arrived.
    package private(set) var verifiedAt = [Instant?](repeating: nil, count: Partition.count)
    /// For each partition, a time before which the peer stored nothing that this node lacks. Unlike
    /// `verifiedAt`, it advances under constant writes.
    private(set) var reconciledAt = [Instant](repeating: .start, count: Partition.count)

    /// Records that an exchange has left no difference among the writes before `time`, if known.
    mutating func record(reconciled partitions: [Partition], before time: Instant?) {
        unrepaired.subtract(PartitionSet(partitions))
        for number in partitions.map({ Int($0.number) }) {
            reconciledAt[number] = max(reconciledAt[number], time ?? .start)
        }
    }

    mutating func recordDifferences(_ count: Int, in partitions: Int) {
        lastEstimate = (count, max(1, partitions))
    }

    /// Estimates how many records differ in the given number of partitions by scaling
    /// `lastEstimate`. The result is at least one per partition, since each is known to differ.
    func expectedDifferences(in partitions: Int) -> Int {
        max(
            partitions,
            partitions * min(lastEstimate.differences, 1 << 24) / lastEstimate.partitions)
    }

    mutating func record(inSync partition: Partition, now: Instant) {
        inSyncAt[Int(partition.number)] = now
        differing.remove(partition)
        dirty.remove(partition)
        unrepaired.remove(partition)
    }

    /// Records that a comparison initiated by this node found the partition in sync as of
    /// `requestSentAt`.
    mutating func record(verified partition: Partition, now: Instant) {
        record(inSync: partition, now: now)
        verifiedAt[Int(partition.number)] = requestSentAt
        reconciledAt[Int(partition.number)] = requestSentAt
    }
}
