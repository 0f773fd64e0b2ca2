import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineHTTP
@testable import GrepvineTransport
@testable import NodeTestSupport

@Suite struct HTTPRequestTests {
    static let get =
        "GET /readyz?verbose=1&name=a%20b+c HTTP/1.1\r\nHost: n1:80\r\nX-A:  b \r\n\r\n"
    static let put =
        "PUT /v1/keys/a%2Fb HTTP/1.1\r\nhost: n1\r\nContent-Length: 5\r\n"
        + "Connection: close\r\n\r\nhello"
    static let chunkedHead = "POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: Chunked\r\n\r\n"
    static let chunked =
        chunkedHead + "2;a;b=c; d=\"\\\";\"\r\nhe\r\n003\r\nllo\r\n0\r\nX-Sum: 1\r\n\r\n"
    static let corpus = [get, put, chunked, "HEAD / HTTP/1.0\r\n\r\n"].map { Array($0.utf8) }

    private func request(_ text: String) -> HTTPRequest? {
        ParsedHTTP([Array(text.utf8)]).requests.first?.head
    }

    private func status(_ text: String) -> Int? { ParsedHTTP([Array(text.utf8)]).error?.status }

    @Test("a request is parsed into its parts without consuming the next request")
    func parts() throws {
        let get = try #require(request(Self.get + Self.put))
        #expect(get.method == "GET" && get.path == "/readyz" && get.keepsAlive && !get.isHead)
        #expect(get.headers == [HTTPHeader("host", "n1:80"), HTTPHeader("x-a", "b")])
        #expect(
            get.parameters == [
                HTTPParameter(name: Array("verbose".utf8), value: Array("1".utf8)),
                HTTPParameter(name: Array("name".utf8), value: Array("a b c".utf8)),
            ])
        #expect(get.header("x-a") == "b" && get.acceptsChunkedEncoding)
        let put = try #require(request(Self.put))
        #expect(get.framing == .length(0) && put.framing == .length(5) && !put.keepsAlive)
        #expect(percentDecoded(put.path[...].utf8) == Array("/v1/keys/a/b".utf8))
        let head = try #require(request("HEAD / HTTP/1.0\r\nConnection: Keep-Alive\r\n\r\n"))
        #expect(
            head.isHead && head.keepsAlive && !head.acceptsChunkedEncoding && head.parameters == [])
        let absolute = try #require(request("GET http://n1/livez HTTP/1.1\r\nHost: n1\r\n\r\n"))
        #expect(absolute.path == "/livez" && absolute.query == nil)
        let pathless = try #require(request("GET http://n1?x=a/b HTTP/1.1\r\nHost: n1\r\n\r\n"))
        #expect(pathless.path == "/" && pathless.query == "x=a/b")
    }

    @Test("a request is complete with its last byte, wherever the input is cut")
    func cuts() {
        for bytes in Self.corpus {
            let whole = ParsedHTTP([bytes])
            #expect(whole.requests.count == 1 && whole == ParsedHTTP(bytes.map { [$0] }))
            for cut in bytes.indices {
                #expect(ParsedHTTP([Array(bytes[..<cut])]) == ParsedHTTP([]))
                #expect(ParsedHTTP([Array(bytes[..<cut]), Array(bytes[cut...])]) == whole)
            }
        }
        let two = ParsedHTTP([Array((Self.chunked + "\r\n" + Self.put).utf8)])
        #expect(two.requests.map(\.body) == [Array("hello".utf8), Array("hello".utf8)])
    }

    @Test(
        "chunks that parsers could delimit differently are rejected",
        arguments: [
            "1\nx", "1\r\nxy\r\n", "1\r\nx\n", "0x1\r\n", "+1\r\n", "-0\r\n", " 1\r\n", "1 \r\n",
            "\r\n", "1_0\r\n", "ffffffffffffffff\r\n", "00000000000000001\r\n", "1;\r\n",
            "1;a=\r\n", "1;a\nb\r\n", "1;a=\"b\r\n", "1;a=\"b\\\"\r\n", "1;a b\r\n",
            "0\r\nGET / HTTP/1.1\r\n", "0\r\nContent-Length: 1\r\n", "0\r\n\n", "0\r\n a: b\r\n",
        ])
    func rejectedChunks(_ body: String) { #expect(status(Self.chunkedHead + body) == 400) }

    @Test(
        "malformed or ambiguous requests that allow request smuggling are rejected",
        arguments: [
            (
                "GET / HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\n"
                    + "Transfer-Encoding: chunked\r\n\r\n",
                400
            ),
            ("GET / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked, chunked\r\n\r\n", 400),
            ("GET / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chun\u{212a}ed\r\n\r\n", 400),
            ("GET / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding:\r\n\r\n", 400),
            ("GET / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: xchunked\r\n\r\n", 400),
            ("GET / HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\n", 400),
            ("GET / HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\nContent-Length: 5\r\n\r\n", 400),
            ("GET / HTTP/1.1\r\nHost: a\r\nContent-Length: 5, 5\r\n\r\n", 400),
            ("GET / HTTP/1.1\r\nHost: a\r\nContent-Length: +5\r\n\r\n", 400),
            ("GET / HTTP/1.1\r\nHost: a\r\nContent-Length: 0x5\r\n\r\n", 400),
            ("GET / HTTP/1.1\r\nHost: a\r\nContent-Length: -1\r\n\r\n", 400),
            ("GET / HTTP/1.1\r\nHost: a\r\nContent-Length:\r\n\r\n", 400),
            ("GET / HTTP/1.1\r\nHost: a\r\nContent-Length: 9999999999999999999\r\n\r\n", 400),
            ("GET / HTTP/1.1\r\nHost: a\r\nContent-Length : 5\r\n\r\n", 400),
            ("GET / HTTP/1.1\r\nHost: a\r\nX: a\r\n folded\r\n\r\n", 400),
            ("GET / HTTP/1.1\r\n Host: a\r\n\r\n", 400),
            ("GET / HTTP/1.1\nHost: a\n\n", 400),
            ("GET / HTTP/1.1\r\nHost: a\nX: b\r\n\r\n", 400),
            ("GET / HTTP/1.1\r\nHost: a\rX: b\r\n\r\n", 400),
            ("GET / HTTP/1.1\r\nHost: a\u{0}\r\n\r\n", 400),
            ("GET / HTTP/1.1\r\nHost: a\r\nHost: b\r\n\r\n", 400),
            ("GET / HTTP/1.1\r\n\r\n", 400),
            ("GET  / HTTP/1.1\r\nHost: a\r\n\r\n", 400), ("GET / \r\n\r\n", 400),
            ("GET /a b HTTP/1.1\r\nHost: a\r\n\r\n", 400), ("GET\t/ HTTP/1.1\r\n\r\n", 400),
            ("GET / HTTP/2.0\r\nHost: a\r\n\r\n", 505), ("GET x HTTP/1.1\r\nHost: a\r\n\r\n", 400),
            ("G(T / HTTP/1.1\r\nHost: a\r\n\r\n", 400),
            ("GET / HTTP/1.1\r\nHost: a\r\n: b\r\n\r\n", 400),
            ("GET / HTTP/1.1\r\nHost: a\r\nExpect: more\r\n\r\n", 417),
        ])
    func rejected(_ text: String, _ expected: Int) {
        #expect(status(text) == expected)
    }

    @Test("head size, header count and chunk metadata are limited, also for incomplete requests")
    func limits() {
        #expect(status(String(repeating: "a", count: 16 << 10)) == 431)
        let many = (0..<100).map { "X-\($0): 1\r\n" }.joined()
        #expect(status("GET / HTTP/1.1\r\nHost: a\r\n\(many)\r\n") == 431)
        let long =
            "GET / HTTP/1.1\r\nHost: a\r\nX: \(String(repeating: "x", count: 16 << 10))\r\n\r\n"
        #expect(status(long) == 431)
        #expect(status(String(repeating: "\r\n", count: 8 << 10)) == 431)
        for part in ["1;extension\r\nx\r\n", "0000000000"] {
            #expect(status(Self.chunkedHead + String(repeating: part, count: 2000)) == 431)
        }
        #expect(
            status(Self.chunkedHead + "0\r\n" + String(repeating: "a:b\r\n", count: 4000)) == 431)
        #expect(status(Self.chunkedHead + String(repeating: "1\r\nx\r\n", count: 20_000)) == nil)
    }

    @Test("corrupt or random bytes give the same result whole and in two parts", .long)
    func hostile() {
        func check(_ bytes: UnsafeMutableRawBufferPointer) {
            let half = bytes.count / 2
            if ParsedHTTP([Array(bytes)])
                != ParsedHTTP([Array(bytes[..<half]), Array(bytes[half...])])
            {
                Issue.record("\(Array(bytes))")
            }
        }
        for bytes in Self.corpus { Hostile.corruptions(of: bytes, check) }
        Hostile.random(seed: 6, corpus: Self.corpus, check)
    }
}

