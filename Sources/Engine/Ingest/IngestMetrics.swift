/// Counters of the documents that reach a node through HTTP ingest or an import.
package struct IngestMetrics: Sendable {
    package var storedDocuments: UInt64 = 0
    package var rejectedDocuments: UInt64 = 0
    package var bytes: UInt64 = 0
    package var failedBatches: UInt64 = 0
    package var repeatedRequests: UInt64 = 0
    package var limitedRequests: UInt64 = 0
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
        report.gauge(
            "ingest_pending_bytes", "Bytes of documents that wait for their writes to complete.",
            node.ingest.bytes)
    }
}
