import GrepvineDistCore
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Spans of requests with a trace context")
struct ContextSpanTests {
    private static let traceID = UInt128(0xA) << 64 | 0xB

    @Test("an HTTP request continues the trace of its traceparent, and its log line has the ID")
    func http() throws {
        let test = TracedCluster(ratio: 0)
        let (_, log) = test.http("PUT /v1/keys/secret", body: "v")
        let spans = test.takeSpans()
        let root = try #require(spans.named("PUT /v1/keys/{key}").first)
        #expect(root.value.parentSpanID == 0xC && root["http.route"] == .string("/v1/keys/{key}"))
        #expect(root["http.response.status_code"] != nil && !root.value.isError)
        #expect(spans.allSatisfy { $0.value.traceID == Self.traceID })
        #expect(Set(spans.map(\.node)) == [0, 1, 2] && !"\(spans)".contains("secret"))
        #expect(
            log.last?.fields.last == .init(name: "trace_id", value: .text(TracedCluster.traceID)))
        #expect(test.openCount == 0)
    }

    static let untrusted: [(headers: [String], startsTrace: Bool)] = [
        ([], true), (["traceparent: 00-xyz"], true),
        ([TracedCluster.traceParent, TracedCluster.traceParent], true),
        ([TracedCluster.traceParent.dropLast() + "0"], false),
    ]

    @Test(
        "an invalid header starts a new trace, and one that is not sampled prevents any",
        arguments: untrusted)
    func otherHeaders(_ headers: [String], _ startsTrace: Bool) {
        let test = TracedCluster()
        #expect(test.http("GET /v1/keys/missing", headers).response.status == 404)
        let spans = test.takeSpans()
        #expect(spans.count { $0.value.parentSpanID == nil } == (startsTrace ? 1 : 0))
        #expect(spans.allSatisfy { $0.value.traceID != Self.traceID && !$0.value.isError })
    }

    @Test("a grep has a span on the one owner that searches")
    func grep() {
        let test = TracedCluster(ratio: 0)
        test.cluster.install(test.cluster.topology(ownedBy: [1, 2, 0]))
        test.cluster.store("k", on: [0, 1, 2])
        #expect(test.http("GET /v1/grep?pattern=secret&consistency=quorum").response.status == 200)
        let spans = test.takeSpans()
        let searches = spans.filter { $0["grepvine.scanned_bytes"] != nil }
        #expect(searches.map(\.node) == [1], "\(spans.paths)")
        #expect(spans.paths.contains("GET /v1/grep@0 > replica/search@0 > replica/search@1"))
        #expect(spans.paths.allSatisfy { $0.hasPrefix("GET /v1/grep@0") })
        #expect(!"\(spans)".contains("secret") && !spans.contains(where: \.value.isError))
        #expect(test.openCount == 0)
    }

    @Test(
        "an ingest has spans from all replicas, but not one for each document", .long,
        arguments: [("quorum", 30), ("all", 2 * OpenSpan.maxDescendants + 1)])
    func ingest(_ level: String, _ maxSpans: Int) {
        let test = TracedCluster(ratio: 0)
        let body = String(repeating: "{\"a\":1}\n", count: 600)
        let headers = [TracedCluster.traceParent, "content-type: application/x-ndjson"]
        let (response, _) = test.http(
            "POST /v1/ingest?prefix=d:&consistency=\(level)", headers, body: body)
        #expect(response.status == 200)
        let spans = test.takeSpans()
        let call = "POST /v1/ingest@0 > ingest batch@0 > replica/write@0"
        #expect(Set(spans.paths).isSuperset(of: [1, 2].map { "\(call) > replica/write@\($0)" }))
        #expect(spans.count <= maxSpans && test.openCount == 0)
    }

    @Test("a Swift client's requests and direct frames continue its trace")
    func swiftClient() throws {
        let test = TestNode { $0.tracing.sampleRatio = 0 }
        test.node.context.startTracing(seed: 1)
        let client = TestRPCClient(test)
        try client.logIn()
        _ = try client.call(.get("k", nil))
        client.trace = TracedCluster.context
        _ = try client.call(.set("k", value: [1], .bytes, .never, nil))
        _ = try client.call(.get("k", nil))
        _ = try client.call(.atomic("k", AtomicCommand("secret")))
        _ = client.send(.read, ReadMessage.encoded(wantsValue: true, key: [107]))
        let spans = test.node.context.spans.takeFinished().map { $0.finished(wallOffset: 0) }
        #expect(spans.map(\.name) == ["SET", "GET", "ATOMIC", "replica/read"])
        #expect(spans.map(\.isError) == [false, false, true, false])
        #expect(spans.allSatisfy { $0.traceID == Self.traceID && $0.parentSpanID == 0xC })
    }
}
