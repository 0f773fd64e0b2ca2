import GrepvineDistCore
import GrepvineDocuments
import GrepvineJSON
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("The HTTP front end", .long)
struct HTTPSessionTests {
    @Test("health and metrics are plain text, and HEAD omits the body")
    func health() {
        let http = TestHTTPClient(TestNode())
        #expect(http.get("/livez").body == "ok\n")
        #expect(http.get("/readyz").body == "ok\n")
        #expect(http.get("/metrics").body?.contains("\ngrepvine_ready 1\n") == true)
        let head = http.send("HEAD /livez HTTP/1.1\r\nHost: a\r\n\r\n")
        #expect(
            head.hasPrefix("HTTP/1.1 200 OK\r\n") && head.hasSuffix("content-length: 3\r\n\r\n"))
        let waiting = TestHTTPClient(
            TestNode {
                $0.seeds = [GrepvineAddress(host: "127.0.0.1", port: 1)]
                $0.expectedNodes = 3
            })
        #expect(waiting.get("/livez").status == 200)
        let response = waiting.get("/readyz")
        #expect(response.status == 503 && response.head.contains("\r\nretry-after: 1"))
        #expect(response.body?.contains("\"code\":\"not-ready\"") == true)
        #expect(waiting.get("/v1/grep?pattern=a").status == 503)
    }

    struct RejectionCase: Sendable {
        var request: String
        var status: Int
        var code: String
        var detail: String
        var closes = false

        static let grep = "/v1/grep?pattern="

        static func get(
            _ target: String, _ status: Int, _ code: String, _ detail: String
        ) -> RejectionCase {
            RejectionCase(
                request: "GET \(target) HTTP/1.1\r\nHost: a\r\n\r\n", status: status, code: code,
                detail: detail)
        }

        static func post(_ body: String, _ detail: String) -> RejectionCase {
            let length = "Content-Length: \(body.utf8.count)"
            return RejectionCase(
                request: "POST /v1/grep HTTP/1.1\r\nHost: a\r\n\(length)\r\n\r\n\(body)",
                status: 400, code: "bad-request", detail: detail)
        }
    }

    static let rejections: [RejectionCase] = [
        .get("/x", 404, "not-found", "unknown path /x; valid paths are /livez"),
        .get("/livez/", 404, "not-found", "unknown path /livez/"),
        .get("/v1/grep", 400, "bad-request", "pattern is required"),
        .get("/v1/grep?and=", 400, "bad-request", "'and' or 'not' is empty"),
        .get(
            "/v1/grep?pattern=x&countby=match&files", 400, "bad-request",
            "a count by match cannot count documents"),
        .get(RejectionCase.grep + "(", 400, "bad-pattern", "unclosed group"),
        .get(
            RejectionCase.grep + "%4", 400, "bad-request",
            "invalid percent-encoding in the query string"),
        .get(RejectionCase.grep + "%ff", 400, "bad-request", "pattern is not valid UTF-8"),
        .get(
            RejectionCase.grep + "a&pattern=b", 400, "bad-request",
            "pattern is specified more than once"),
        .get(RejectionCase.grep + "a&limit=x", 400, "bad-request", "limit must be an integer"),
        .get(
            RejectionCase.grep + "a&limit=0", 400, "bad-request",
            "limit is 0, it must be between 1 and"),
        .get(
            RejectionCase.grep + "a&limt=1", 400, "bad-request",
            "unknown option 'limt'; valid options are"),
        .get(RejectionCase.grep + "a&word=yes", 400, "bad-request", "word must be true or false"),
        .get(
            RejectionCase.grep + "a&count&files", 400, "bad-request",
            "count and files are mutually exclusive"),
        .get(RejectionCase.grep + "a&cursor=AbC", 400, "bad-cursor", "cursor is corrupt"),
        .get(RejectionCase.grep + "a&db=16", 400, "bad-request", "db is 16"),
        .post("", "invalid JSON at byte 0: expected a value"),
        .post("[]", "invalid JSON at byte 0: expected an object"),
        .post("{\"pattern\":1}", "pattern must be a string, got a number"),
        .post("{\"pattern\":\"a\",\"limit\":1.5}", "limit must be an integer"),
        .post("{\"pattern\":\"a\",\"limit\":\"1\"}", "limit must be a number, got a string"),
        .post("{\"pattern\":\"a\",\"word\":1}", "word must be true or false, got a number"),
        .post("{\"pattern\":\"a\",\"glob\":[1]}", "glob must be a string or an array of strings"),
        .post("{\"pattern\":\"a\",\"pattern\":\"b\"}", "duplicate member name \"pattern\""),
        .post("{\"pattern\":\"a\",\"near\":\"b\"}", "unknown option 'near'"),
        RejectionCase(
            request: "DELETE /v1/grep HTTP/1.1\r\nHost: a\r\n\r\n", status: 405,
            code: "method-not-allowed", detail: "/v1/grep accepts GET, HEAD, POST"),
        RejectionCase(
            request: "POST /livez HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\nab",
            status: 405, code: "method-not-allowed", detail: "/livez accepts GET, HEAD"),
        RejectionCase(
            request: "POST /v1/grep?pattern=a HTTP/1.1\r\nHost: a\r\n\r\n", status: 400,
            code: "bad-request", detail: "in the body, not in the query string"),
        RejectionCase(
            request: "POST /v1/grep HTTP/1.1\r\nHost: a\r\nContent-Type: text/plain\r\n"
                + "Content-Length: 1\r\n\r\na",
            status: 415, code: "unsupported-media-type", detail: "it must be application/json"),
        RejectionCase(
            request: "POST /v1/grep HTTP/1.1\r\nHost: a\r\nContent-Length: 1048577\r\n\r\n",
            status: 413, code: "too-large", detail: "the body has 1048577 bytes, the limit is",
            closes: true),
        RejectionCase(
            request: "POST /v1/grep HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: gzip\r\n\r\n",
            status: 400, code: "bad-request", detail: "Transfer-Encoding is chunked", closes: true),
        RejectionCase(
            request: "GET /livez HTTP/2.0\r\nHost: a\r\n\r\n", status: 505, code: "http-version",
            detail: "only HTTP/1.1", closes: true),
        RejectionCase(
            request: "GARBAGE\r\n\r\n", status: 400, code: "bad-request",
            detail: "the request line is malformed", closes: true),
    ]

    @Test("a rejected request gets a problem document with a stable code", arguments: rejections)
    func rejected(_ rejection: RejectionCase) throws {
        let http = TestHTTPClient(TestNode())
        let response = TestHTTPResponse(http.send(rejection.request))
        #expect(response.status == rejection.status)
        #expect(response.head.contains("\r\ncontent-type: application/problem+json"))
        let body = try #require(response.body)
        guard
            case .object(let members) = try Array(body.utf8).withUnsafeBytes({
                try JSONValue(decoding: $0)
            })
        else {
            Issue.record("\(body)")
            return
        }
        #expect(members.map(\.name) == ["type", "title", "status", "code", "detail", "request_id"])
        #expect(members[2].value == .number(Double(rejection.status)))
        #expect(members[3].value == .text(rejection.code))
        #expect(body.contains(rejection.detail.replacing("\"", with: "\\\"")), "\(body)")
        #expect(http.isClosing == rejection.closes)
        if rejection.status == 405 { #expect(response.head.contains("\r\nallow: GET, HEAD")) }
        // The connection stays usable after a well-formed request is rejected.
        if !rejection.closes { #expect(http.get("/livez").body == "ok\n") }
    }

    @Test("Expect: 100-continue gets one interim response per request")
    func continues() {
        let http = TestHTTPClient(TestNode())
        let body = "{\"pattern\":\"a\"}"
        let head =
            "POST /v1/grep HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\n"
            + "Content-Length: \(body.utf8.count)\r\n\r\n"
        #expect(http.send(head) == "HTTP/1.1 100 Continue\r\n\r\n")
        #expect(http.send(String(body.prefix(3))) == "")
        #expect(TestHTTPResponse(http.send(String(body.dropFirst(3)))).status == 200)
        #expect(http.send(head) == "HTTP/1.1 100 Continue\r\n\r\n")
    }

    private static let body = "{\"pattern\":\"e\", \"count\" : true}"

    static let pipeline = Array(
        ("GET /livez HTTP/1.1\r\nHost: a\r\n\r\n"
            + "GET /v1/grep?pattern=needle HTTP/1.1\r\nHost: a\r\n\r\n"
            + "POST /v1/grep HTTP/1.1\r\nHost: a\r\nContent-Length: \(body.utf8.count)\r\n\r\n"
            + body
            + "GET /nothing HTTP/1.1\r\nHost: a\r\n\r\n"
            + "HEAD /v1/grep?pattern=needle HTTP/1.1\r\nHost: a\r\n\r\n"
            + "GET /v1/grep?pattern=e&files HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n"
            + "GET /livez HTTP/1.1\r\nHost: a\r\n\r\n").utf8)

    @Test("a pipeline gives the same output when split at any byte")
    func splits() {
        let test = HTTPGrepTests.node()
        let unsplit = TestHTTPClient(test).send(Self.pipeline)
        #expect(
            unsplit.split(separator: "HTTP/1.1 200 OK", omittingEmptySubsequences: false).count == 6
        )
        #expect(unsplit.hasSuffix("\r\n0\r\n\r\n"))
        for split in Self.pipeline.indices {
            let http = TestHTTPClient(test)
            let both = http.send(Self.pipeline[..<split]) + http.send(Self.pipeline[split...])
            guard both == unsplit else {
                Issue.record("split at \(split): \(both.count) of \(unsplit.count) characters")
                return
            }
            #expect(http.isClosing)
        }
    }

    @Test("corrupt or random input gets an HTTP response or no output")
    func hostile() {
        var generator = SeededGenerator(testSeed: 31)
        let test = HTTPGrepTests.node()
        for _ in 0..<3000 {
            var bytes = Self.pipeline
            for _ in 0...(generator.next() % 4) {
                bytes[Int(generator.next() % UInt64(bytes.count))] = UInt8(
                    truncatingIfNeeded: generator.next())
            }
            if generator.next() % 4 == 0 {
                bytes = (0..<200).map { _ in UInt8(truncatingIfNeeded: generator.next()) }
            }
            let http = TestHTTPClient(test)
            let text = http.send(bytes)
            if !text.isEmpty, !text.hasPrefix("HTTP/1.1 ") {
                Issue.record("\(text.prefix(100))")
                return
            }
            http.close()
            if test.hasOpenGreps {
                Issue.record("a stream stays open")
                return
            }
        }
    }
}
