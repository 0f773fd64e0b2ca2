import GrepvineDistCore
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineFrontends
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Grep over HTTP")
struct HTTPGrepTests {
    static func node() -> TestNode {
        let test = TestNode()
        let client = TestRedisClient(test)
        _ = client.call("SET", "a/1", "one needle\ntwo\nthree \"needle\"\\\t\n")
        _ = client.call("SET", "a/2", "nothing\n")
        _ = client.call("SET", "b/é", "two\nfour\nneedle")
        return test
    }

    static let summary =
        "{\"type\":\"summary\",\"complete\":true,\"missing\":[],\"reasons\":[],"
        + "\"deadline_passed\":false,"

    @Test("each hit is a line of JSON, and the last line is the summary")
    func records() {
        let response = TestHTTPClient(Self.node()).get("/v1/grep?pattern=needle")
        #expect(response.status == 200)
        #expect(response.head.contains("\r\ncontent-type: application/x-ndjson"))
        let expected = [
            #"{"type":"match","key":"a/1","line":1,"offset":0,"#
                + #""text":"one needle","matches":[[4,10]]}"#,
            #"{"type":"match","key":"a/1","line":3,"offset":15,"#
                + #""text":"three \"needle\"\\\t","matches":[[7,13]]}"#,
            #"{"type":"match","key":"b/é","line":3,"offset":9,"text":"needle","matches":[[0,6]]}"#,
        ]
        #expect(Array(response.lines.dropLast()) == expected)
        let last = response.lines.last ?? ""
        #expect(
            last.hasPrefix(
                Self.summary
                    + "\"limit_reached\":false,\"cursor\":null,\"documents\":2,\"lines\":3,"))
        #expect(last.hasSuffix(",\"elapsed_ms\":0}"))
    }

    @Test(
        "GET query parameters and a POST body give the same result",
        arguments: [
            ("pattern=needle&count", "{\"pattern\":\"needle\",\"count\":true}"),
            (
                "pattern=NEEDLE&ignorecase=1&files=true",
                "{\"pattern\":\"NEEDLE\",\"ignorecase\":true,\"files\":true,\"word\":false}"
            ),
            (
                "pattern=four&context=1&prefix=b/%C3%A9&word=0",
                "{\"pattern\":\"four\",\"context\":1,\"prefix\":\"b/\\u00e9\"}"
            ),
            (
                "pattern=e&glob=*1&glob=!b/*&limit=2&timeout=5000",
                "{\"limit\":2,\"glob\":[\"*1\",\"!b/*\"],\"timeout\":5e3,\"pattern\":\"e\"}"
            ),
            ("pattern=two+%7Cneedle&fixed", "{\"pattern\":\"two |needle\",\"fixed\":true}"),
        ])
    func sameEitherWay(_ query: String, _ body: String) {
        let http = TestHTTPClient(Self.node())
        let get = http.get("/v1/grep?\(query)")
        let post = http.post("/v1/grep", body)
        #expect(get.status == 200 && post.status == 200)
        #expect(get.body == post.body && get.lines.last?.hasPrefix(Self.summary) == true)
    }

    @Test("counts, keys and context lines have their own record types")
    func forms() {
        let http = TestHTTPClient(Self.node())
        let counts = [
            #"{"type":"count","key":"a/1","lines":2}"#, #"{"type":"count","key":"b/é","lines":1}"#,
        ]
        let counted = http.get("/v1/grep?pattern=needle&count").lines
        #expect(Array(counted.dropLast()) == counts)
        let keys = [#"{"type":"document","key":"a/1"}"#, #"{"type":"document","key":"b/é"}"#]
        let listed = http.get("/v1/grep?pattern=needle&files").lines
        #expect(Array(listed.dropLast()) == keys)
        let context = http.get("/v1/grep?pattern=four&before=1").lines
        #expect(
            context.first?.hasPrefix("{\"type\":\"context\",\"key\":\"b/é\",\"line\":1") == true)
        let limited = http.get("/v1/grep?pattern=needle&limit=1").lines
        #expect(limited.count == 2 && limited[1].contains("\"limit_reached\":true"))
        let cursor = limited[1].split(separator: "\"cursor\":\"").last?.prefix { $0 != "\"" } ?? ""
        let rest = http.get("/v1/grep?pattern=needle&cursor=\(cursor)").lines
        #expect(rest.count == 3 && rest[0].contains("\"line\":3,"))
        let post = http.post("/v1/grep", "{\"cursor\":\"\(cursor)\",\"pattern\":\"needle\"}")
        #expect(post.lines == rest)
    }

    @Test("keys and lines that are not UTF-8 are returned in base64")
    func binary() {
        let test = TestNode()
        let bytes: [UInt8] = [0x6e, 0xff, 0xfe, 0x00]
        let set = Array("*3\r\n$3\r\nSET\r\n$2\r\n".utf8) + [0xc3, 0x28] + Array("\r\n$4\r\n".utf8)
        #expect(TestRedisClient(test).send(set + bytes + Array("\r\n".utf8)) == "+OK\r\n")
        let lines = TestHTTPClient(test).get("/v1/grep?pattern=n").lines
        let expected =
            #"{"type":"match","key_bytes":"wyg=","line":1,"offset":0,"bytes":"bv/+AA==","#
            + #""matches":[[0,1]]}"#
        #expect(lines.first == expected)
    }

    @Test(
        "a record has at most 10,000 match ranges, and says if there are more",
        arguments: [(10_000, "]}"), (10_001, #"],"matches_truncated":true}"#)])
    func manyMatches(_ length: Int, _ end: String) throws {
        let test = TestNode()
        _ = TestRedisClient(test).call("SET", "k", String(repeating: "a", count: length))
        let record = try #require(TestHTTPClient(test).get("/v1/grep?pattern=a").lines.first)
        #expect(record.contains(#""matches":[[0,1],[1,2],"#))
        #expect(record.hasSuffix("[9999,10000]" + end))
    }

    @Test("HEAD returns the same status as GET and leaves no search running")
    func head() {
        let test = Self.node()
        let http = TestHTTPClient(test)
        let good = http.send("HEAD /v1/grep?pattern=a HTTP/1.1\r\nHost: a\r\n\r\n")
        #expect(good.hasPrefix("HTTP/1.1 200 OK\r\n") && good.hasSuffix("chunked\r\n\r\n"))
        let bad = http.send("HEAD /v1/grep?pattern=( HTTP/1.1\r\nHost: a\r\n\r\n")
        #expect(bad.hasPrefix("HTTP/1.1 400 ") && bad.hasSuffix("\r\n\r\n"))
        #expect(!test.hasOpenGreps)
        #expect(http.get("/livez").body == "ok\n")
    }

    @Test("an HTTP/1.0 response is not chunked and ends by closing the connection")
    func http10() {
        let http = TestHTTPClient(Self.node())
        let text = http.send(
            "GET /v1/grep?pattern=needle&files HTTP/1.0\r\nConnection: keep-alive\r\n\r\n")
        let response = TestHTTPResponse(text)
        #expect(!response.head.contains("chunked") && response.head.contains("connection: close"))
        #expect(response.lines.count == 3 && http.isClosing)
    }

    /// Returns a node with ten documents of 10,000 hits each, about 9 MB of JSON.
    private static func large(
        _ configure: (inout NodeConfiguration) -> Void = { _ in }
    ) -> TestNode {
        let test = TestNode(configure)
        let client = TestRedisClient(test)
        let value = String(repeating: "needle in hay\n", count: 10_000)
        for key in 10..<20 { #expect(client.call("SET", "k\(key)", value) == "+OK\r\n") }
        return test
    }

    private static let search = Array(
        "GET /v1/grep?pattern=needle HTTP/1.1\r\nHost: a\r\n\r\n".utf8)

    @Test("a slow client gets every hit while little output is buffered (W6)", .long)
    func slowReader() throws {
        let http = TestHTTPClient(Self.large())
        http.feed(Self.search + Array("GET /livez HTTP/1.1\r\nHost: a\r\n\r\n".utf8))
        #expect(http.isStreaming)
        #expect(http.bufferedBytes < IOBuffer.outputHighWaterMark + (128 << 10))
        let text = http.takeAll(300_000)
        let end = try #require(text.firstRange(of: "0\r\n\r\nHTTP/1.1 200 OK"))
        let response = TestHTTPResponse(String(text[..<end.lowerBound]) + "0\r\n\r\n")
        #expect(response.lines.count == 10 * 10_000 + 1)
        #expect(response.lines.last?.contains("\"documents\":10,\"lines\":100000,") == true)
        #expect(text.hasSuffix("ok\n"))
    }

    @Test("a client disconnect cancels the search (G3)")
    func disconnect() {
        let test = Self.large()
        let http = TestHTTPClient(test)
        http.feed(Self.search)
        #expect(http.isStreaming && test.hasOpenGreps)
        http.close()
        #expect(!test.hasOpenGreps && test.cancelledSearches == 1)
    }

    @Test("an aborted response ends with an error record and no summary", .long)
    func brokenOff() {
        let test = Self.large()
        let http = TestHTTPClient(test)
        http.feed(Self.search)
        test.advance(.seconds(200))
        let response = TestHTTPResponse(http.takeAll())
        #expect(response.status == 200)
        #expect(
            response.lines.last?.hasPrefix("{\"type\":\"error\",\"code\":\"unknown-stream\",")
                == true
        )
        #expect(response.lines.contains { $0.hasPrefix("{\"type\":\"summary\"") } == false)
        #expect(http.get("/livez").body == "ok\n")
    }

    @Test("a grep over the concurrency limit is rejected with 503", .long)
    func overloaded() {
        let test = Self.large { $0.limits.maxConcurrentGreps = 1 }
        let first = TestHTTPClient(test)
        first.feed(Self.search)
        let client = TestRedisClient(test)
        #expect(
            client.call("GREP", "needle").hasPrefix(
                "-OOM too many concurrent greps on this node, the limit is 1 "))
        let second = TestHTTPClient(test).get("/v1/grep?pattern=needle")
        #expect(second.status == 503 && second.head.contains("\r\nretry-after: 1"))
        first.close()
        #expect(client.call("GREP", "needle", "COUNT").hasPrefix("*2\r\n*10\r\n"))
    }
}
