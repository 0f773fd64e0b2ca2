import GrepvineDistCore
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineHTTP
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("MCP tools under concurrency and failures")
struct MCPFailureTests {
    private static let version = GrepvineVersion(clock: HybridTimestamp(rawValue: 1), origin: 2)
    private static let edit = #""key":"k","old_text":"a","new_text":"b""#
    private static let document = Response.entry(
        StoredEntry(
            value: [97], contentType: .text, version: version, expiry: nil, mayBeStale: false))

    /// Answers the requests of a call with `responses`, which must be exactly enough.
    private static func run(_ tool: String, _ arguments: String, _ responses: [Response]) throws
        -> (result: TestMCPResult, requests: [Request])
    {
        let message = Array(TestMCPResult.message(tool, arguments).utf8)
        guard case .call(var call) = MCPServer(allowsWrites: true).receive(message) else {
            throw GrepvineError.notApplied(.badRequest, "no call")
        }
        let now = TestNode().now.instant
        var step = call.start(at: now)
        var requests = [Request]()
        for response in responses {
            guard case .send(let request) = step else {
                throw GrepvineError.notApplied(.badRequest, "too early")
            }
            requests.append(request)
            step = call.receive(response, at: now)
        }
        guard case .reply(let reply) = step else {
            throw GrepvineError.notApplied(.badRequest, "no reply")
        }
        return (try TestMCPResult(reply), requests)
    }

    private static func batch(_ events: [ChangeEvent], _ cursor: String, isCaughtUp: Bool = false)
        -> Response
    {
        .changes(
            ChangeBatch(
                stream: 1, events: events, cursor: cursor, isCaughtUp: isCaughtUp,
                missingPartitions: 0))
    }

    @Test("concurrent edits through three nodes all take effect (C1)")
    func concurrentEdits() {
        let http = TestHTTPCluster()
        for test in http.cluster.nodes {
            test.node.context.reconfigure { $0.allowsMCPWrites = true }
        }
        http.call("PUT /v1/keys/k?consistency=all", body: "0 1 2")
        for index in 0..<3 {
            let arguments = #""key":"k","old_text":"\#(index)","new_text":"x""#
            let message = TestMCPResult.message("edit", arguments)
            http.start("POST /mcp", TestMCPResult.json, body: message, at: index)
        }
        for index in 0..<3 { #expect(http.response(at: index).body?.contains("Replaced") == true) }
        #expect(http.call("GET /v1/keys/k").body == "x x x")
    }

    @Test("an edit with an unknown outcome says so, and is not repeated")
    func unknownOutcome() throws {
        let lost = Response.failure(GrepvineError(.disconnected, "closed", isDefinite: false))
        let rule = Response.prefixRule(PrefixRule())
        let during = try Self.run("edit", Self.edit, [rule, Self.document, lost]).result
        #expect(during.error == "disconnected" && during.text.contains("may have been applied"))
        let before = try Self.run("edit", Self.edit, [rule, lost]).result
        #expect(before.text.hasSuffix("nothing was written"))
    }

    @Test("an edit whose result exceeds the limit on values fails as a write does")
    func tooLarge() throws {
        let http = TestHTTPClient(TestNode { $0.allowsMCPWrites = true })
        try http.tool("write", #""key":"k","content":"\#(String(repeating: "a", count: 3000))""#)
        let edit = #""key":"k","old_text":"a","replace_all":true,"new_text":"#
        let result = try http.tool("edit", edit + #""\#(String(repeating: "b", count: 2800))""#)
        #expect(result.text.hasPrefix("too-large: the value would have 8400000 bytes"))
    }

    @Test("an edit that conflicts in every attempt fails")
    func contention() throws {
        let attempts = (0..<MCPWrite.maxAttempts).flatMap { _ in
            [Self.document, .atomic(.null, .zero)]
        }
        let result = try Self.run("edit", Self.edit, [.prefixRule(PrefixRule())] + attempts).result
        #expect(result.error == "conflict")
    }

    @Test("a grep runs at QUORUM, starts again if its node is lost, and reports missing partitions")
    func failover() throws {
        let hits = HitList([GrepHit(key: "k", version: Self.version, matchingLines: 1)])
        var summary = GrepSummary()
        summary.missing = Array(Partition.all.prefix(3))
        summary.reasons = [.unreachable]
        let (result, requests) = try Self.run(
            "grep", #""pattern":"a","output":"keys""#,
            [
                .hits(GrepBatch(stream: 1, hits: hits)),
                .failure(GrepvineError.notApplied(.disconnected, "closed")),
                .hits(GrepBatch(stream: 2, hits: hits, summary: summary)),
            ])
        guard case .grep(let query) = requests[2] else {
            throw GrepvineError.notApplied(.badRequest, "no grep")
        }
        #expect(query.consistency == .quorum && result.keys("documents") == ["k"])
        #expect(!result.isComplete && result.text.hasPrefix("complete: false, missing: 3,"))
    }

    @Test("a batch of changes that does not fit is left to the next call, and a gap is reported")
    func changes() throws {
        let change = ChangeEvent.change(GrepvineChange(key: "k", version: Self.version, kind: .set))
        let closed = Self.batch([], "closed")
        let (full, requests) = try Self.run(
            "changes", #""cursor":"0","limit":2"#,
            [
                Self.batch([change], "1"), Self.batch([change, change], "2", isCaughtUp: true),
                closed,
            ])
        #expect(full.keys("changes") == ["k"] && full["cursor"] == "1" && !full.isComplete)
        #expect(requests.last == .changesCancel(stream: 1))
        let gap = ChangeEvent.gap(FeedGap(reason: .trimmed, partitions: 9))
        let late = try Self.run(
            "changes", #""cursor":"0""#, [Self.batch([gap], "1", isCaughtUp: true), closed]
        ).result
        #expect(late.text.hasPrefix("complete: false, missing: 9, cursor: 1\n"))
        let idle = Self.batch([], "1", isCaughtUp: true)
        let waited = try Self.run(
            "changes", #""wait":5"#,
            [idle, idle, Self.batch([change], "2", isCaughtUp: true), closed]
        ).result
        #expect(waited.isComplete && waited.keys("changes") == ["k"])
    }
}
