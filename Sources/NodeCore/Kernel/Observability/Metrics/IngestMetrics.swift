package import GrepvineDistCore

/// Counters of the documents that reach a node through HTTP ingest or an import.
package struct IngestMetrics: Sendable {
    package var storedDocuments: UInt64 = 0
    package var rejectedDocuments: UInt64 = 0
    package var bytes: UInt64 = 0
    package var refusedRequests: UInt64 = 0
    /// The time from accepting each batch until all of its writes were answered.
    package private(set) var durations = LatencyHistogram()
    /// The start times of the batches that finished at `finishedAt` and are not yet in `durations`.
    private var finished: [Instant] = []
    private var finishedAt = Instant.start

    /// Whether batches wait for `recordFinishedBatches`.
    package var hasFinishedBatches: Bool { !finished.isEmpty }

    package mutating func finishBatch(startedAt: Instant, now: Instant) {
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
