import GrepvineDistCore
import GrepvineReplication

/// Metrics for anti-entropy, repair and scrubbing.
extension PrometheusRenderer {
    static func antiEntropy(_ node: Node, _ report: inout PrometheusWriter) {
        let repair = node.metrics.antiEntropy
        report.counter(
            "repair_rounds_total",
            "Anti-entropy rounds started by this node; each compares hashes of its data with one "
                + "other replica.",
            repair.rounds)
        report.counter(
            "repair_exchanges_total",
            "Anti-entropy repair sessions started by this node to find and transfer the records "
                + "that differ from another replica.",
            repair.exchanges)
        report.counter(
            "repair_differences_total",
            "Record versions found on only one of two replicas by anti-entropy sessions that this "
                + "node started. A key with a different version on each counts twice.",
            repair.differences)
        report.counter(
            "repair_bytes_total",
            "Anti-entropy traffic of this node in bytes, by use: compare (hashes sent), sketch "
                + "(sent to identify differing keys), records_sent and records_received (the data "
                + "itself).",
            by: "use",
            [
                ("compare", repair.comparedBytes), ("sketch", repair.sketchedBytes),
                ("records_sent", repair.sentBytes), ("records_received", repair.receivedBytes),
            ])
        report.counter(
            "repairs_total",
            "Stale or missing records repaired, by cause: anti-entropy or recovery (copied to "
                + "this node), read (read repair by this node on any replica).",
            by: "cause",
            [
                ("anti-entropy", repair.applied), ("recovery", node.metrics.recordsSynced),
                ("read", node.metrics.readRepairs),
            ])
        let status = node.repairReport(of: nil)
        report.gauge(
            "repair_running",
            "Anti-entropy repair sessions in progress between this node and other replicas, "
                + "started by either side.",
            node.antiEntropy.inProgressCount)
        report.gauge(
            "repair_dirty_partitions",
            "Partitions (key shards) that this node has queued for priority anti-entropy repair, "
                + "as after corruption, a lost hint or a manual repair request.",
            status.dirty)
        report.gauge(
            "repair_differing_partitions",
            "Partitions (key shards) on this node that anti-entropy found to differ from another "
                + "replica and has not yet seen to match.",
            status.differing)
        report.counter(
            "scrubbed_partitions_total",
            "Partitions (key shards) that this node scrubbed: read in full to verify checksums. "
                + "Each is scrubbed once per --repair-scrub.",
            repair.scrubbedPartitions)
        report.counter(
            "scrub_mismatches_total",
            "Times a scrub (background integrity check) on this node corrected a partition's "
                + "cached counts or hash because they did not match the stored data.",
            repair.scrubMismatches)
        report.counter(
            "scrub_corrupt_records_total",
            "Corrupt records (bad checksum) found on this node by a background scrub, a read, "
                + "replication or a grep. A corrupt range of a data file at startup counts once.",
            repair.corruptRecords)
        report.histogram(
            "repair_clean_age_seconds",
            "Seconds since each partition (key shard) on this node was last seen to match all "
                + "other replicas; up to about 600 is normal. A current snapshot; those never "
                + "seen to match count only in +Inf.",
            bounds: [1, 10, 60, 600, 1800, 3600, 86_400], node.antiEntropy.inSyncAges(node.context))
    }
}

/// Metrics for hinted handoff.
extension PrometheusRenderer {
    static func hints(_ node: Node, _ report: inout PrometheusWriter) {
        report.gauge(
            "hints",
            "Hints held by this node: writes that another replica missed, kept for hinted "
                + "handoff. One per key and target replica.",
            node.handoff.count)
        report.gauge(
            "hint_bytes",
            "Memory this node uses for hints (writes kept for a replica that missed the "
                + "original), in bytes.",
            node.handoff.bytes)
        report.add(
            .counter, "hints_total",
            "Hinted handoff writes on this node, by target replica (owner) and event:"
                + " queued, replayed, expired (--hints-age), dropped (hint memory limit)."
                + " Anti-entropy repairs the last two.",
            by: ["owner", "event"],
            node.handoff.owners.flatMap { owner -> [([String], UInt64)] in
                guard let counts = node.handoff.targets[owner]?.counts else { return [] }
                let name = node.context.name(of: owner)
                return [
                    ([name, "queued"], counts.queued), ([name, "replayed"], counts.replayed),
                    ([name, "expired"], counts.expired), ([name, "dropped"], counts.dropped),
                ]
            })
    }
}

/// Metrics for tombstone GC.
extension PrometheusRenderer {
    static func tombstoneGC(_ node: Node, _ report: inout PrometheusWriter) {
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
