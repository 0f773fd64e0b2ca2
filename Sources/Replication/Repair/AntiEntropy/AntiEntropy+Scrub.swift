import GrepvineDistCore
import GrepvineStorage

/// Schedules the scrub of one partition at a time, spread evenly over the scrub period (a day by
/// default). A scrub verifies checksums and recomputes the digest from the stored records
/// (rule A3).
struct ScrubSchedule {
    private(set) var partition = Partition(number: 0)
    private(set) var due: Instant
    private let interval: Duration

    init(period: Duration, now: Instant) {
        interval = max(
            .milliseconds(1), .nanoseconds(period.wholeNanoseconds / Int64(Partition.count)))
        due = now + interval
    }

    /// Returns the next partition to scrub, or nil if none is due.
    mutating func next(now: Instant) -> Partition? {
        guard due <= now else { return nil }
        defer { partition = Partition(number: (partition.number + 1) % UInt16(Partition.count)) }
        // Do not catch up in a burst after the process was paused.
        due = now + interval
        return partition
    }
}

extension AntiEntropy {
    /// Scrubs the next partition if it is due.
    package mutating func scrub(_ context: inout NodeContext, _ replica: inout LocalReplica) {
        if let partition = scrubSchedule.next(now: context.now.instant) {
            scrub(partition, &context, &replica)
        }
    }

    /// Verifies every record of a partition. Any corruption or digest mismatch is corrected,
    /// counted and logged, and the partition is then compared with the other owners.
    mutating func scrub(
        _ partition: Partition, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let outcome = replica.scrub(partition)
        context.metrics.antiEntropy.scrubbedPartitions += 1
        context.metrics.antiEntropy.corruptRecords += UInt64(outcome.corrupt)
        if outcome.isMiscounted { context.metrics.antiEntropy.scrubMismatches += 1 }
        guard outcome.isMiscounted || outcome.corrupt > 0 else { return }
        context.log(
            .error, "scrub-mismatch",
            [
                "partition": .count(partition.number), "records": .count(outcome.records),
                "corrupt": .count(outcome.corrupt),
                "digest": .text(outcome.isMiscounted ? "corrected" : "valid"),
            ])
        markDirty(partition, &context)
        if outcome.corrupt > 0 { replica.markDataLost(partition, &context) }
    }
}
