import GrepvineDistCore
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Spans of Redis commands")
struct RequestSpanTests {
    private static func fanOut(_ root: String, _ name: String, to nodes: [Int]) -> [String] {
        nodes.flatMap { ["\(root) > \(name)@0", "\(root) > \(name)@0 > \(name)@\($0)"] }
    }

    @Test("a QUORUM write is one trace with spans from three nodes")
    func write() throws {
        let test = TracedCluster()
        let (reply, frames) = test.cluster.call([["SET", "secret-key", "secret-value"]])
        #expect(reply == "+OK\r\n" && frames[.writeBatch] == 2)
        let spans = test.takeSpans()
        let expected = ["SET@0"] + Self.fanOut("SET@0", "replica/write", to: [1, 2])
        #expect(spans.paths == expected.sorted() && test.openCount == 0)
        #expect(spans.allSatisfy { !$0.value.isError && $0.value.startTime < $0.value.endTime })
        #expect(!"\(spans)".contains("secret"))
        let root = try #require(spans.named("SET").first)
        #expect(root.value.kind == .server && root.value.parentSpanID == nil)
        #expect(root["db.system.name"] == .string("grepvine"))
        #expect(root["db.operation.name"] == .string("SET"))
        let hosts = spans.filter { $0.value.kind == .client }.map { $0["server.address"] }
        #expect(Set(hosts) == [.string("h2"), .string("h3")])
    }

    @Test("a read that finds a stale replica has a span for the repair")
    func readRepair() {
        let test = TracedCluster()
        test.cluster.store("k", on: [0])
        #expect(test.cluster.call([["GET", "k"]]).reply == "$1\r\nv\r\n")
        let paths = test.takeSpans().paths
        #expect(paths.contains("GET@0 > replica/read@0 > replica/read@1"), "\(paths)")
        #expect(paths.contains("GET@0 > read repair@0 > replica/write@0 > replica/write@1"))
        #expect(test.openCount == 0)
    }

    @Test("a forwarded command has its round below the span of its proposer")
    func forwardedCommand() {
        let test = TracedCluster()
        test.cluster.recordConflict(on: "n")
        #expect(test.cluster.call([["INCR", "n"]]).reply == ":1\r\n")
        let paths = test.takeSpans().paths
        let proposer = "INCR@0 > proposer/execute@0 > proposer/execute@1"
        #expect(paths.contains("\(proposer) > replica/accept@1 > replica/accept@0"))
        #expect(test.openCount == 0)
    }

    @Test("a transaction and a command that waits for its key keep their traces")
    func deferredWork() {
        let test = TracedCluster()
        _ = test.cluster.call([["SET", "k", "1"], ["DEL", "k"], ["MSET", "a", "1", "b", "2"]])
        let paths = test.takeSpans().paths
        #expect(paths.contains("DEL@0 > replica/accept@0 > replica/accept@1"), "\(paths)")
        #expect(paths.contains { $0.hasPrefix("MSET@0 > replica/prepare@0 > replica/prepare@") })
        #expect(paths.contains("MSET@0 > replica/accept@0 > replica/accept@2"))
        #expect(paths.count { $0.hasPrefix("SET@0") } == 5 && test.openCount == 0)
    }

    @Test("a command that waits for the earlier ones of its pipeline keeps its trace")
    func barrier() {
        let test = TracedCluster()
        _ = test.cluster.call([["RPUSH", "q", "a"], ["BLPOP", "q", "0"]])
        test.cluster.run(for: .milliseconds(200))
        _ = test.cluster.call([])
        let paths = test.takeSpans().paths
        #expect(paths.contains("BLPOP@0 > replica/accept@0"), "\(paths)")
    }

    @Test("commands in a pipeline are sampled at the ratio, and each trace has only its own spans")
    func sampling() {
        let test = TracedCluster(ratio: 0.1)
        let (reply, frames) = test.cluster.call((0..<1000).map { ["SET", "k\($0)", "v"] })
        #expect(reply == String(repeating: "+OK\r\n", count: 1000))
        let spans = test.takeSpans()
        let count = spans.named("SET").count
        #expect((75...125).contains(count) && spans.count == 5 * count && test.openCount == 0)
        #expect(frames[.writeBatch] ?? .max <= 4 * count + 2)
    }

