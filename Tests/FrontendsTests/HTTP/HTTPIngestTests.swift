import GrepvineDistCore
import GrepvineDocuments
import GrepvineSimulation
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineServices
@testable import NodeTestSupport

@Suite("Ingest over HTTP", .long)
struct HTTPIngestTests {
    @Test("valid documents of a mixed body are stored, and the others are reported by line")
    func mixedBody() {
        let fixture = IngestFixture(TestNode { $0.limits.maxValueSize = 40 })
        let body = "{\"id\":1}\r\n\r\nnot json\n{}\n" + IngestFixture.lines(5..<6, padding: 40)
        let response = fixture.post(
            "prefix=p/&key=id&ttl=1m", body + #"{"id":"b"}"#,
            ["Content-Type: application/x-www-form-urlencoded"])
        #expect(
            response.has(
                200, #""stored":2,"rejected":3"#, #""line":3,"code":"invalid-json""#,
                #""line":4,"code":"missing-key""#, #""line":5,"code":"too-large""#))
        #expect(fixture.stored("p/1")?.text == #"{"id":1}"# && fixture.stored("p/b")?.type == .json)
        #expect(
            fixture.stored("p/b").flatMap(\.end).map { $0 >= TestNode.start + .seconds(60) } == true
        )
        #expect(fixture.nodes[0].metrics.ingest.rejectedDocuments == 3)
    }

    @Test(
        "a request that can never succeed gets 422",
        arguments: [
            ("key=id", "{}\n[]"), ("key=", "{}"), ("ttl=5", "{}"), ("ttl=0s", "{}"),
            ("format=xml", "{}"), ("numeric=n", "{}"), ("format=csv&separator=x", "a\n1"),
            ("format=lines", "PK\u{3}\u{4}\nb\n"), ("format=csv", "a,b\n1,2\n3,\"4\n"),
            ("format=lines&key=id", "{}"),
            ("consistency=two", "{}"), ("colour=red", "{}"), ("prefix=%FFgrepvine", "{}"),
        ])
    func hopeless(_ query: String, _ body: String) {
        let fixture = IngestFixture(TestNode())
        #expect(fixture.post(query, body).status == 422)
        #expect(fixture.keyCount() == 0)
    }

    @Test("text gets one hint as JSON, and is stored once as lines")
    func text() {
        let fixture = IngestFixture(owners: 3)
        let body = "a,b\n\n1,2"
        let once = ["Idempotency-Key: k"]
        let refused = fixture.post("", body)
        #expect(refused.has(422, "format=lines") && !refused.has(422, #""line":3"#))
        for _ in 0..<2 {
            #expect(fixture.post("format=lines", body, once).has(200, #""stored":3,"#))
        }
        #expect(fixture.post("", body, once).status == 409)
    }

    @Test("a table is selected by the format or the content type, and repeated keys are counted")
    func table() {
        let fixture = IngestFixture(owners: 3)
        let body = "id;n\r\na;1\r\nb;x\r\na;2,5\r\n"
        let response = fixture.post("key=id&numeric=n", body, ["Content-Type: text/csv"])
        #expect(response.has(200, #""stored":2,"#, #""repeated_keys":1,"#))
        #expect(response.has(200, #""line":3,"code":"invalid-number""#))
        #expect(fixture.stored("a")?.text == #"{"id":"a","n":2.5}"#)
        let once = ["Idempotency-Key: k"]
        #expect(fixture.post("format=csv", body, once).has(200, #""stored":3,"#))
        #expect(fixture.post("format=csv&numeric=n", body, once).status == 409)
        let refused = fixture.post("format=csv", "a;b,c\n1;2,3", ["Idempotency-Key: other"])
        #expect(refused.has(422, "pass the parameter separator", #""stored":0,"#))
    }

    @Test("a table whose objects are far larger than its rows is stored whole, in bounded memory")
    func wideTable() {
        let fixture = IngestFixture(owners: 3)
        let body = String(repeating: "n", count: 20_000) + String(repeating: "\n1", count: 150)
        fixture.clients[0].feed(IngestFixture.request("format=csv", body))
        #expect(fixture.nodes[0].metrics.http.bufferedBytes < 5 << 19)
        #expect(fixture.response(of: 0).has(200, #""stored":150,"#))
    }

    @Test("indented objects are whole documents, whatever the content type")
    func indentedObjects() {
        let fixture = IngestFixture(TestNode())
        let order = "{\n  \"id\": 7,\n  \"items\": [\n    {\"id\": 2}\n  ]\n}"
        let response = fixture.post("key=id", order + "\n", ["Content-Type: application/x-ndjson"])
        #expect(response.has(200, #""stored":1,"rejected":0"#))
        #expect(fixture.stored("7")?.text == order && fixture.stored("2") == nil)
    }

