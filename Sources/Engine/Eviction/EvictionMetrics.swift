import GrepvineDistCore
import GrepvineStorage

/// Metrics for the memory limit, memory per key and eviction.
extension PrometheusRenderer {
    static func evictions(_ node: borrowing Node, _ report: inout PrometheusWriter) {
        let store = node.store.statistics
        report.gauge(
            "memory_limit_bytes",
            "Memory limit for data and indexes on this node (--max-memory), in bytes; 0 means no "
                + "limit.",
            node.configuration.limits.maxMemory ?? 0)
        report.gauge(
            "memory_bytes_per_key",
            "Average memory per live key on this node, in bytes: key, value and share of the key "
                + "index, without tombstones and grep indexes. "
                + "Each stored chunk of a large collection counts as a key.",
            store.bytesPerKey)
        report.counter(
            "evictions_total",
            "Keys evicted from this node to free memory, by reason: limit (not read"
                + " recently), expired (TTL had run out), peer (another replica evicted the"
                + " key).",
            by: "reason",
            [
                ("limit", store.evictions.unread), ("expired", store.evictions.expired),
                ("peer", store.evictions.byPeer),
            ])
        report.counter(
            "evicted_copies_total",
            "Records received through repair or recovery that this node discarded because it "
                + "treats the value as already evicted.",
            node.metrics.evictedCopies)
        report.gauge(
            "eviction_history_entries",
            "Evicted keys that this node still tracks, so that repair does not copy their values "
                + "back from other replicas.",
            store.evictionHistoryCount)
        report.gauge(
            "eviction_history_bytes",
            "Memory this node uses to track evicted keys so that repair does not restore their "
                + "values, in bytes.",
            store.evictionHistoryBytes)
    }
}
