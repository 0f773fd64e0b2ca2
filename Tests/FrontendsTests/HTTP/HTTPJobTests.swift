import GrepvineDistCore
import TestSupport
import Testing

@testable import NodeTestSupport

@Suite("Jobs over HTTP")
struct HTTPJobTests {
    private let node: SecureTestNode
    private let token: String

    init() throws {
        node = try SecureTestNode()
        token = try node.token(Role.write.rules(prefixes: ["team/"]))
    }

    private func call(_ line: String, _ body: String = "", token: String? = nil) -> TestHTTPResponse
    {
        let client = TestHTTPClient(node.test, origin: ConnectionOrigin(address: "10.0.0.9:1"))
        var text = client.send(
            "\(line) HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer \(token ?? self.token)\r\n"
                + "Content-Length: \(body.utf8.count)\r\n\r\n\(body)")
        for _ in 0..<200 where text.isEmpty {
            node.test.advance(.milliseconds(10))
            text = client.send("")
        }
        return TestHTTPResponse(text)
    }

    @Test("a job is created once, runs within the token's keys, and is hidden from others")
    func lifecycle() throws {
        let body = #"{"action":"delete","pattern":"NEEDLE","ignorecase":true,"id":"j"}"#
        #expect(
            [call("POST /v1/jobs", body), call("POST /v1/jobs", body)].map(\.status) == [201, 200])
        let isDone = (0..<500).contains { _ in
            call("GET /v1/jobs/j").body?.contains(#""state":"completed""#) == true
        }
        #expect(isDone && call("GET /v1/jobs").body?.contains(#""applied":1,"#) == true)
        #expect(try node.text(of: "team/a") == nil && node.text(of: "other/a") != nil)
        #expect(call("POST /v1/jobs/j/cancel").status == 200)

        let other = try node.token(Role.write.rules())
        #expect(call("GET /v1/jobs", token: other).body == "{\"jobs\":[]}\n")
        #expect(call("POST /v1/jobs/j/cancel", token: other).status == 404)
        #expect(call("POST /v1/jobs", body, token: other).status == 409)
        #expect(call("POST /v1/jobs", body, token: try node.token(Role.read.rules())).status == 403)
        #expect(call("GET /v1/jobs/j/cancel").status == 405)
    }

    @Test("only an administrator starts a compaction")
    func compaction() throws {
        let admin = try node.token(Role.admin.rules())
        let statuses = [token, admin, admin].map {
            call("POST /v1/jobs", #"{"action":"compact","id":"c"}"#, token: $0).status
        }
        #expect(statuses == [403, 201, 200])
    }

    @Test(
        "an invalid job gets 400",
        arguments: [
            #"{"pattern":"a"}"#, #"{"action":"delete"}"#, #"{"action":"expire","pattern":"a"}"#,
            #"{"action":"delete","pattern":"a","ttl_ms":5}"#,
            #"{"action":"delete","pattern":"a","limit":5}"#, #"{"action":"delete","pattern":"("}"#,
            #"{"action":"delete","pattern":"a","id":"a/b"}"#, #"{"action":"compact","prefix":"a"}"#,
        ])
    func invalid(body: String) { #expect(call("POST /v1/jobs", body).status == 400) }

    @Test(
        "db confines a deletion, and its prefix and glob apply to the names in that database",
        .long,
        arguments: [#""prefix":"team/""#, #""glob":"team*""#, #""glob":"!other*""#])
    func database(selection: String) throws {
        let keys: [GrepvineKey] = ["team/a", "@db1/team/a", "@db1/other/a", "@db2/team/a"]
        for key in keys {
            _ = try node.admin.call(.set(key, value: Array("needle".utf8), .text, .never, nil))
        }
        let writer = try node.token(Role.write.rules())
        let body = #"{"action":"delete","pattern":"needle","id":"j","db":1,\#(selection)}"#
        #expect(call("POST /v1/jobs", body, token: writer).status == 201)
        let isDone = (0..<500).contains { _ in
            call("GET /v1/jobs/j", token: writer).body?.contains(#""state":"completed""#) == true
        }
        let exists: [Bool] = try keys.map { try node.text(of: $0) != nil }
        #expect(isDone && exists == [true, false, true, true])
    }
}
