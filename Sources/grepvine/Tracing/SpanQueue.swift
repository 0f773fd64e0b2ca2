import GrepvineNodeCore

/// The spans of one node that wait for export, and the counts of those that have left the queue.
struct SpanQueue {
    /// The maximum number of spans, including those that are being sent.
    static let capacity = 16_384
    /// The number of spans that fills a request, which is then about half a megabyte of JSON.
    static let requestSize = 1024

    private(set) var metrics = SpanExportMetrics()
    private var batches: [GrepvineSpanBatch] = []
    /// The number of spans in `batches`.
    private var waiting = 0

    var isEmpty: Bool { waiting == 0 }
    var fillsRequest: Bool { waiting >= Self.requestSize }

    /// Adds a batch, or drops it if it does not fit. Returns true if the queue did not fill a
    /// request before and now does.
    mutating func append(_ batch: GrepvineSpanBatch) -> Bool {
        guard batch.count > 0 else { return false }
        guard metrics.queued + batch.count <= Self.capacity else {
            metrics.overflowed += UInt64(batch.count)
            return false
        }
        let filledRequest = fillsRequest
        batches.append(batch)
        waiting += batch.count
        metrics.queued += batch.count
        return fillsRequest && !filledRequest
    }

    /// Removes the oldest batches until they fill a request. They occupy the queue until `record`
    /// is called with a final result.
    mutating func takeRequest() -> [GrepvineSpanBatch] {
        var count = 0
        var spans = 0
        while count < batches.count, spans < Self.requestSize {
            spans += batches[count].count
            count += 1
        }
        waiting -= spans
        defer { batches.removeFirst(count) }
        return Array(batches[..<count])
    }

    mutating func record(_ result: ExportResult, spans: Int, willRetry: Bool) {
        switch result {
        case .accepted(let rejected, _):
            let rejected = min(rejected, spans)
            metrics.exported += UInt64(spans - rejected)
            metrics.rejected += UInt64(rejected)
        case .rejected:
            metrics.failedRequests += 1
            metrics.rejected += UInt64(spans)
        case .unavailable:
            metrics.failedRequests += 1
            if !willRetry { metrics.undelivered += UInt64(spans) }
        }
        if !willRetry { metrics.queued -= spans }
    }
}
