import GrepvineDistCore
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineHTTP
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Bodies of HTTP requests")
struct HTTPBodyTests {
    /// Responds with the body. With `?hold`, it takes none until the test has advanced the clock.
    private struct Echo: HTTPHandler {
        var wantsBody = true
        var streamed: [UInt8] = []

        mutating func resume(_ call: inout HTTPCall, _ output: inout IOBuffer) {
            wantsBody = call.parameter("hold") == nil || call.node.now.instant > call.started
        }

        mutating func receive(
            body: UnsafeRawBufferPointer, _ call: inout HTTPCall, _ output: inout IOBuffer
        ) {
            #expect(wantsBody && body.count <= 64 << 10)
            streamed += body
        }

        func endBody(_ call: inout HTTPCall, _ output: inout IOBuffer) throws(HTTPProblem) {
            if let outcome = call.parameter("late") {
                throw HTTPProblem(GrepvineError(.timedOut, "late", isDefinite: outcome.isEmpty))
            }
            call.respond(200, body: call.body + streamed, &output)
        }
    }

    private static let limit = 200_000
    private static let hello = base64("H4sIAAAAAAACA8tIzcnJVwAA9vmB7QYAAAA")
    private static let world = base64("H4sIAAAAAAACAyvPL8pJAQBDEXc6BQAAAA")
    /// As many letters as the limit allows, compressed.
    private static let full = base64(
        "H4sIAAAAAAACA+3BMQEAAADCoKzrX8IM/kABAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"
            + "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"
            + "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"
            + "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAK8Bm1Np4EANAwA")

    private static func base64(_ text: String) -> [UInt8] { Base64.decoded(Array(text.utf8)) ?? [] }

    private static func client(_ test: TestNode = TestNode()) -> TestHTTPClient {
        let http = TestHTTPClient(test)
        let modes: [(String, HTTPRoute.BodyMode)] = [
            ("PUT", .buffered(limit: limit)), ("POST", .streamed(limit: limit)), ("GET", .none),
        ]
        http.session.routes = modes.map { method, mode in
            HTTPRoute(
                method: method, path: "/e", name: "echo", summary: "", permission: .open,
                body: mode,
                parameters: [.query("hold", .any, ""), .query("late", .any, "")], responses: [],
                handler: { _ in Echo() })
        }
        return http
    }

    private static func head(_ start: String, _ headers: String...) -> [UInt8] {
        Array(
            (["\(start) HTTP/1.1", "Host: a"] + headers + ["", ""]).joined(separator: "\r\n").utf8)
    }

    private static func gzipped(
        _ method: String, _ body: [UInt8], chunkSize: Int, coding: String = "gzip"
    ) -> [UInt8] {
        var bytes = head(
            method + " /e", "Content-Encoding: \(coding)", "Transfer-Encoding: chunked")
        for start in stride(from: 0, to: body.count, by: chunkSize) {
            let chunk = body[start...].prefix(chunkSize)
            bytes += Array("\(String(chunk.count, radix: 16))\r\n".utf8) + chunk + [13, 10]
        }
        return bytes + "0\r\n\r\n".utf8
    }

    @Test(
        "gzip members are joined, however they are cut", arguments: ["PUT", "POST"], [1, 7, 999])
    func gzip(_ method: String, _ chunkSize: Int) {
        let http = Self.client()
        func send(_ body: [UInt8]) -> String? {
            TestHTTPResponse(http.send(Self.gzipped(method, body, chunkSize: chunkSize))).body
        }
        #expect(send(Self.hello + Self.world) == "hello world")
        #expect(send(Self.full)?.utf8.count == Self.limit)
        #expect(!http.isClosing && http.test.node.metrics.http.bufferedBytes == 0)
    }

    @Test(
        "deflate and zstd bodies are decoded, unless truncated or with a window above 8 MiB",
        arguments: [
            ("deflate", "789ccb48cdc9c90700062c0215", true), ("deflate", "cb48cdc9c90700", true),
            ("zstd", "28b52ffd006829000068656c6c6f", true),
            ("zstd", "502a4d1801000000ff28b52ffd006829000068656c6c6f5f2a4d1800000000", true),
            ("zstd", "28b52ffd00681100006865502a4d180000000028b52ffd00681900006c6c6f", true),
            ("zstd", "28b52ffd007029000068656c6c6f", false),
        ])
    func codings(_ coding: String, _ hexadecimal: String, _ isValid: Bool) throws {
        func send(_ body: [UInt8]) -> TestHTTPResponse {
            let request = Self.gzipped("POST", body, chunkSize: 1, coding: coding)
            return TestHTTPResponse(Self.client().send(request))
        }
        let body = try #require([UInt8](hexadecimal: hexadecimal))
        #expect((send(body).body == "hello") == isValid)
        #expect(send(Array(body.dropLast())).status == 400)
    }

