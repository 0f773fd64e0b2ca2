import Glibc
import GrepvineCompression
import GrepvineDistCore
import GrepvineNodeCore
import GrepvineServer
import GrepvineTransport
import Testing

@testable import GrepvineCLI

@Suite("Span export with libcurl")
struct SpanExporterTests {
    private static func exporter(_ collector: FakeCollector, _ flags: String...) throws
        -> SpanExporter
    {
        let endpoint = ["--trace-endpoint", "http://127.0.0.1:\(collector.port)"]
        let settings = try #require(try TraceSettingsTests.settings(endpoint + flags))
        return try SpanExporter(settings, log: LogWriter(node: "test", minimum: .error))
    }

    /// Blocks the thread, because a suspended test can wait for minutes behind the simulations,
    /// while the exporter's timeouts run.
    private static func wait(until condition: () -> Bool) throws {
        let deadline = ContinuousClock.now + .seconds(60)
        while !condition() {
            try #require(ContinuousClock.now < deadline)
            usleep(10_000)
        }
    }

    @Test("a request is repeated after 503, with its headers and its gzip body")
    func retry() throws {
        let collector = try FakeCollector([
            ("503 Busy\r\nRetry-After: 1", ""),
            ("200 OK", #"{"partialSuccess":{"rejectedSpans":"24"}}"#),
        ])
        defer { collector.stop() }
        let exporter = try Self.exporter(
            collector, "--trace-headers", "X-Key=a%20b", "--trace-compression", "gzip")
        try exporter.start()
        defer { exporter.stop() }
        exporter.receive(GrepvineSpanBatch(repeating: 1024))
        try Self.wait { exporter.metrics(of: "n1").queued == 0 }
        let metrics = exporter.metrics(of: "n1")
        #expect(metrics.exported == 1000 && metrics.rejected == 24 && metrics.failedRequests == 1)
        let requests = collector.requests
        try #require(requests.count == 2 && requests[0].body == requests[1].body)
        #expect(requests[1].head.hasPrefix("POST /v1/traces HTTP/1.1\r\n"))
        for line in ["X-Key: a b", "Content-Type: application/json", "Content-Encoding: gzip"] {
            #expect(requests[1].head.contains("\r\n\(line)\r\n"))
        }
        let decoder = StreamDecoder(.gzip)
        let json = requests[1].body.withUnsafeBytes { Array(decoder.decode($0)?.output ?? $0) }
        #expect(json.starts(with: #"{"resourceSpans":"#.utf8))
    }

    @Test("the client reads Retry-After, follows no redirect, and reads only the start of a body")
    func responses() throws {
        let collector = try FakeCollector([
            ("429 Wait\r\nRetry-After: 17", ""), ("307 There\r\nLocation: /other", ""),
            ("200 OK", String(repeating: "x", count: 1 << 20)),
        ])
        defer { collector.stop() }
        let endpoint = ["--trace-endpoint", "http://127.0.0.1:\(collector.port)"]
        let client = try CollectorClient(try #require(try TraceSettingsTests.settings(endpoint)))
        func post() -> ExportResult { Array("{}".utf8).withUnsafeBytes(client.post) }
        #expect(post() == .unavailable("HTTP status 429", retryAfter: .seconds(17)))
        #expect(post() == .rejected("HTTP status 307"))
        #expect(post() == .accepted(rejected: 0, message: ""))
    }

    @Test("stopping sends the remaining spans, in one request for each node")
    func flush() throws {
        let collector = try FakeCollector([("200 OK", "{}"), ("200 OK", "{}")])
        defer { collector.stop() }
        let exporter = try Self.exporter(collector)
        for node in ["n1", "n2", "n1"] {
            exporter.receive(GrepvineSpanBatch(node: node, repeating: 2))
        }
        try exporter.start()
        exporter.stop(flushTime: .seconds(60))
        let metrics = ["n1", "n2"].map(exporter.metrics)
        #expect(metrics.map(\.exported) == [4, 2] && collector.requests.count == 2)
    }

    @Test("a collector that hangs fills the queue, and stopping cancels its request")
    func hanging() throws {
        let collector = try FakeCollector([])
        defer { collector.stop() }
        let exporter = try Self.exporter(collector, "--trace-timeout", "5m")
        try exporter.start()
        let batch = GrepvineSpanBatch(repeating: 1024)
        exporter.receive(batch)
        try Self.wait { collector.requests.count == 1 }
        for _ in 0..<20 { exporter.receive(batch) }
        #expect(exporter.metrics(of: "n1").overflowed == 5 * 1024)
        exporter.stop(flushTime: .zero)
        try Self.wait { exporter.metrics(of: "n1").undelivered == 1024 }
    }
}
