/// Counters of client-side caching and of the source of changes.
package struct TrackingMetrics: Hashable, Sendable {
    /// Keys that were invalidated for a client. An invalidation of all keys counts once.
    package var invalidations: UInt64 = 0
    /// Keys that were invalidated because a table was full.
    package var evictions: UInt64 = 0
    /// Keys that were invalidated because their owners did not confirm them in time.
    package var unconfirmedKeys: UInt64 = 0
    package var brokenStreams: UInt64 = 0
    /// Changes that did not fit into the store's buffer or that of keyspace notifications.
    package var droppedChanges: UInt64 = 0
}

extension PrometheusRenderer {
    static func tracking(_ node: borrowing Node, _ report: inout PrometheusWriter) {
        let metrics = node.context.metrics.tracking
        report.gauge(
            "tracking_clients", "Connections to this node that use client-side caching.",
            node.trackingClientCount)
        report.gauge(
            "tracking_keys", "Keys that the clients of this node hold in their caches.",
            node.trackedKeyCount)
        report.gauge(
            "tracking_registered_keys", "Keys of this node that any node has registered as cached.",
            node.holders.count)
        report.gauge(
            "tracking_bytes", "Estimated memory of both tables of tracked keys, in bytes.",
            node.tracker.bytes + node.holders.bytes)
        report.counter(
            "tracking_invalidations_total", "Invalidations sent to the clients of this node.",
            metrics.invalidations)
        report.counter(
            "tracking_evictions_total", "Keys invalidated because a table of this node was full.",
            metrics.evictions)
        report.counter(
            "tracking_unconfirmed_total",
            "Keys invalidated because no quorum of owners answered this node in time.",
            metrics.unconfirmedKeys)
        report.counter(
            "tracking_broken_streams_total",
            "Times that this node lost a message from or to an owner, and registered its keys"
                + " again.",
            metrics.brokenStreams)
        report.counter(
            "key_changes_dropped_total",
            "Changes of keys that came too fast for keyspace notifications or broadcasts.",
            metrics.droppedChanges)
    }
}
