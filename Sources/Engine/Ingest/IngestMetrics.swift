package import GrepvineDistCore

/// Counters of the documents that reach a node through HTTP ingest or an import.
package struct IngestMetrics: Sendable {
    package var storedDocuments: UInt64 = 0
    package var rejectedDocuments: UInt64 = 0
    package var bytes: UInt64 = 0
    package var failedBatches: UInt64 = 0
    package var repeatedRequests: UInt64 = 0
    package var limitedRequests: UInt64 = 0
    package var refusedRequests: UInt64 = 0
    /// The time from accepting each batch until all of its writes were answered.
    private(set) var durations = LatencyHistogram()
    /// The start times of the batches that finished at `finishedAt` and are not yet in `durations`.
    private var finished: [Instant] = []
    private var finishedAt = Instant.start

    /// Whether batches wait for `recordFinishedBatches`.
    package var hasFinishedBatches: Bool { !finished.isEmpty }

    mutating func finishBatch(startedAt: Instant, now: Instant) {
        if finishedAt != now { recordFinishedBatches(at: finishedAt) }
        finished.append(startedAt)
        finishedAt = now
    }

    /// Ends the timing of the finished batches. The node's time is constant during a turn of the
    /// event loop, and a batch can finish within one turn, so the runtime supplies the time after
    /// the turn.
    package mutating func recordFinishedBatches(at now: Instant) {
        for startedAt in finished { durations.record(now - startedAt) }
        finished.removeAll(keepingCapacity: true)
    }
}

extension PrometheusRenderer {
    static func ingest(_ node: borrowing Node, _ report: inout PrometheusWriter) {
        let metrics = node.metrics.ingest
        report.counter(
            "ingest_documents_total",
            "Documents that this node received through ingest or import, by outcome: stored or"
                + " rejected (invalid, too large or not permitted).",
            by: "outcome",
            [("stored", metrics.storedDocuments), ("rejected", metrics.rejectedDocuments)])
        report.counter(
            "ingest_bytes_total", "Bytes in the batches of documents that this node completed.",
            metrics.bytes)
        report.histogram(
            "ingest_duration_seconds",
            "Time from accepting a batch of documents until all of its writes were answered.",
            metrics.durations)
        report.counter(
            "ingest_failed_batches_total",
            "Batches of documents that failed and that the sender has to repeat.",
            metrics.failedBatches)
        report.counter(
            "ingest_repeated_requests_total",
            "Ingest requests that were answered from the record of their Idempotency-Key.",
            metrics.repeatedRequests)
        report.counter(
            "ingest_limited_requests_total",
            "Ingest requests that were refused because of --ingest-rate.", metrics.limitedRequests)
        report.counter(
            "ingest_refused_requests_total",
            "Ingest requests that got an error, and POST or PUT requests that matched no route.",
            metrics.refusedRequests)
        report.gauge(
            "ingest_pending_bytes", "Bytes of documents that wait for their writes to complete.",
            node.ingest.bytes)
    }
}
