import Grepvine
import GrepvineDistCore
import GrepvineTransport
import Testing

@testable import GrepvineServer

@Suite("The spans of an embedded node", .timeLimit(.minutes(5)))
struct SpanSinkTests {
    private final class Sink: GrepvineSpanSink, @unchecked Sendable {
        // Sendable: `batches` is guarded by the lock.
        private let lock = Lock()
        private var batches: [GrepvineSpanBatch] = []

        var received: [GrepvineSpanBatch] { lock.withLock { batches } }

        func receive(_ batch: GrepvineSpanBatch) { lock.withLock { batches.append(batch) } }
    }

    @Test("the sink has all spans with wall-clock times when the node has stopped")
    func delivery() async throws {
        let sink = Sink()
        var configuration = GrepvineServerConfiguration()
        configuration.port = 0
        configuration.respPort = nil
        configuration.httpPort = nil
        configuration.node.name = "n"
        configuration.hooks.logger = GrepvineLogger { _ in }
        configuration.spanSink = sink
        configuration.node.tracing.sampleRatio = 1
        let before = SystemClock.wall().milliseconds
        try await withServer(configuration) { server in
            let client = try server.makeClient()
            for _ in 0..<3 { _ = try await client.strings.increment("n") }
        }
        let run = before - 1000...SystemClock.wall().milliseconds + 1000
        let spans = sink.received.flatMap { $0.makeSpans() }
        // A client reads a key before its first increment.
        #expect(spans.count == 4 && sink.received.allSatisfy { $0.node == "n" })
        #expect(spans.allSatisfy { run.contains($0.startTime / 1_000_000) })
        // The event loop reads its own clock once for a request and its reply.
        #expect(spans.allSatisfy { $0.endTime - $0.startTime > 1 })
    }
}
