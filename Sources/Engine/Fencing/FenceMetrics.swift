package import GrepvineDistCore
import GrepvineStorage

/// What the stability fence did since the node started.
package struct FenceMetrics: Sendable {
    /// Rounds that this node led to their end, or gave up.
    package var settled: UInt64 = 0
    package var abandoned: UInt64 = 0
    /// Rounds among them that went on without some owner.
    package var settledWithoutAll: UInt64 = 0
    /// Partitions that this node forgot, because others had gone on without it.
    package var forgotten: UInt64 = 0
    /// Tombstones and expired values that went behind a fence.
    package var purged: UInt64 = 0
    /// Writes and copies that a fence stopped.
    package var fencedWrites: UInt64 = 0
    package var fencedCopies: UInt64 = 0

    package init() {}
}

/// What the stability fence counts.
extension MetricsReport {
    static func fences(_ node: borrowing Node, _ report: inout Report) {
        let fences = node.metrics.fences
        report.counter(
            "fence_rounds_total",
            "Tombstone purge rounds coordinated by this node, each for one partition (key shard), "
                + "by end: settled (replicas agreed to purge), abandoned (given up until later).",
            by: "end",
            [("settled", fences.settled), ("abandoned", fences.abandoned)])
        report.counter(
            "fence_rounds_without_all_total",
            "Tombstone purge rounds that this node completed without an unavailable replica, to "
                + "free memory. That replica must copy the partition again on its return.",
            fences.settledWithoutAll)
        report.counter(
            "partitions_forgotten_total",
            "Times this node had to discard old data of a partition (key shard) and copy it "
                + "again, because other replicas purged tombstones in its absence.",
            fences.forgotten)
        report.gauge(
            "fence_rounds",
            "Tombstone purge rounds running or queued on this node. In each, the replicas of one "
                + "partition (key shard) agree on which tombstones can be removed.",
            node.fences.underWay)
        report.counter(
            "purged_total",
            "Tombstones and expired values permanently removed from this node after the replicas "
                + "agreed to the purge.",
            fences.purged)
        report.counter(
            "fenced_writes_total",
            "Writes this node rejected as older than the fence (the cutoff time for purging "
                + "tombstones), as they could restore deleted keys. A few are normal after "
                + "outages.",
            fences.fencedWrites)
        report.counter(
            "fenced_copies_total",
            "Records received through repair or recovery that this node rejected as older than "
                + "its cutoff time for purging tombstones, as they could restore deleted keys.",
            fences.fencedCopies)
        report.gauge(
            "fence_age_seconds",
            "Seconds that the oldest tombstone or expired value on this node has waited to be "
                + "purged. More than twice --repair-purge means that purging is stuck.",
            Int(node.oldestFence().wholeMilliseconds / 1000))
    }
}

extension Node {
    /// How long the purging of the partition that waits longest has been due.
    func oldestFence() -> Duration {
        var oldest = context.now.wall
        for partition in context.topology?.partitions(ownedBy: context.id) ?? [] {
            guard let earliest = replica.store.earliestPurge(in: partition) else { continue }
            oldest = min(oldest, max(earliest, replica.fenceTable[partition].stable).wall)
        }
        return context.now.wall - oldest
    }

    /// What is stamped up to here was the same on all owners once (T4).
    package func stablePoint(of partition: Partition) -> HybridClock {
        replica.fenceTable[partition].stable
    }
}