/// The complete requests in an input that arrives in parts, and the error that ended it.
struct ParsedHTTP: Equatable {
    struct Request: Equatable {
        let head: HTTPRequest
        var body: [UInt8] = []
    }

    var requests: [Request] = []
    var error: HTTPProblem?

    init(_ parts: [[UInt8]]) {
        var input = IOBuffer()
        var heads = HTTPHeadDecoder()
        var current: Request?
        var body = HTTPBodyDecoder(.length(0))
        do {
            for part in parts {
                input.append(part)
                while true {
                    if current == nil {
                        guard let head = try heads.decode(&input) else { break }
                        current = Request(head: head)
                        body = HTTPBodyDecoder(head.framing)
                    }
                    let content = try body.content(in: &input)
                    current?.body += content
                    body.consume(content.count, of: &input)
                    if body.isComplete, let request = current {
                        requests.append(request)
                        current = nil
                    } else if content.isEmpty {
                        break
                    }
                }
            }
        } catch {
            self.error = error
        }
    }
}

@Suite struct HTTPResponseTests {
    private func written(_ body: (inout IOBuffer) -> Void) -> String {
        var buffer = IOBuffer()
        body(&buffer)
        return String(decoding: buffer.bytes, as: UTF8.self)
    }

    @Test("a head has its status, headers and length, and announces a close")
    func fixedLength() {
        let head = "HTTP/1.1 200 OK\r\ncontent-type: text/plain\r\ncontent-length: 3\r\n"
        let headers = [HTTPHeader("content-type", "text/plain")]
        for (keepsAlive, end) in [(true, "\r\n"), (false, "connection: close\r\n\r\n")] {
            let text = written {
                $0.appendHTTPHead(
                    status: 200, headers: headers, bodyLength: 3, keepsAlive: keepsAlive)
            }
            #expect(text == head + end)
        }
    }

    @Test("a body of unknown length is chunked, and a 204 has neither length nor chunks")
    func chunks() {
        let text = written { buffer in
            buffer.appendHTTPHead(status: 200, bodyLength: nil, keepsAlive: true)
            Array("0123456789abcdefg".utf8).withUnsafeBytes { buffer.appendHTTPChunk($0) }
            buffer.appendHTTPChunk(UnsafeRawBufferPointer(start: nil, count: 0))
            buffer.appendHTTPLastChunk()
        }
        #expect(
            text == "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n"
                + "11\r\n0123456789abcdefg\r\n0\r\n\r\n")
        #expect(
            written { $0.appendHTTPHead(status: 204, bodyLength: 0, keepsAlive: true) }
                == "HTTP/1.1 204 No Content\r\n\r\n")
    }

    @Test("CRLF in a header value cannot inject another header")
    func injection() {
        let text = written {
            $0.appendHTTPHead(
                status: 200, headers: [HTTPHeader("x", "a\r\nset-cookie: b")], bodyLength: 0,
                keepsAlive: true)
        }
        #expect(text.contains("x: a  set-cookie: b\r\n"))
    }
}
