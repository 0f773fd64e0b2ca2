import GrepvineDistCore
import GrepvineNodeCore
import GrepvineServer
import GrepvineTools
import GrepvineTransport
import Synchronization

/// The span sink of all nodes of the process. It queues their spans, and one worker thread sends
/// them to an OTLP collector (docs/design/node.md).
final class SpanExporter: MeteredSpanSink, @unchecked Sendable {
    // Sendable: `queues` is accessed only under `lock`, which is never held during I/O or encoding.

    /// The longest time that a span waits for a request to fill.
    private static let interval = Duration.seconds(1)
    /// The time that the worker has to end after its request is cancelled. A name lookup cannot be
    /// cancelled.
    private static let cancelTime = Duration.milliseconds(300)

    private let client: CollectorClient
    private let encoder: OTLPEncoder
    private let log: LogWriter
    private let lock = Lock()
    /// The queue of each node, by its name.
    private var queues: [String: SpanQueue] = [:]
    private let isStopping = Atomic(false)
    private let hasWork: Wakeup
    private let hasEnded: Wakeup

    /// Creates an exporter that queues spans, but sends none before `start`.
    init(_ settings: TraceExportSettings, log: LogWriter) throws(CommandError) {
        client = try CollectorClient(settings)
        encoder = OTLPEncoder(resource: settings.resource)
        self.log = log
        do {
            hasWork = try Wakeup()
            hasEnded = try Wakeup()
        } catch {
            throw CommandError("cannot prepare the export of traces: \(error)")
        }
    }

    func receive(_ batch: GrepvineSpanBatch) {
        let fillsRequest = lock.withLock { queues[batch.node, default: SpanQueue()].append(batch) }
        if fillsRequest { hasWork.signal() }
    }

    func metrics(of node: String) -> SpanExportMetrics {
        lock.withLock { queues[node]?.metrics } ?? SpanExportMetrics()
    }

    /// Starts the worker thread. Call only once.
    func start() throws(CommandError) {
        let isStarted = WorkerThread.detach("trace-export") {
            var worker = Worker(exporter: self, log: self.log)
            worker.run()
            self.hasEnded.signal()
        }
        try require(isStarted, "cannot start the thread that exports traces")
    }

    /// Sends the remaining spans without retries, for at most `flushTime`, and ends the worker.
    func stop(flushTime: Duration = .seconds(1)) {
        isStopping.store(true, ordering: .releasing)
        hasWork.signal()
        if hasEnded.wait(for: flushTime) { return }
        client.cancel()
        hasEnded.wait(for: Self.cancelTime)
    }

    /// The state that belongs to the worker thread.
    private struct Worker: ~Copyable {
        let exporter: SpanExporter
        var log: LogWriter
        var events = ExportLog()
        var backoff = ExportBackoff(seed: .random(in: 0 ... .max))
        var body: [UInt8] = []
        /// The spans that found the collector unavailable after the exporter began to stop.
        var unsent = 0

        var isStopping: Bool { exporter.isStopping.load(ordering: .acquiring) }

        mutating func run() {
            while !isStopping {
                if nodes(where: \.fillsRequest).isEmpty { exporter.hasWork.wait(for: interval) }
                for node in nodes(where: { !$0.isEmpty }) where !isStopping { export(node) }
            }
            while unsent == 0, let node = nodes(where: { !$0.isEmpty }).first { export(node) }
            let lost = UInt64(unsent) + sum { UInt64($0.queued) }
            if lost > 0 { write(LogEvent(.warning, "trace-spans-unsent", ["count": .count(lost)])) }
        }

        /// Sends one request with the oldest spans of `node`, with retries unless the exporter is
        /// stopping.
        private mutating func export(_ node: String) {
            let batches = exporter.lock.withLock { exporter.queues[node]?.takeRequest() } ?? []
            let spans = batches.reduce(0) { $0 + $1.count }
            body.removeAll(keepingCapacity: true)
            exporter.encoder.encode(batches, to: &body)
            let start = SystemClock.instant()
            while true {
                let result = body.withUnsafeBytes(exporter.client.post)
                let now = SystemClock.instant()
                let next = backoff.next(after: result, elapsed: now - start)
                let willRetry = next.retries && !isStopping
                exporter.lock.withLock {
                    exporter.queues[node]?.record(result, spans: spans, willRetry: willRetry)
                }
                write(events.event(for: result, at: now))
                write(events.event(overflowed: sum(\.overflowed), at: now))
                if case .unavailable = result, !willRetry, isStopping { unsent += spans }
                pause(until: now + next.pause)
                if !willRetry { return }
            }
        }

        private func pause(until end: Instant) {
            while !isStopping, case let now = SystemClock.instant(), now < end {
                exporter.hasWork.wait(for: end - now)
            }
        }

        private func nodes(where condition: (SpanQueue) -> Bool) -> [String] {
            exporter.lock.withLock { exporter.queues.compactMap { condition($1) ? $0 : nil } }
        }

        private func sum(_ count: (SpanExportMetrics) -> UInt64) -> UInt64 {
            exporter.lock.withLock { exporter.queues.values.reduce(0) { $0 + count($1.metrics) } }
        }

        private mutating func write(_ event: LogEvent?) {
            if let event { log.write(event, at: SystemClock.wall()) }
        }
    }
}

extension SpanExporter {
    /// Returns the exporter that the settings describe; nil if they have no endpoint. This loads
    /// libcurl and reads the files, but sends nothing.
    ///
    /// - Parameter name: The node name in the exporter's log lines.
    static func configured(_ values: ResolvedSettings, _ console: Console, name: String)
        throws(CommandError) -> SpanExporter?
    {
        guard let settings = try TraceExportSettings(values, console) else { return nil }
        do throws(CommandError) {
            return try SpanExporter(settings, log: LogWriter(values, name: name))
        } catch {
            let source = values.source(of: .traceEndpoint)
            guard case .environment? = values.origin(of: .traceEndpoint), source.hasPrefix("OTEL_")
            else { throw error }
            console.warn("\(source) is ignored: \(error.message)")
            return nil
        }
    }
}