    @Test(
        "gzip data that is truncated, corrupt or too large is refused", .long,
        arguments: ["PUT", "POST"])
    func badGzip(_ method: String) {
        func status(_ body: [UInt8]) -> Int {
            TestHTTPResponse(Self.client().send(Self.gzipped(method, body, chunkSize: 999))).status
        }
        for count in Self.hello.indices { #expect(status(Array(Self.hello[..<count])) == 400) }
        #expect(status(Self.hello + Self.world.dropLast()) == 400)
        #expect(status(Self.hello + [0, 0, 0, 0]) == 400)
        var wrongChecksum = Self.hello
        wrongChecksum[wrongChecksum.count - 5] ^= 1
        #expect(status(wrongChecksum) == 400)
        #expect(status(Self.full + Self.hello) == 413)
    }

    @Test(
        "a refused request's body is never taken for a request",
        arguments: [
            ("PUT /none", "X: y", 404), ("PUT /e?other", "X: y", 400),
            ("PUT /e?hold&hold", "X: y", 400), ("PUT /e", "Content-Encoding: br", 415),
            ("PUT /e", "Content-Encoding: gzip, gzip", 415), ("POST /e", "Origin: http://a", 403),
        ])
    func refused(_ start: String, _ header: String, _ status: Int) {
        let inner = Self.head("GET /e")
        let http = Self.client()
        let reply = http.send(Self.head(start, header, "Content-Length: \(inner.count)"))
        #expect(TestHTTPResponse(reply).status == status && http.awaitsClient)
        #expect(http.send(inner) == "" && http.get("/e").status == 200)
        for framing in ["Transfer-Encoding: chunked", "Content-Length: 1000000"] {
            let other = Self.client()
            let reply = TestHTTPResponse(other.send(Self.head(start, header, framing) + inner))
            #expect(reply.head.contains("connection: close") && other.isClosing)
            #expect(reply.status == status && reply.body?.contains("HTTP/1.1") == false)
        }
    }

    @Test("a body that is too large is refused before it is sent, without Retry-After")
    func tooLarge() {
        let head = Self.head("PUT /e", "Expect: 100-continue", "Content-Length: \(Self.limit + 1)")
        let reply = Self.client().send(head)
        #expect(reply.hasPrefix("HTTP/1.1 413 ") && !reply.contains("retry-after"))
    }

    @Test("a timeout is 503 only for a write that has changed nothing (W4)")
    func timeouts() {
        #expect(Self.client().get("/e?late").status == 504)
        let write = Self.client().post("/e?late", "")
        #expect(write.status == 503 && write.head.contains("retry-after: 1"))
        let unknown = Self.client().post("/e?late=unknown", "")
        #expect(unknown.status == 504 && !unknown.head.contains("retry-after"))
    }

    @Test("back-pressure does not count as waiting for the client, and a stalled body does")
    func backPressure() {
        let http = Self.client()
        #expect(http.send(Self.head("POST /e?hold", "Content-Length: 3") + "a".utf8) == "")
        #expect(!http.awaitsClient)
        http.test.advance(.seconds(1))
        #expect(http.send("") == "" && http.awaitsClient)
        #expect(TestHTTPResponse(http.send("bc")).body == "abc" && !http.awaitsClient)
    }

    @Test("buffered bodies are counted, and a disconnect frees their memory")
    func countedBodies() {
        let test = TestNode()
        let request = Self.head("PUT /e", "Content-Length: 4") + "abcd".utf8
        let first = Self.client(test)
        #expect(first.send(request.dropLast()) == "")
        #expect(test.metrics.http.bufferedBytes == 3)
        first.close()
        #expect(TestHTTPResponse(Self.client(test).send(request)).body == "abcd")
        #expect(test.node.metrics.http.bufferedBytes == 0)
    }
}