    @Test("the reply stays below 4 KiB however many lines are rejected")
    func shortReply() {
        let name = String(repeating: "n", count: 1000)
        let body = "{\"\(name)\":1}\n" + String(repeating: "{}\n", count: 500)
        let response = IngestFixture(TestNode()).post("key=\(name)", body)
        #expect(response.has(200, #""rejected":500"#))
        #expect(response.head.utf8.count + (response.body?.utf8.count ?? 0) < 4096)
    }

    @Test(
        "the last document of a key wins, within a batch and across batches",
        arguments: [(3, "one"), (3, "quorum"), (3, "all"), (2, "quorum"), (1, "quorum")])
    func order(_ owners: Int, _ level: String) {
        let fixture = IngestFixture(owners: owners)
        let count = DocumentSplitter.batchCount + 200
        let body = (0..<count).map { #"{"id":\#($0 % 4),"n":\#($0)}"# }.joined(separator: ",")
        let response = fixture.post("key=id&consistency=\(level)", "[\(body)]")
        #expect(response.has(200, #""stored":\#(count),"#))
        fixture.step()
        for id in 0..<4 {
            let expected = #"{"id":\#(id),"n":\#(count - 4 + id)}"#
            #expect(fixture.stored("\(id)", at: 1)?.text == expected)
        }
    }

    @Test("documents reach each owner in one frame, and large ones are stored too")
    func batching() throws {
        let fixture = IngestFixture(owners: 3)
        fixture.clients[0].feed(IngestFixture.request("key=id", IngestFixture.lines(0..<100)))
        let frames = try #require(fixture.cluster).exchange()
        #expect(frames[.writeBatch] == 2)
        #expect(fixture.response(of: 0).has(200, #""stored":100"#))
        #expect(fixture.post("key=id", IngestFixture.lines(0..<2, padding: 300_000)).status == 200)
        #expect(fixture.stored("1", at: 2).map { $0.text.utf8.count > 300_000 } == true)
    }

    @Test("a silent owner does not fail QUORUM; a level that is out of reach gives 503")
    func silentOwners() {
        let fixture = IngestFixture(owners: 3)
        fixture.cluster?.isolated = [2]
        #expect(fixture.post("key=id", IngestFixture.lines(0..<20)).has(200, #""stored":20"#))
        let response = fixture.post("key=id&consistency=all", IngestFixture.lines(0..<20))
        #expect(response.status == 503 && response.head.contains("retry-after"))
        fixture.cluster?.isolated = [1, 2]
        #expect(fixture.post("key=id", "bad line\n" + IngestFixture.lines(20..<30)).status == 503)
    }

    @Test("a node whose owners do not answer stops reading the body")
    func backpressure() {
        let fixture = IngestFixture(owners: 3)
        fixture.cluster?.isolated = [1, 2]
        let body = IngestFixture.lines(0..<400, padding: 10_000)
        fixture.clients[0].feed(IngestFixture.request("key=id", body))
        let held = fixture.nodes[0].node.ingest.bytes
        #expect((1 << 20..<2 << 20).contains(held) && !fixture.clients[0].awaitsClient)
    }

    @Test("as many writes are in flight at ALL as at QUORUM")
    func windowAtAll() {
        let fixture = IngestFixture(owners: 3)
        let body = IngestFixture.lines(0..<600)
        fixture.clients[0].feed(IngestFixture.request("key=id&consistency=all", body))
        fixture.nodes[0].advance(.milliseconds(5))
        let pending = fixture.nodes[0].node.ingest.pendingWrites
        #expect(pending == 600)
        #expect(fixture.response(of: 0).has(200, #""stored":600"#))
    }

    @Test("a disconnected owner does not reduce the writes in flight")
    func windowWithoutOwner() {
        let fixture = IngestFixture(owners: 3)
        let test = fixture.nodes[0]
        fixture.cluster?.isolated = [2]
        test.node.handle(.linkDown(fixture.nodes[2].node.id), at: test.now)
        fixture.clients[0].feed(IngestFixture.request("key=id", IngestFixture.lines(0..<600)))
        test.advance(.milliseconds(5))
        let batched = test.node.writes.count
        #expect(batched == 600)
        #expect(fixture.response(of: 0).has(200, #""stored":600"#))
        #expect(test.node.pendingWork.hints == 600)
    }

    @Test("the documents of a stream are stored before it ends")
    func slowStream() {
        let fixture = IngestFixture(TestNode())
        let request = IngestFixture.request("key=id", "{\"id\":1}\n{\"id\":2}")
        fixture.clients[0].feed(request.dropLast(3))
        #expect(fixture.stored("1") != nil && fixture.clients[0].bufferedBytes == 0)
        fixture.clients[0].feed(request.suffix(3))
        #expect(fixture.response(of: 0).has(200, #""stored":2"#))
    }

    @Test("a full node answers 503")
    func fullNode() {
        let fixture = IngestFixture(TestNode { $0.limits.maxMemory = 16 << 20 })
        let statuses = (0..<9).lazy.map {
            fixture.post("prefix=\($0)/", IngestFixture.lines(0..<4, padding: 500_000))
        }
        #expect(statuses.first { $0.status != 200 }?.has(503, "overloaded") == true)
    }

    @Test("generated keys are unique across nodes and sort by time")
    func generatedKeys() {
        let fixture = IngestFixture(owners: 3)
        let first = fixture.nodes[1].node.ingest.nextKeyStem(fixture.nodes[1].node.context)
        let second = fixture.nodes[1].node.ingest.nextKeyStem(fixture.nodes[1].node.context)
        let other = fixture.nodes[0].node.ingest.nextKeyStem(fixture.nodes[0].node.context)
        #expect(first.lexicographicallyPrecedes(second) && other != first)
        fixture.step()
        #expect(
            second.lexicographicallyPrecedes(
                fixture.nodes[0].node.ingest.nextKeyStem(fixture.nodes[0].node.context)))
        for index in 0..<3 { fixture.clients[index].feed(IngestFixture.request("", "{}\n{}")) }
        for index in 0..<3 { #expect(fixture.response(of: index).status == 200) }
        #expect(fixture.keyCount() == 6)
    }

    @Test("413 has no Retry-After, and 429 has one")
    func limits() {
        let fixture = IngestFixture(
            TestNode {
                $0.ingest.maxBodySize = 10
                $0.ingest.rate = 2
            })
        let large = fixture.post("", IngestFixture.lines(0..<2))
        #expect(large.status == 413 && !large.head.contains("retry-after"))
        #expect(fixture.post("", "{}").status == 200)
        let limited = fixture.post("", "{}")
        #expect(limited.status == 429 && limited.head.contains("retry-after: 1"))
        fixture.step(.seconds(1))
        #expect(fixture.post("", "{}").status == 200)
    }

    @Test("each document needs the permission to write its key, over HTTP and RPC (U1)")
    func permissions() throws {
        let node = try SecureTestNode()
        let fixture = IngestFixture(node.test)
        let rules = Role.write.rules(prefixes: ["team/"])
        let writer = ["Authorization: Bearer " + (try node.token(rules))]
        let reader = ["Authorization: Bearer " + (try node.token(Role.read.rules()))]
        let body = "{\"id\":\"team/a\"}\n{\"id\":\"other/a\"}"
        #expect(fixture.post("key=id", body, reader).status == 403)
        #expect(fixture.post("prefix=other/", body, writer).status == 403)
        #expect(fixture.post("key=id", body, writer).has(200, #"2,"code":"permission-denied""#))
        var batch = IngestBatch(prefix: [], keys: .field(Array("id".utf8)), acceptsRecords: true)
        batch.documents.append(Array(#"{"$key":"other/b","value":"v"}"#.utf8), line: 1, ordinal: 0)
        guard case .ingested(let result) = try node.client(rules).call(.ingest(batch)) else {
            throw GrepvineError.notApplied(.badRequest, "no result")
        }
        #expect(
            result.errors.map(\.code) == ["permission-denied"] && fixture.stored("other/b") == nil)
        #expect(try node.text(of: "other/a") == "needle theirs")
        #expect(try node.text(of: "team/a") == #"{"id":"team/a"}"#)
    }

    @Test("the rule of a prefix validates documents, fills in defaults and sets the lifetime")
    func prefixRules() throws {
        let fixture = IngestFixture(TestNode())
        let schema = #"{"required":["n"],"properties":{"d":{"default":7}}}"#
        let rule = PrefixRule(lifetime: PrefixRule.Lifetime("1h"), validation: .schema(schema))
        let change = Request.topologyChange(.rule(prefix: Array("p/".utf8), rule))
        fixture.nodes[0].change {
            $0.handle(.request(change, RequestID(session: 1, number: 1), deadline: nil), at: $0.now)
        }
        fixture.step(.seconds(1))
        let response = fixture.post("prefix=p/&key=id", "{\"id\":1,\"n\":0}\n{\"id\":2}")
        #expect(response.has(200, #""stored":1,"rejected":1"#, #""line":2"#))
        #expect(fixture.stored("p/1")?.text.contains(#""d":7"#) == true)
        #expect(fixture.post("prefix=p/&key=id&ttl=1m", #"{"id":3,"n":0}"#).status == 200)
        #expect(fixture.post("prefix=p/&key=id&ttl=never", #"{"id":4,"n":0}"#).status == 200)
        #expect(fixture.stored("p/4")?.end == nil)
        let ends = try ["p/1", "p/3"].map { try #require(fixture.stored($0)?.end) }
        #expect(
            ends[0] > TestNode.start + .seconds(3600) && ends[1] < TestNode.start + .seconds(70))
    }

    @Test("a header gives the lifetime unless the query does, as for PUT")
    func lifetimeHeader() {
        let fixture = IngestFixture(TestNode())
        let headers = ["Grepvine-TTL: 1h"]
        #expect(fixture.post("key=id", #"{"id":1}"#, headers).status == 200)
        #expect(fixture.post("key=id&ttl=never", #"{"id":2}"#, headers).status == 200)
        #expect(fixture.stored("1")?.end != nil)
        #expect(fixture.stored("2")?.end == nil)
    }

    @Test("a body that is declared as NDJSON is never an array")
    func declaredLines() {
        let headers = ["Content-Type: Application/X-NDJSON; charset=utf-8"]
        let response = IngestFixture(TestNode()).post("", "[{\"cut\n{}\n{}", headers)
        #expect(response.has(200, #""stored":2,"rejected":1"#))
    }

    @Test("keys that different nodes generate within one millisecond sort by time")
    func orderWithinMillisecond() {
        let fixture = IngestFixture(owners: 3)
        let now = fixture.nodes[0].now
        var previous: [UInt8] = []
        for (step, index) in [0, 0, 1, 2, 1, 0].enumerated() {
            let time = MonotonicAndWallTime(
                instant: now.instant, wall: now.wall, wallFraction: UInt16(100 * step))
            fixture.nodes[index].node.handle(.wake, at: time)
            let stem = fixture.nodes[index].node.ingest.nextKeyStem(
                fixture.nodes[index].node.context)
            #expect(previous.lexicographicallyPrecedes(stem))
            previous = stem
        }
    }

    @Test("a failed request reports the documents that are stored and those that may be")
    func countsOfFailures() {
        let fixture = IngestFixture(owners: 3)
        let head = "POST /v1/ingest HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n"
        fixture.clients[1].feed(Array((head + "6\r\n{}\n{}\n\r\n").utf8))
        fixture.clients[1].feed(Array("no size\r\n".utf8))
        #expect(fixture.response(of: 1).has(422, #""stored":2,"#, #""unconfirmed":0,"#))
        #expect(fixture.post("ttl=5", "{}").has(422, #""stored":0,"#))
        fixture.cluster?.isolated = [1, 2]
        let response = fixture.post("", "bad\n{}\n{}")
        #expect(response.has(503, #""stored":0,"rejected":1"#, #""unconfirmed":2,"#))
    }

    @Test("after a refusal, a request must fit on a majority, beside the other requests")
    func roomAfterRefusal() {
        var limit = 256 << 20
        let fixture = IngestFixture(owners: 3) {
            $0.limits.maxMemory = limit
            limit = 16 << 20
        }
        #expect(fixture.post("", "{}").status == 200)
        let test = fixture.nodes[0]
        // The result is nil for a refusal.
        func holds(_ size: Int) -> Bool? {
            try? test.node.ingest.mustHold(
                size: size, count: 1, reserved: 0, isStream: false, test.node.context,
                test.node.replica)
        }
        #expect(holds(12 << 20) == false)
        let now = test.node.context.now.instant
        test.node.ingest.lastRefusal = now
        #expect(holds(12 << 20) == nil)
        #expect(holds(6 << 20) == true)
        test.node.context.metrics.http.bufferedBytes = 6 << 20
        #expect(holds(6 << 20) == nil)
    }

    @Test("a nearly full node stores all of a request without keys or nothing, also if it recurs")
    func nearlyFullNode() {
        let test = TestNode { $0.limits.maxMemory = 16 << 20 }
        let fixture = IngestFixture(test)
        #expect(fixture.post("key=id", IngestFixture.lines(0..<180, padding: 50_000)).status == 200)
        let small = IngestFixture.lines(0..<10, padding: 30_000)
        for _ in 0..<2 { #expect(fixture.post("", small).has(200, #""stored":10,"#)) }
        let response = fixture.post("", IngestFixture.lines(0..<100, padding: 50_000))
        #expect(response.has(503, "overloaded", #""stored":0,"#))
        #expect(fixture.keyCount() == 200 && test.metrics.http.bufferedBytes == 0)
        #expect(response.has(503, "and fewer are free"), "the free bytes depend on compression")
    }

    @Test("refused requests are counted, including uploads to an unknown path")
    func refusedRequests() {
        let fixture = IngestFixture(TestNode())
        #expect(fixture.post("", "{}").status == 200)
        #expect(fixture.clients[0].get("/favicon.png").status == 404)
        #expect(fixture.post("", "{}", ["Content-Encoding: br"]).status == 415)
        #expect(fixture.clients[0].call("POST /logs", body: "{}").status == 404)
        #expect(fixture.nodes[0].metrics.ingest.refusedRequests == 2)
    }
}
