import GrepvineJSON
import Testing

@testable import GrepvineHTTP
@testable import NodeTestSupport

@Suite("Encoded values over Redis, HTTP and MCP")
struct EncodedValueTests {
    private let http = TestHTTPClient(TestNode())
    private let redis: TestRedisClient
    /// Base64 and zlib around two lines, of which the second is binary.
    private static let packed = "eJzLz0vlamDJS01NyUmdwgUAJJoE3A=="

    init() {
        redis = TestRedisClient(http.test)
        _ = redis.call("SET", "packed", Self.packed)
        _ = redis.call("SET", "xz", EncodedSample.xz)
    }

    @Test("GREP keeps its hits beside an unreadable value, and names their encodings")
    func redisGrep() {
        let reply = redis.call("GREP", "needle", "FILES")
        #expect(reply.hasPrefix("*2\r\n*1\r\n$6\r\npacked\r\n"))
        #expect(reply.contains("complete\r\n:0") && reply.contains("unreadable_values\r\n:1"))
        #expect(reply.hasSuffix("*3\r\n$6\r\npacked\r\n$6\r\nbase64\r\n$4\r\nzlib\r\n"))
        #expect(redis.call("GREP", "needle", "RAW").hasPrefix("*2\r\n*0\r\n"))
        #expect(redis.call("GREP", "^x", "KEYNAMES", "FILES").hasPrefix("*2\r\n*1\r\n$2\r\nxz"))
        #expect(redis.call("GREP", "", "UNREADABLE").hasPrefix("*2\r\n*1\r\n$2\r\nxz"))
        #expect(redis.call("GREP", "a", "UNREADABLE").hasPrefix("-ERR"))
        #expect(redis.call("GREP", "a", "RAW", "KEYNAMES").hasPrefix("-ERR"))
    }

    @Test("an unreadable value makes an HTTP grep incomplete, but not a listing")
    func httpGrep() {
        let lines = http.get("/v1/grep?pattern=needle&files").lines
        #expect(lines.first == #"{"type":"document","key":"packed","encodings":["base64","zlib"]}"#)
        #expect(lines.last?.contains(#""unreadable_values":1"#) == true)
        #expect(http.get("/v1/keys").body?.contains(#""key":"xz""#) == true)
        #expect(http.test.samples[#"grep_incomplete_total{reason="unreadable"}"#] == "1")
    }

    @Test("a read decodes on request, and reports what it cannot decode")
    func httpRead() {
        #expect(http.get("/v1/keys/packed").body == Self.packed)
        let line = http.get("/v1/keys/packed?decode&lines=1")
        #expect(line.body == "one\n" && line[header: "grepvine-encodings"] == "base64, zlib")
        #expect(http.get("/v1/keys/absent?decode").status == 404)
        #expect(http.get("/v1/keys/xz?decode")[header: "grepvine-unreadable"] == "true")
        let xz: [UInt8] = [
            0xfd, 0x37, 0x7a, 0x58, 0x5a, 0, 0, 4, 0xe6, 0xd6, 0xb4, 0x46, 2, 0, 33, 1,
        ]
        _ = http.send(TestHTTPClient.request("PUT /v1/keys/xz", [], body: xz))
        #expect(http.get("/v1/keys/xz?decode").status == 422)
    }

    @Test("MCP's grep and read show the same line of a binary value")
    func mcp() throws {
        let found = try http.tool("grep", #""pattern":"needle","raw":false,"key_names":false"#)
        let read = try http.tool("read", #""key":"packed""#)
        for result in [found, read] { #expect(result.text.hasSuffix(#"2:\x80\x04needle\x94"#)) }
        #expect(!found.isComplete && found.data?["unreadable_values"] == .number(1))
        #expect(read.isComplete && read["encoding"] == "escaped")
        #expect(try http.tool("read", #""key":"packed","decode":false"#)["content"] == Self.packed)
        #expect(try http.tool("read", #""key":"xz""#).isComplete == false)
    }

    @Test("a small or chunked hash is read as an object", arguments: [0, 5000])
    func hash(count: Int) throws {
        let others = (0..<count).flatMap { ["field \($0)", "the value of the field"] }
        _ = redis.complete(["HSET", "h", "cart", #"a:1:{s:2:"id";i:7;}"#] + others)
        #expect(http.get("/v1/keys/h?decode&path=$.cart.id").body == "7")
        #expect(try http.tool("read", #""key":"h""#).text.contains(#"1:{""#))
    }

    @Test("a small or chunked collection is read with grep's line numbers", arguments: [1, 5000])
    func collection(count: Int) throws {
        let others = (0..<count).map { "the element\nwith the number \($0)" }
        _ = redis.complete(["RPUSH", "list"] + others + [Self.packed])
        let line = #"\#(count + 1):one\n\x80\x04needle"#
        #expect(try http.tool("grep", #""pattern":"needle","prefix":"list""#).text.contains(line))
        #expect(
            try http.tool("read", #""key":"list","first_line":\#(count + 1)"#).text.contains(line))
    }
}
