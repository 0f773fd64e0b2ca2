import GrepvineDistCore
import GrepvineJSON
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineHTTP
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Filters, order and counts over Redis, HTTP and MCP")
struct RecordQueryTests {
    private let http = TestHTTPClient(TestNode { $0.allowsMCPWrites = true })

    private func put(_ values: [String]) {
        for (index, value) in values.enumerated() {
            http.call("PUT /v1/keys/a/\(index)", ["Content-Type: text/plain"], body: value)
            http.test.advance(.milliseconds(2))
        }
    }

    @Test("an absolute time needs a zone and a valid date")
    func times() {
        for text in ["2024-02-29T23:30:05.6Z", "2024-03-01 01:00:05.60099+01:30"] {
            #expect(GrepvineTime(rfc3339: text)?.rfc3339 == "2024-02-29T23:30:05.600Z")
        }
        #expect(GrepvineTime(rfc3339: "1969-12-31t23:00:00-01:00")?.milliseconds == 0)
        for text in ["", "2024-02-29T23:30:05", "2023-02-29T00:00:00Z", "2024-01-01T00:00:00.Z"] {
            #expect(GrepvineTime(rfc3339: text) == nil)
        }
    }

    @Test("counts precede the summary and need no pattern")
    func counts() throws {
        put(["x", "x y", "z"])
        #expect(http.get("/v1/grep?total&not=y").lines.first == #"{"type":"total","count":2}"#)
        let lines = http.get("/v1/grep?pattern=x&countby=match").lines
        #expect(lines.count == 2 && lines.first == #"{"type":"group","value":"x","count":2}"#)
        #expect(http.get("/v1/grep?total&follow").status == 400)
        let cut = try http.tool("grep", #""pattern":"\\w","count_by":"match","limit":1"#)
        #expect(!cut.isComplete && cut.text.hasSuffix("2 \"x\""))
        let redis = TestRedisClient(http.test)
        _ = redis.call("SELECT", "1")
        _ = redis.complete(["SET", "b:1", "x"])
        #expect(redis.complete(["GREP", "x", "TOTAL"]).hasPrefix("*2\r\n:1\r\n*24\r\n"))
        #expect(redis.complete(["GREP", "x", "COUNTBY", "prefix"]).contains("$2\r\nb:\r\n:1\r\n"))
    }

    @Test("top ranks the keys of a prefix, with or without sizes", arguments: [true, false])
    func top(sizes: Bool) throws {
        put(["x", "yy"])
        http.feed("GET /v1/top?prefix=a/1&sizes=\(sizes) HTTP/1.1\r\nHost: a\r\n\r\n".utf8)
        http.test.advance(.milliseconds(10))
        let json = try #require(TestHTTPResponse(http.send("")).lines.first)
        #expect(json.hasPrefix(#"{"complete":true,"hot":[{"key":"a/1","#))
        #expect(json.contains(#""largest":[{"key":"a/1","type":"text","bytes":5}]"#) == sizes)
        #expect(http.get("/v1/top?limit=0").status == 400)
    }

    @Test("full MCP pages keep the order and the age", arguments: ["", "5s"])
    func pages(age: String) throws {
        http.call("PUT /v1/keys/old", ["Content-Type: text/plain"], body: "x")
        http.test.advance(.seconds(6))
        put(Array(repeating: String(repeating: "x", count: 500), count: 120))
        let pages = try http.pages(
            "grep", #""pattern":"x","order":"newest","newer_than":"\#(age)""#)
        let expected = (0..<120).reversed().map { "a/\($0)" } + (age.isEmpty ? ["old"] : [])
        #expect(pages.flatMap { $0.keys("documents") } == expected)
    }

    @Test("the MCP tool delete spares what its filters exclude")
    func delete() throws {
        put(["x", "x y", "z"])
        #expect(try http.tool("delete", #""key":"a/1","not":["y"]"#).error == "bad-request")
        #expect(try http.tool("delete", #""prefix":"a/","pattern":"y|""#).error == "bad-request")
        try http.tool("delete", #""prefix":"a/","older_than":"1h""#)
        try http.tool("delete", #""prefix":"a/","pattern":"x","not":["y"]"#)
        #expect(try http.tool("list").keys("keys") == ["a/1", "a/2"])
    }
}
