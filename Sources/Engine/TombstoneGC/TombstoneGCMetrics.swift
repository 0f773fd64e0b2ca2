import GrepvineDistCore
import GrepvineStorage

/// Tombstone GC counters since the node started.
package struct TombstoneGCMetrics: Sendable {
    /// Rounds coordinated by this node that completed, and that were abandoned.
    package var completedRounds: UInt64 = 0
    package var abandonedRounds: UInt64 = 0
    /// Completed rounds that excluded at least one owner.
    package var partialRounds: UInt64 = 0
    /// Partitions whose old records this node dropped and copied again, because the other owners
    /// had purged tombstones without it.
    package var partitionResets: UInt64 = 0
    /// Tombstones and expired values that were purged.
    package var purged: UInt64 = 0
    /// Writes, and records copied from peers, that were rejected as below the purge horizon.
    package var rejectedWrites: UInt64 = 0
    package var rejectedCopies: UInt64 = 0

    package init() {}
}

/// Metrics for tombstone GC.
extension PrometheusRenderer {
    static func tombstoneGC(_ node: borrowing Node, _ report: inout PrometheusWriter) {
        let counters = node.metrics.tombstoneGC
        report.counter(
            "tombstone_gc_rounds_total",
            "Tombstone GC rounds coordinated by this node, each for one partition (key"
                + " shard), by result: completed (replicas agreed to purge), abandoned (retried"
                + " later).",
            by: "result",
            [("completed", counters.completedRounds), ("abandoned", counters.abandonedRounds)])
        report.counter(
            "tombstone_gc_partial_rounds_total",
            "Tombstone GC rounds that this node completed without an unavailable replica,"
                + " to free memory. That replica must copy the partition again on its return.",
            counters.partialRounds)
        report.counter(
            "tombstone_gc_partition_resets_total",
            "Times this node had to discard old data of a partition (key shard) and copy it "
                + "again, because other replicas purged tombstones in its absence.",
            counters.partitionResets)
        report.gauge(
            "tombstone_gc_rounds_in_progress",
            "Tombstone GC rounds running or queued on this node. In each, the replicas of"
                + " one partition (key shard) agree on which tombstones can be removed.",
            node.tombstoneGC.inProgressCount)
        report.counter(
            "tombstone_gc_purged_total",
            "Tombstones and expired values permanently removed from this node after the replicas "
                + "agreed to the purge.",
            counters.purged)
        report.counter(
            "tombstone_gc_rejected_writes_total",
            "Writes this node rejected as older than the purge horizon (the cutoff time"
                + " for purging tombstones), as they could restore deleted keys. A few are"
                + " normal after outages.",
            counters.rejectedWrites)
        report.counter(
            "tombstone_gc_rejected_copies_total",
            "Records received through repair or recovery that this node rejected as older than "
                + "its cutoff time for purging tombstones, as they could restore deleted keys.",
            counters.rejectedCopies)
        report.gauge(
            "tombstone_gc_lag_seconds",
            "Seconds that the oldest tombstone or expired value on this node has waited to be "
                + "purged. More than twice --repair-purge means that purging is stuck.",
            Int(node.replica.purgeLag(node.context).wholeMilliseconds / 1000))
    }
}
