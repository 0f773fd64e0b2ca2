import GrepvineDistCore
import GrepvineNodeCore

/// Metrics for anti-entropy, hinted handoff and tombstone GC.
extension PrometheusRenderer {
    static func antiEntropy(_ node: Node, _ report: inout PrometheusWriter) {
        let repair = node.metrics.antiEntropy
        report.counter(
            .unstable("repair_exchanges_total"),
            "Anti-entropy repair sessions started by this node to find and transfer the records "
                + "that differ from another replica.",
            repair.exchanges)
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
            .unstable("repair_running"),
            "Anti-entropy repair sessions in progress between this node and other replicas, "
                + "started by either side.",
            node.antiEntropy.inProgressCount)
        report.gauge(
            "repair_differing_partitions",
            "Partitions (key shards) on this node that anti-entropy found to differ from another "
                + "replica and has not yet seen to match.",
            status.differing)
        report.counter(
            "scrub_corrupt_records_total",
            "Corrupt records (bad checksum) found on this node by a background scrub, a read, "
                + "replication or a grep. A corrupt range of a data file at startup counts once.",
            repair.corruptRecords)
    }

    static func hints(_ node: Node, _ report: inout PrometheusWriter) {
        report.gauge(
            "hints",
            "Hints held by this node: writes that another replica missed, kept for hinted "
                + "handoff. One per key and target replica.",
            node.handoff.count)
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

    static func tombstoneGC(_ node: Node, _ report: inout PrometheusWriter) {
        report.gauge(
            "tombstone_gc_lag_seconds",
            "Seconds that the oldest tombstone or expired value on this node has waited to be "
                + "purged. More than twice --repair-purge means that purging is stuck.",
            Int(node.replica.purgeLag(node.context).wholeMilliseconds / 1000))
    }
}
