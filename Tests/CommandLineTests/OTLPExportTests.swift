import GrepvineDistCore
import GrepvineDocuments
import GrepvineJSON
import GrepvineNodeCore
import GrepvineTransport
import Testing

@testable import GrepvineCLI

extension GrepvineSpanBatch {
    /// Creates a batch of `count` equal spans.
    init(node: String = "n1", repeating count: Int) {
        let span = GrepvineFinishedSpan(
            traceID: 1, spanID: 2, name: "GET", kind: .server, startTime: 3, endTime: 4)
        self.init(cluster: "c", node: node, spans: Array(repeating: span, count: count))
    }
}

@Suite("OTLP encoding, queue and retries")
struct OTLPExportTests {
    private static let down = ExportResult.unavailable("down", retryAfter: .zero)

    @Test("a request has hexadecimal IDs, integers as strings, and no unset fields")
    func encoding() throws {
        var span = GrepvineFinishedSpan(
            traceID: 0x0af7_6519_16cd_43dd_8448_eb21_1c80_319c, spanID: 0xb7, parentSpanID: .max,
            name: "a\"é\n", kind: .client, startTime: 1_798_320_000_000_000_001, endTime: .max,
            attributes: ["n": .integer(-7)], isError: true)
        let first = GrepvineSpanBatch(cluster: "c", node: "n1", spans: [span])
        span.parentSpanID = nil
        span.name = "b"
        span.attributes = [:]
        span.isError = false
        var bytes: [UInt8] = []
        OTLPEncoder(resource: ["service.name": "s"]).encode(
            [first, GrepvineSpanBatch(cluster: "c", node: "n1", spans: [span])], to: &bytes)
        _ = try JSONValue(decoding: bytes)
        let text = String(decoding: bytes, as: UTF8.self)
        let ids = #"{"traceId":"0af7651916cd43dd8448eb211c80319c","spanId":"00000000000000b7","#
        let times =
            #""kind":3,"startTimeUnixNano":"1798320000000000001","#
            + #""endTimeUnixNano":"9223372036854775807""#
        let spans = [
            ids, #""parentSpanId":"ffffffffffffffff","name":"a\"é\n","#, times,
            #","attributes":[{"key":"n","value":{"intValue":"-7"}}],"status":{"code":2}},"#,
            ids, #""name":"b","#, times, "}",
        ].joined()
        #expect(text.hasPrefix(#"{"resourceSpans":[{"resource":{"attributes":[{"key":"#))
        #expect(
            text.hasSuffix(
                #"]},"scopeSpans":[{"scope":{"name":"grepvine"},"spans":[\#(spans)]}]}]}"#))
        let resource = [
            "service.name": "s", "service.instance.id": "n1", "grepvine.cluster.name": "c",
        ]
        for (name, value) in resource {
            #expect(text.contains(#"{"key":"\#(name)","value":{"stringValue":"\#(value)"}}"#))
        }
    }

    @Test(
        "a response is classified by its status and its partial success",
        arguments: [
            (200, "", .accepted(rejected: 0, message: "")),
            (200, #"{"partialSuccess":{}}"#, .accepted(rejected: 0, message: "")),
            (202, #"{"partialSuccess":{"rejectedSpans":-1}}"#, .accepted(rejected: 0, message: "")),
            (200, #"{"partialSuccess":{"rejectedSpans":2}}"#, .accepted(rejected: 2, message: "")),
            (
                200, #"{"partialSuccess":{"rejectedSpans":"3","errorMessage":"old"}}"#,
                .accepted(rejected: 3, message: "old")
            ),
            (
                200, "\n<html>",
                .rejected("the endpoint answered with a web page; check its port and path")
            ),
            (307, "", .rejected("HTTP status 307")), (500, "", .rejected("HTTP status 500")),
            (401, #"{"message":"bad key s3cret"}"#, .rejected("HTTP status 401: bad key …")),
            (429, "wait\n", .unavailable("HTTP status 429: wait", retryAfter: .seconds(7))),
            (502, "", .unavailable("HTTP status 502", retryAfter: .seconds(7))),
            (503, "", .unavailable("HTTP status 503", retryAfter: .seconds(7))),
            (504, "", .unavailable("HTTP status 504", retryAfter: .seconds(7))),
        ] as [(Int, String, ExportResult)])
    func response(_ status: Int, _ body: String, _ expected: ExportResult) {
        let result = ExportResult(
            status: status, retryAfter: .seconds(7), body: Array(body.utf8), secrets: ["s3cret"])
        #expect(result == expected)
    }

    @Test("libcurl's errors are reported, but without the password of an invalid proxy URL")
    func curlError() {
        #expect(ExportResult(curlError: "down") == Self.down)
        let result = ExportResult(curlError: "Unsupported proxy scheme for 'htp://u:s3cret@proxy'")
        #expect(result.problem?.contains("s3cret") == false)
    }

    @Test("the queue is bounded, counts the spans being sent, and accounts for every span")
    func queue() {
        var queue = SpanQueue()
        let wakeups = (0..<40).filter { _ in queue.append(GrepvineSpanBatch(repeating: 512)) }
        #expect(wakeups == [1])
        #expect(queue.metrics.queued == 16_384 && queue.metrics.overflowed == 8 * 512)
        #expect(queue.takeRequest().map(\.count) == [512, 512])
        queue.record(Self.down, spans: 1024, willRetry: true)
        _ = queue.append(GrepvineSpanBatch(repeating: 1))
        #expect(queue.metrics.overflowed == 8 * 512 + 1)
        queue.record(Self.down, spans: 1024, willRetry: false)
        var results: [ExportResult] = [
            .rejected("no"), .accepted(rejected: 24, message: ""),
            .accepted(rejected: .max, message: ""),
        ]
        while !queue.isEmpty {
            _ = queue.takeRequest()
            let result = results.popLast() ?? .accepted(rejected: 0, message: "")
            queue.record(result, spans: 1024, willRetry: false)
        }
        let metrics = queue.metrics
        #expect(metrics.queued == 0 && metrics.undelivered == 1024 && metrics.failedRequests == 3)
        #expect(metrics.rejected == 2072 && metrics.exported == 13_288)
    }

    @Test("pauses double up to 16 s, end after a minute, and start again after a response")
    func backoff() {
        var backoff = ExportBackoff(seed: 1)
        for seconds in [1, 2, 4, 8, 16, 16] {
            let next = backoff.next(after: Self.down, elapsed: .zero)
            #expect(next.retries && next.pause * 2 >= .seconds(seconds))
            #expect(next.pause <= .seconds(seconds))
        }
        #expect(!backoff.next(after: Self.down, elapsed: .seconds(53)).retries)
        #expect(backoff.next(after: .rejected("no"), elapsed: .zero) == (.zero, false))
        #expect(backoff.next(after: Self.down, elapsed: .zero).pause <= .seconds(1))
    }

    @Test(
        "Retry-After sets the pause, up to five minutes",
        arguments: [(30, 30, true), (90, 90, false), (.max, 300, false)] as [(Int, Int, Bool)])
    func retryAfter(_ asked: Int, _ pause: Int, _ retries: Bool) {
        var backoff = ExportBackoff(seed: 1)
        let next = backoff.next(
            after: .unavailable("", retryAfter: .seconds(asked)), elapsed: .zero)
        #expect(next == (.seconds(pause), retries))
    }

    @Test("a failure and an overflow are logged once a minute, and a recovery once")
    func log() {
        var log = ExportLog()
        let success = ExportResult.accepted(rejected: 0, message: "")
        let steps = [
            (0, success), (1, Self.down), (2, success), (3, Self.down), (4, success),
            (61, Self.down),
        ]
        let events = steps.compactMap { log.event(for: $1, at: .start + .seconds($0)) }
        #expect(
            events.map(\.name)
                == ["trace-export-failed", "trace-export-resumed", "trace-export-failed"])
        #expect(events.last?.fields.last?.value == 1)
        let overflows = [(0, 0), (1, 5), (2, 9), (61, 9), (200, 9)].compactMap {
            log.event(overflowed: UInt64($1), at: .start + .seconds($0))?.fields[0].value
        }
        #expect(overflows == [5, 4])
    }
}
