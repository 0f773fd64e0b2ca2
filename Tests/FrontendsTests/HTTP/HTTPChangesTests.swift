import GrepvineDistCore
import GrepvineDocuments
import GrepvineJSON
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

/// A client that reads a stream of JSON records from a test node.
private final class StreamReader {
    let http: TestHTTPClient
    private var text: String

    init(_ test: TestNode, _ target: String, token: String? = nil, body: String? = nil) {
        http = TestHTTPClient(test)
        var head = "\(body == nil ? "GET" : "POST") \(target) HTTP/1.1\r\nHost: a\r\n"
        if let token { head += "Authorization: Bearer \(token)\r\n" }
        if let body { head += "Content-Length: \(body.utf8.count)\r\n" }
        text = http.send(head + "\r\n" + (body ?? ""))
        wait()
    }

    /// Lets time pass, and reads what the node writes.
    func wait(_ time: Duration = .milliseconds(200)) {
        for _ in 0..<time.wholeMilliseconds / 50 {
            text += http.send("")
            http.test.advance(.milliseconds(50))
        }
        text += http.send("")
    }

    /// Stores a value. The effects stay in the node until the next `wait`.
    func set(_ key: String, _ value: String) {
        let request = Request.set(GrepvineKey(key), value: Array(value.utf8), .text, .never, nil)
        let id = RequestID(session: 99, number: http.test.node.context.nextID())
        http.test.node.handle(.request(request, id, deadline: nil), at: http.test.now)
    }

    var hasEnded: Bool { text.hasSuffix("\r\n0\r\n\r\n") }
    var response: TestHTTPResponse { TestHTTPResponse(hasEnded ? text : text + "0\r\n\r\n") }

    /// The members of each record that are strings or booleans.
    var records: [[String: String]] {
        response.lines.map { line in
            guard case .object(let members)? = try? JSONValue(decoding: line.utf8) else {
                return ["type": "invalid"]
            }
            var record: [String: String] = [:]
            for member in members {
                if case .text(let text) = member.value { record[member.name] = text }
                if case .bool(let flag) = member.value { record[member.name] = "\(flag)" }
            }
            return record
        }
    }

    /// The type of each record but the checkpoints, with its key or error code.
    var events: [String] {
        records.filter { $0["type"] != "checkpoint" }.map { record in
            [record["type"], record["key"], record["code"]].compactMap(\.self).joined(
                separator: " ")
        }
    }

    var cursor: String? { records.last { $0["type"] == "checkpoint" }?["cursor"] }
}

@Suite("The change feed and statistics over HTTP")
struct HTTPChangesTests {
    private static let team = Role.read.rules(prefixes: ["team/"])

    @Test("a stream has the changes of its prefix, and outlasts every timeout", .long)
    func stream() {
        let reader = StreamReader(TestNode(), "/v1/changes?prefix=a/&values")
        #expect(reader.response.status == 200 && reader.cursor != nil)
        reader.wait(.seconds(70))
        #expect((60...150).contains(reader.records.count), "an idle stream has checkpoints")
        reader.set("a/1", "one")
        reader.set("b/1", "two")
        reader.wait()
        #expect(reader.events == ["change a/1"] && !reader.hasEnded && !reader.http.awaitsClient)
        #expect(reader.records.contains { $0["value"] == "one" })
        reader.http.close()
        let samples = reader.http.test.samples.keys.filter { $0.contains("getChanges") }
        #expect(!samples.isEmpty && !samples.contains { $0.contains("seconds") })
    }

    @Test("pages with a limit have every change once, and leave the connection open")
    func pages() throws {
        let test = TestNode()
        var reader = StreamReader(test, "/v1/changes?follow=false")
        #expect(reader.hasEnded && !reader.http.isClosing)
        reader.wait(.seconds(1))
        for number in 0..<7 { reader.set("k\(number)", "v") }
        var events: [String] = []
        for _ in 0..<10 {
            let cursor = try #require(reader.cursor)
            reader = StreamReader(test, "/v1/changes?follow=0&limit=3&cursor=\(cursor)")
            #expect(reader.hasEnded && reader.events.count <= 3)
            events += reader.events
            if reader.records.last?["caught_up"] == "true" { break }
        }
        #expect(events.sorted() == (0..<7).map { "change k\($0)" })
    }

