import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineServices
@testable import NodeTestSupport

@Suite("Idempotency keys of ingest", .long)
struct HTTPIdempotencyTests {
    private let key = ["Idempotency-Key: first"]

    @Test("a repeat through any node has the original counts and writes nothing")
    func repeated() {
        let fixture = IngestFixture(owners: 3)
        let body = "{\"id\":1}\nbad"
        #expect(fixture.post("key=id", body, key).has(200, #""idempotent":false"#))
        #expect(fixture.post("key=id", #"{"id":1,"new":1}"#).status == 200)
        for index in 0..<3 {
            let response = fixture.post("key=id", body, key, via: index)
            #expect(
                response.has(200, #""stored":1,"rejected":1"#, #""line":2"#, #""idempotent":true"#))
        }
        #expect(fixture.stored("1")?.text == #"{"id":1,"new":1}"#)
    }

    @Test("the record does not keep the reasons of errors, which may quote personal data")
    func reasons() {
        let fixture = IngestFixture(TestNode())
        let target = "format=csv&numeric=age"
        let body = "id,age\n1,30\n2,ada@example.org\n"
        #expect(fixture.post(target, body, key).has(200, "ada@example.org"))
        let repeated = fixture.post(target, body, key)
        #expect(repeated.has(200, #""line":3"#, "invalid-number", #""idempotent":true"#))
        #expect(!repeated.has(200, "ada@example.org"))
    }

    @Test(
        "a known key with another body or other parameters gets 409",
        arguments: [("", "{} "), ("prefix=a", "{}"), ("ttl=1h", "{}"), ("key=id", "{}")])
    func conflict(_ query: String, _ body: String) {
        let fixture = IngestFixture(TestNode())
        #expect(fixture.post("", "{}", key).status == 200)
        #expect(fixture.post(query, body, key).has(409, "idempotency-conflict"))
        #expect(fixture.keyCount() == 1)
    }

    @Test("the hash covers a body of several blocks, however it arrives")
    func longBody() {
        let fixture = IngestFixture(TestNode())
        let body = IngestFixture.lines(0..<70, padding: 10_000)
        let request = IngestFixture.request("", body, key)
        fixture.clients[0].feed(request.dropLast(70_001))
        #expect(fixture.keyCount() == 0)
        fixture.clients[0].feed(request.suffix(70_001))
        #expect(fixture.response(of: 0).has(200, #""stored":70"#))
        #expect(fixture.post("", body, key).has(200, #""idempotent":true"#))
        #expect(fixture.post("", " " + body.dropFirst(), key).status == 409)
        #expect(fixture.nodes[0].metrics.http.bufferedBytes == 0)
    }

    @Test("concurrent repeats store each document once")
    func concurrent() {
        let fixture = IngestFixture(owners: 3)
        for client in fixture.clients { client.feed(IngestFixture.request("", "{}\n{}", key)) }
        let responses = (0..<3).map { fixture.response(of: $0) }
        #expect(responses.allSatisfy { $0.has(200, #""stored":2"#) })
        #expect(responses.count { $0.has(200, #""idempotent":false"#) } == 1)
        #expect(fixture.keyCount() == 2)
    }

    @Test("a repeat completes a request that ended halfway, without duplicates")
    func interrupted() {
        let fixture = IngestFixture(owners: 3)
        let count = IngestQueue.sliceCount + 10
        let body = String(repeating: "{}\n", count: count)
        fixture.clients[0].feed(IngestFixture.request("", body, key))
        for _ in 0..<20 where fixture.nodes[0].node.ingest.pendingWrites == 0 { fixture.step() }
        fixture.clients[0].close()
        fixture.step()
        #expect((1..<count).contains(fixture.keyCount(at: 1)))
        let response = fixture.post("", body, key, via: 1)
        #expect(response.has(200, #""stored":\#(count)"#, #""idempotent":false"#))
        #expect(fixture.keyCount(at: 1) == count)
    }

    @Test("a key is forgotten after the window, and its body has a limit of its own")
    func limits() {
        let fixture = IngestFixture(
            TestNode {
                $0.ingest.maxIdempotentSize = 5
                $0.ingest.idempotencyWindow = .seconds(2)
            })
        #expect(fixture.post("", "{}\n{}\n", key).status == 413 && fixture.keyCount() == 0)
        #expect(fixture.post("", "{}\n{}\n").status == 200)
        #expect(fixture.post("", "{}", key).status == 200)
        fixture.step(.seconds(3))
        #expect(fixture.post("", "{} ", key).has(200, #""idempotent":false"#))
    }

    @Test("users do not share keys")
    func users() throws {
        let node = try SecureTestNode()
        let fixture = IngestFixture(node.test)
        for body in ["{}", "{ }"] {
            let token = "Authorization: Bearer " + (try node.token(Role.write.rules()))
            #expect(fixture.post("", body, key + [token]).has(200, #""idempotent":false"#))
        }
    }
}