    @Test("requests beyond the rate limit are served without a trace, and counted")
    func rateLimit() {
        let test = TracedCluster { $0.tracing.maxTracesPerSecond = 3 }
        _ = test.cluster.call(Array(repeating: ["PING"], count: 10))
        #expect(test.takeSpans().count == 3)
        let text = PrometheusRenderer.text(test.nodes[0].node)
        #expect(text.contains("grepvine_traces_limited_total{source=\"sampled\"} 7\n"))
    }

    @Test("a command in another database counts once as a trace and towards the rate limit")
    func otherDatabase() {
        let test = TracedCluster { $0.tracing.maxTracesPerSecond = 4 }
        let writes = Array(repeating: ["SET", "k", "v"], count: 5)
        _ = test.cluster.call([["SELECT", "1"], ["PING"]] + writes)
        let roots = test.takeSpans().filter { $0.value.parentSpanID == nil }
        #expect(roots.map(\.value.name).sorted() == ["PING", "SELECT", "SET", "SET"])
        let text = PrometheusRenderer.text(test.nodes[0].node)
        #expect(text.contains("grepvine_traces_limited_total{source=\"sampled\"} 3\n"))
    }

    @Test("an error reply fails the span of its own command only")
    func errors() {
        let test = TracedCluster()
        _ = test.cluster.call([["LPUSH", "list", "a"]])
        _ = test.takeSpans()
        _ = test.cluster.call([["TTL"], ["SET", "k", "v"], ["GET", "list"], ["PING"], ["secret"]])
        let roots = test.takeSpans().filter { $0.value.parentSpanID == nil }
        #expect(roots.map(\.value.name) == ["TTL", "SET", "GET", "PING"])
        #expect(
            roots.map { $0["error.type"] }
                == [.string("command-error"), nil, .string("wrong-type"), nil])
    }

    @Test("a timeout ends all spans with an error, and is logged with the trace ID")
    func timeout() throws {
        let test = TracedCluster()
        test.cluster.isolated = [1, 2]
        _ = test.cluster.call([["SET", "k", "v"]])
        test.cluster.run(for: .seconds(6))
        #expect(test.cluster.client.proceed().hasPrefix("-"))
        let spans = test.takeSpans().filter { $0.node == 0 }
        let root = try #require(spans.named("SET").first)
        let trace = spans.filter { $0.value.traceID == root.value.traceID }
        #expect(trace.count == 3 && trace.allSatisfy(\.value.isError), "\(trace.paths)")
        test.nodes[0].advance(.milliseconds(200))
        var ids: [UInt128?] = []
        for case .log(let event) in test.nodes[0].effects where event.name == "request-failed" {
            guard case .text(let id)? = event.fields.last?.value else { continue }
            ids.append(UInt128(id, radix: 16))
        }
        #expect(ids == [root.value.traceID])
    }

    @Test("spans end when the connection to the client or to a peer closes")
    func disconnects() {
        let test = TracedCluster()
        _ = test.cluster.client.call("SET", "k", "v")
        let first = test.nodes[0]
        first.node.handle(.sessionClosed(test.cluster.client.session.id), at: first.now)
        for peer in test.nodes[1...] { first.node.handle(.linkDown(peer.node.id), at: first.now) }
        let errors = test.takeSpans().map { $0["error.type"] }
        #expect(errors == Array(repeating: .string("disconnected"), count: 3))
        #expect(test.openCount == 0)
    }

    @Test("a peer without tracing records nothing, and its replies still end the client spans")
    func peerWithoutTracing() {
        let test = TracedCluster(traced: [0, 2])
        test.cluster.recordConflict(on: "n")
        _ = test.cluster.call([["SET", "k", "v"], ["INCR", "n"]])
        let spans = test.takeSpans()
        #expect(spans.map(\.node) == [0, 0, 0, 0, 0, 2] && test.openCount == 0)
    }
}