    @Test(
        "a followed grep has the existing matches and then the new ones", arguments: [false, true])
    func follow(isPost: Bool) throws {
        let test = TestNode()
        _ = TestRedisClient(test).call("SET", "old", "a needle")
        let reader =
            isPost
            ? StreamReader(test, "/v1/grep", body: #"{"pattern":"needle","follow":true}"#)
            : StreamReader(test, "/v1/grep?pattern=needle&follow")
        reader.set("new", "needle")
        reader.set("other", "hay")
        reader.wait(.seconds(1))
        #expect(reader.events == ["match old", "end_of_existing", "match new"])
        reader.http.close()
        reader.set("later", "needle")
        let cursor = try #require(reader.cursor)
        let resumed = StreamReader(test, "/v1/grep?pattern=needle&follow&files&cursor=\(cursor)")
        #expect(resumed.events == ["document later"])
        resumed.http.close()
        #expect(StreamReader(test, "/v1/grep?pattern=needle&follow&existing=false").events == [])
    }

    @Test(
        "invalid options get an error response",
        arguments: [
            ("/v1/changes?cursor=nonsense", "cursor"), ("/v1/changes?limit=0", "limit must be"),
            ("/v1/changes?values=yes", "values must be true or false"),
            ("/v1/changes?existing&cursor=c", "mutually exclusive"),
            ("/v1/changes?existing&limit=1", "mutually exclusive"),
            ("/v1/grep?pattern=a&follow&limit=1", "follow and limit"),
            ("/v1/grep?pattern=a&follow&follow", "more than once"),
            ("/v1/grep?pattern=a&existing=false", "requires follow"),
            ("/v1/grep?pattern=(&follow", "bad-pattern"),
            ("/v1/stats?limit=1", "unknown parameter"),
        ])
    func invalid(target: String, detail: String) {
        let response = TestHTTPClient(TestNode()).get(target)
        #expect(response.status == 400 && response.body?.contains(detail) == true)
    }

    @Test("the Redis command and jobs cannot follow")
    func noFollow() {
        let test = TestNode()
        #expect(TestRedisClient(test).call("GREP", "a", "FOLLOW").contains("unknown option"))
        let job = #"{"pattern":"a","action":"delete","follow":true}"#
        #expect(TestHTTPClient(test).post("/v1/jobs", job).status == 400)
    }

    @Test(
        "a reader that is behind for minutes holds a bounded buffer, and gets every change", .long)
    func backpressure() {
        let reader = StreamReader(TestNode(), "/v1/changes?values")
        for number in 0..<30 { reader.set("k\(number)", String(repeating: "v", count: 100_000)) }
        for _ in 0..<20 {
            reader.http.proceed()
            reader.http.test.advance(.milliseconds(50))
        }
        #expect((1 << 20..<5 << 18).contains(reader.http.bufferedBytes))
        for _ in 0..<130 {
            reader.http.test.advance(.seconds(1))
            reader.http.proceed()
        }
        reader.wait(.seconds(2))
        #expect(!reader.hasEnded)
        #expect(reader.response.lines.count { $0.hasPrefix(#"{"type":"change""#) } == 30)
    }

    @Test(
        "a token sees only its own keys, and its rate limit does not end a stream",
        arguments: ["/v1/changes?existing", "/v1/grep?pattern=needle&follow"])
    func scope(target: String) throws {
        let node = try SecureTestNode()
        let reader = StreamReader(
            node.test, target, token: try node.token(Self.team + ["maxrps=1"]))
        for key in ["other/b", "team/b", "other/c", "team/c"] {
            reader.set(key, "needle")
            reader.wait(.milliseconds(100))
        }
        #expect(reader.records.compactMap { $0["key"] } == ["team/a", "team/b", "team/c"])
        #expect(!reader.hasEnded)
        reader.http.close()
        let blind = try node.token(["+get", "~*"])
        #expect(StreamReader(node.test, target, token: blind).response.status == 403)
    }

    @Test("a stream ends with an error when its token expires")
    func expiry() throws {
        let node = try SecureTestNode()
        let token = try node.token(Self.team, lifetime: .seconds(2))
        let reader = StreamReader(node.test, "/v1/changes", token: token)
        #expect(reader.http.revalidate())
        reader.wait(.seconds(2))
        #expect(!reader.http.revalidate())
        reader.set("team/b", "secret")
        reader.wait()
        #expect(reader.events == ["error unauthenticated"] && reader.hasEnded)
    }

    @Test("a stream ends when its user may read fewer keys, over HTTP and RPC")
    func narrowed() throws {
        let node = try SecureTestNode()
        try node.change(.setUser(name: "ann", rules: ["on"] + Role.read.rules(), mustBeNew: true))
        let rpc = TestRPCClient(node.test, certificate: .user("ann"))
        try rpc.logIn()
        #expect(try rpc.failure(of: .changes(ChangeQuery())) == nil)
        let http = TestHTTPClient(
            node.test, origin: ConnectionOrigin(address: "a", certificate: .user("ann")))
        #expect(http.get("/v1/changes").status == 200)
        try node.change(.setUser(name: "ann", rules: ["resetkeys", "~team/*"], mustBeNew: false))
        #expect(!rpc.revalidate() && !http.revalidate())
        #expect(http.takeAll().contains(#"{"type":"error","code":"permission-denied""#))
    }

    @Test("an RPC stream has only the user's keys, and its polls are not rate-limited")
    func rpcScope() throws {
        let client = try SecureTestNode().client(Self.team + ["maxrps=1"])
        var query = ChangeQuery()
        query.start = .existing
        var request = Request.changes(query)
        var keys = [GrepvineKey]()
        for _ in 0..<4 {
            guard case .changes(let batch) = try client.call(request) else {
                throw GrepvineError.notApplied(.badRequest, "no batch")
            }
            for case .change(let change) in batch.events { keys.append(change.key) }
            request = .changesNext(stream: batch.stream)
        }
        #expect(keys == ["team/a"])
    }

    @Test("a node that shuts down ends its streams with an error, and starts none")
    func shutdown() {
        let reader = StreamReader(TestNode(), "/v1/changes")
        reader.http.drain()
        reader.wait()
        #expect(reader.events == ["error unavailable"] && reader.hasEnded && reader.http.isClosing)
        let late = TestHTTPClient(TestNode())
        late.drain()
        #expect(late.get("/v1/grep?pattern=a&follow").status == 503 && late.isClosing)
    }

    @Test("statistics cover only the keys that the caller may search, over HTTP and RPC")
    func statistics() throws {
        let node = try SecureTestNode()
        let http = TestHTTPClient(node.test)
        let header = "Authorization: Bearer \(try node.token(Self.team))"
        http.feed("GET /v1/stats HTTP/1.1\r\nHost: a\r\n\(header)\r\n\r\n".utf8)
        node.test.advance(.milliseconds(10))
        let totals = #""keys":1,"expiring_keys":0,"bytes":17"#
        #expect(
            TestHTTPResponse(http.send("")).lines == [
                #"{"complete":true,"missing_partitions":0,"reasons":[],\#(totals),"#
                    + #""types":{"text":{\#(totals)}}}"#
            ])
        let request = Request.statistics(StatisticsQuery(prefix: Array("other/".utf8)))
        #expect(try node.client(Self.team).call(request) == .statistics(PrefixStatistics()))
        #expect(try node.admin.call(request) != .statistics(PrefixStatistics()))
    }
}
