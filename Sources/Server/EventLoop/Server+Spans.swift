import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication
import GrepvineTransport

/// Hands the node's finished spans to the configuration's `spanSink`.
extension Server {
    /// The number of spans that are handed over without waiting for `spanInterval`.
    private static let spanBatchSize = 256
    /// The time between batches. The node's periodic work wakes the event loop that often.
    private static let spanInterval = Duration.milliseconds(100)

    func startTracing() {
        guard configuration.spanSink != nil else { return }
        node.context.startTracing(seed: NodeID.random().high) { SystemClock.instant() }
    }

    @inline(__always)
    func deliverSpansIfDue() {
        let count = node.context.spans.finishedCount
        if count > 0, count >= Self.spanBatchSize || nextSpanBatch <= now.instant { deliverSpans() }
    }

    /// Ends the open spans and hands over all of them, because the node stops.
    func stopTracing() {
        node.context.spans.endAll()
        if node.context.spans.finishedCount > 0 { deliverSpans() }
    }

    private func deliverSpans() {
        nextSpanBatch = now.instant + Self.spanInterval
        let (records, offset) = (node.context.spans.takeFinished(), SystemClock.wallOffset())
        configuration.spanSink?.receive(
            GrepvineSpanBatch(
                cluster: configuration.node.cluster, node: configuration.node.name,
                count: records.count
            ) { records.map { $0.finished(wallOffset: offset) } })
    }
}
