/// Counts of the spans that one node has passed to its sink, by outcome.
package struct SpanExportMetrics: Hashable, Sendable {
    package var exported: UInt64 = 0
    /// Spans for which the queue had no room.
    package var overflowed: UInt64 = 0
    /// Spans that the collector refused.
    package var rejected: UInt64 = 0
    /// Spans that were dropped after the last retry.
    package var undelivered: UInt64 = 0
    package var failedRequests: UInt64 = 0
    /// Spans that wait or are being sent.
    package var queued = 0

    package init() {}
}

/// A span sink whose counts appear among a node's metrics.
package protocol MeteredSpanSink: GrepvineSpanSink {
    /// Returns the counts for the node of this name. The node's thread calls this method once a
    /// second, so it must not block.
    func metrics(of node: String) -> SpanExportMetrics
}
