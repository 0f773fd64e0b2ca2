package import GrepvineDistCore

/// Counters of the streams of changes that a node coordinates.
package struct FeedMetrics: Hashable, Sendable {
    /// Changes and hits that were delivered.
    package var events: UInt64 = 0
    /// Entries that were dropped, mostly as copies of a delivered version.
    package var duplicates: UInt64 = 0
    /// Entries about which the key's other owners were asked.
    package var inspections: UInt64 = 0
    /// Subscriptions to a journal that timed out or were refused.
    package var failedSubscriptions: UInt64 = 0
    package var gaps: [GrepvineGap.Reason: UInt64] = [:]
}

extension PrometheusRenderer {
    static func feed(_ node: borrowing Node, _ report: inout PrometheusWriter) {
        let metrics = node.context.metrics.feed
        report.gauge(
            "feed_streams", "Change feeds and followed greps that clients read from this node.",
            node.feeds.count)
        report.counter(
            "feed_events_total", "Changes and hits that this node has delivered to change feeds.",
            metrics.events)
        report.counter(
            "feed_duplicates_total",
            "Journal entries that this node has left out of change feeds, because the reader had"
                + " the version or a later one.",
            metrics.duplicates)
        report.counter(
            "feed_inspections_total",
            "Journal entries that this node has checked with other owners, to avoid repeating a"
                + " version in a change feed.",
            metrics.inspections)
        report.counter(
            "feed_failed_subscriptions_total",
            "Subscriptions of this node to a member's journal of changes that timed out or were"
                + " refused.",
            metrics.failedSubscriptions)
        report.counter(
            "feed_gaps_total", "Gaps that this node has reported in change feeds, by reason.",
            by: "reason", GrepvineGap.Reason.allCases.map { ($0.rawValue, metrics.gaps[$0] ?? 0) })
    }
}
