import GrepvineDistCore
import GrepvineDocuments
import GrepvineSearch
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineHTTP
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Reading and writing keys over HTTP")
struct HTTPKeyTests {
    private let test = TestNode()
    private let http: TestHTTPClient
    private let redis: TestRedisClient

    init() {
        http = TestHTTPClient(test)
        redis = TestRedisClient(test)
    }

    @Test(
        "the path names the key byte for byte, and Redis sees the plain value",
        arguments: [
            ("a/b//c/", Array("a/b//c/".utf8)), (".hidden/../x", Array(".hidden/../x".utf8)),
            ("a%2Fb+c%20d", Array("a/b+c d".utf8)), ("%00%ff%0A", [0, 255, 10]),
        ])
    func keys(path: String, key: [UInt8]) {
        #expect(http.call("PUT /v1/keys/" + path, body: "value").status == 204)
        let get = Array("*2\r\n$3\r\nGET\r\n$\(key.count)\r\n".utf8) + key + [13, 10]
        #expect(redis.send(get) == "$5\r\nvalue\r\n")
        #expect(http.get("/v1/keys/" + path).body == "value")
        let head = http.call("HEAD /v1/keys/" + path)
        #expect(head[header: "content-length"] == "5" && head.body == "")
        #expect(http.call("DELETE /v1/keys/" + path).status == 204)
        #expect(http.get("/v1/keys/" + path).status == 404)
        #expect(http.call("DELETE /v1/keys/" + path).status == 404)
    }

    @Test(
        "a media type comes back as JSON, plain text or bytes, also after a conditional write",
        arguments: [
            ("application/json", GrepvineContentType.json), ("Application/LD+JSON; a=b", .json),
            ("text/html; charset=\"UTF-8\"", .text), ("image/svg+xml", .text),
            ("application/x-ndjson", .text), ("text/plain; charset=latin1", .bytes),
            ("image/png", .bytes), ("application/x-www-form-urlencoded", .bytes), ("", .bytes),
        ])
    func mediaTypes(sent: String, stored: GrepvineContentType) {
        http.call("PUT /v1/keys/a", ["Content-Type: " + sent], body: "[1]")
        http.call("PUT /v1/keys/b", ["Content-Type: " + sent, "If-None-Match: *"], body: "[1]")
        for response in [http.get("/v1/keys/a"), http.get("/v1/keys/b")] {
            #expect(response[header: "content-type"] == stored.mediaType)
            #expect(response[header: "x-content-type-options"] == "nosniff")
            #expect(response[header: "content-security-policy"]?.contains("sandbox") == true)
        }
    }

    @Test(
        "a bad request stores nothing",
        arguments: [
            ("?ttl=5", "A: b", 400), ("?ttl=0s", "A: b", 400), ("?tll=5s", "A: b", 400),
            ("?consistency=two", "A: b", 400), ("?consistency=all", "If-None-Match: *", 400),
            ("", "Grepvine-TTL: soon", 400), ("", "If-Match: abc", 400),
            ("", "If-Match: \"a\" \"b\"", 400), ("", "Grepvine-Session: !", 400),
            ("", "Content-Range: bytes 0-0/9", 400), ("", "Content-Type: application/json", 422),
            ("", "If-Match: *", 412),
            ("", "If-Unmodified-Since: Thu, 01 Jan 2026 00:00:00 GMT", 400),
        ])
    func refusals(query: String, header: String, status: Int) {
        #expect(http.call("PUT /v1/keys/k" + query, [header], body: "{").status == status)
        #expect(http.get("/v1/keys/k").status == 404)
    }

    @Test(
        "ingest refuses a precondition instead of overwriting the key",
        arguments: [
            "If-None-Match: *", "If-Match: *", "If-Unmodified-Since: Thu, 01 Jan 2026 00:00:00 GMT",
        ])
    func ingestPreconditions(header: String) {
        http.call("PUT /v1/keys/k", body: "old")
        let response = http.call("POST /v1/ingest?key=id", [header], body: #"{"id":"k"}"#)
        #expect(response.status == 422)
        #expect(http.get("/v1/keys/k").body == "old")
    }

    @Test("a value above max-value-size, a reserved key and a collection get clear errors")
    func limits() {
        let small = TestHTTPClient(TestNode { $0.limits.maxValueSize = 4 })
        #expect(small.call("PUT /v1/keys/k", body: "1234").status == 204)
        #expect(small.call("PUT /v1/keys/k", body: "12345").status == 413)
        #expect(http.call("PUT /v1/keys/%FFgrepvinex", body: "1").status == 400)
        _ = redis.call("RPUSH", "list", "a")
        let response = http.get("/v1/keys/list")
        #expect(response.status == 409 && response.body?.contains("holds a list") == true)
        #expect(http.call("DELETE /v1/keys/list", ["If-Match: *"]).status == 204)
    }

    @Test("a lifetime counts down, and an edit keeps it and the type unless it states others")
    func lifetimes() {
        func ttl() -> String? { http.get("/v1/keys/k")[header: "grepvine-ttl"] }
        http.call("PUT /v1/keys/k?ttl=10s", ["Grepvine-TTL: 1h", "Content-Type: text/plain"])
        test.advance(.seconds(1))
        #expect(ttl() == "9000ms")
        http.call("PUT /v1/keys/k", ["If-Match: *"], body: "edited")
        #expect(ttl() == "9000ms")
        #expect(
            http.get("/v1/keys/k")[header: "content-type"] == GrepvineContentType.text.mediaType)
        http.call("PUT /v1/keys/k?ttl=keep", body: "kept")
        #expect(ttl() == "9000ms")
        http.call("PUT /v1/keys/k?ttl=never", ["If-Match: *"])
        #expect(ttl() == nil)
        http.call("PUT /v1/keys/k", ["If-Match: *", "Grepvine-TTL: 2s"])
        #expect(ttl() == "2000ms")
        test.advance(.seconds(2))
        #expect(http.call("PUT /v1/keys/k", ["If-Match: *"]).status == 412)
    }

    @Test("an edit of a JSON document must be JSON, unless it states another type")
    func editOfJSON() {
        let line = "PUT /v1/keys/k"
        http.call(line, ["Content-Type: application/json"], body: "{}")
        #expect(http.call(line, ["If-Match: *"], body: "{").status == 422)
        #expect(http.call(line, ["If-Match: \"x\""], body: "{").status == 412)
        #expect(http.call(line, ["If-Match: *"], body: "[]").status == 204)
        #expect(http.get("/v1/keys/k")[header: "content-type"] == "application/json")
        #expect(
            http.call(line, ["If-Match: *", "Content-Type: text/csv"], body: "{").status == 204)
    }

    private static let patchType = "Content-Type: application/merge-patch+json"

    @Test("a patch changes an existing document, and keeps its type and expiry")
    func patch() throws {
        func status(_ body: String, _ headers: String...) -> Int? {
            http.call("PATCH /v1/keys/a", [Self.patchType] + headers, body: body).status
        }
        #expect([status("{}"), status("{}", "If-Match: *")] == [404, 412])
        http.call("PUT /v1/keys/a?ttl=1h", ["Content-Type: text/plain"], body: #"{"a": 1.0}"#)
        let old = http.get("/v1/keys/a")
        let match = "If-Match: " + (try #require(old[header: "etag"]))
        #expect([status(#"{"b":2}"#, match), status("1", match), status("{")] == [204, 412, 422])
        #expect(http.call("PATCH /v1/keys/a", body: "1").status == 415)
        let new = http.get("/v1/keys/a")
        #expect(new.body == #"{"a": 1.0,"b":2}"# && new[header: "grepvine-ttl"] != nil)
        #expect(new[header: "content-type"] == old[header: "content-type"])
        http.call("PUT /v1/keys/a", body: "text")
        #expect(status("{}") == 409 && http.get("/v1/keys/a?path=$").status == 409)
    }

    @Test("a singular path returns its value, and any other an array")
    func paths() {
        http.call("PUT /v1/keys/a", body: #"{"a": [1, 2]}"#)
        #expect(http.get("/v1/keys/a?path=$.a").body == "[1, 2]")
        #expect(http.get("/v1/keys/a?path=$..a").body == "[[1, 2]]")
        #expect(http.get("/v1/keys/a?path=$.b").status == 404)
        #expect(http.get("/v1/keys/a?path=a").status == 400)
        http.call("PUT /v1/keys/a", body: "[" + String(repeating: "0,", count: 5000) + "7]")
        #expect(http.get("/v1/keys/a?path=$%5B-1%5D").body == "7")
        #expect(http.get("/v1/keys/a?path=$.b").status == 404)
    }

    @Test("patches and JSON commands obey the rule of their prefix, also in a transaction")
    func editRules() {
        func run(_ words: String...) -> String { redis.send(TestRedisClient.command(words)) }
        var settings = ClusterSettings()
        let schema = #"{"required":["id"],"properties":{"n":{"default":7}}}"#
        let rule = PrefixRule(lifetime: .limited(.seconds(60)), validation: .schema(schema))
        settings.rules[Array("r/".utf8).hexadecimal] = rule.encoded
        test.node.context.apply(settings)
        #expect(run("JSON.SET", "r/a", "$", #"{"id":1}"#) == "+OK\r\n")
        #expect(run("TTL", "r/a") == ":60\r\n")
        let refused = http.call("PATCH /v1/keys/r/a", [Self.patchType], body: #"{"id":null}"#)
        #expect(refused.status == 422)
        _ = (run("MULTI"), run("JSON.DEL", "r/a", "$.id"), run("SET", "other", "1"))
        #expect(run("EXEC").hasPrefix("*2\r\n-ERR schema-violation: /id"))
        _ = run("HELLO", "3")
        #expect(run("JSON.NUMINCRBY", "r/a", "$.*", "1") == "*2\r\n:2\r\n:8\r\n")
    }

    @Test("the rules of a prefix give a lifetime and check the document")
    func rules() {
        var settings = ClusterSettings()
        let schema = #"{"required":["id"],"properties":{"n":{"default":7}}}"#
        let rule = PrefixRule(lifetime: .limited(.seconds(60)), validation: .schema(schema))
        settings.rules[Array("r/".utf8).hexadecimal] = rule.encoded
        test.node.context.apply(settings)
        for (key, headers) in [("r/a", []), ("r/b", ["If-None-Match: *"])] {
            let refused = http.call("PUT /v1/keys/" + key, headers, body: "{}")
            #expect(refused.status == 422 && refused.body?.contains("id") == true)
            http.call("PUT /v1/keys/" + key, headers, body: #"{"id":1}"#)
            let stored = http.get("/v1/keys/" + key)
            #expect(stored.body == #"{"id":1,"n":7}"#)
            #expect(stored[header: "content-type"] == "application/json")
            #expect(stored[header: "grepvine-ttl"] == "60000ms")
        }
        http.call("PUT /v1/keys/r/a?ttl=never", body: #"{"id":1}"#)
        #expect(http.get("/v1/keys/r/a")[header: "grepvine-ttl"] == nil)
    }

    @Test(
        "If-Match compares strongly and If-None-Match weakly",
        arguments: [
            ("If-Match: TAG", 200, 204), ("If-Match: \"a,b\" , TAG", 200, 204),
            ("If-Match: *", 200, 204), ("If-Match: W/TAG", 412, 412), ("If-Match: OLD", 412, 412),
            ("If-Match: \"x\"\r\nIf-Match: TAG", 200, 204), ("If-Match:", 412, 412),
            ("If-None-Match: OLD", 200, 204), ("If-None-Match: OLD, W/TAG", 304, 412),
            ("If-None-Match: *", 304, 412), ("If-Match: TAG\r\nIf-None-Match: TAG", 304, 412),
        ], ["PUT", "DELETE"])
    func preconditions(_ row: (header: String, read: Int, write: Int), method: String) throws {
        let old = try #require(http.call("PUT /v1/keys/k", body: "1")[header: "etag"])
        let tag = try #require(http.call("PUT /v1/keys/k", body: "2")[header: "etag"])
        let headers = [row.header.replacing("TAG", with: tag).replacing("OLD", with: old)]
        let read = http.call("GET /v1/keys/k", headers)
        #expect(read.status == row.read && read[header: "etag"] == tag)
        let write = http.call(method + " /v1/keys/k", headers, body: "3")
        #expect(write.status == row.write)
        #expect(
            http.get("/v1/keys/k")[header: "etag"]
                == (row.write == 412 ? tag : write[header: "etag"]))
    }

    @Test(
        "a range selects bytes, and one that cannot be parsed is ignored",
        arguments: [
            ("bytes=1-2", 206, "12"), ("bytes=3-", 206, "34"), ("bytes=-2", 206, "34"),
            ("bytes=-9", 206, "01234"), ("bytes=4-99999999999999999999", 206, "4"),
            ("bytes=5-", 416, nil), ("bytes=-0", 416, nil), ("bytes=2-1", 200, "01234"),
            ("bytes=0-0,2-2", 200, "01234"), ("rows=1-2", 200, "01234"),
        ])
    func ranges(range: String, status: Int, body: String?) throws {
        let tag = try #require(http.call("PUT /v1/keys/k", body: "01234")[header: "etag"])
        let response = http.call("GET /v1/keys/k", ["Range: " + range, "If-Range: " + tag])
        #expect(response.status == status && body ?? response.body == response.body)
        // Each digit is its own offset.
        let offsets = body.map { "\($0.prefix(1))-\($0.suffix(1))" } ?? "*"
        #expect(response[header: "content-range"] == (status == 200 ? nil : "bytes \(offsets)/5"))
        #expect(
            http.call("GET /v1/keys/k", ["Range: " + range, "If-Range: W/" + tag]).status == 200)
    }

    @Test(
        "lines have the numbers that grep gives them",
        arguments: ["a\nb\nc", "a\n\n\nb\n", "a\r\nb\rc\u{c}d\u{2028}e\n\0f", "\n", ""])
    func lines(document: String) throws {
        http.call("PUT /v1/keys/k", body: document)
        var matcher = try LineMatcher(GrepQuery(""))
        let bytes = Array(document.utf8)
        let lines = matcher.search(bytes.span.bytes, key: "k", version: .zero)?.lines ?? []
        for line in lines {
            let one = http.get("/v1/keys/k?lines=\(line.number)")
            #expect(one.body.map { Array($0.utf8) } == line.bytes + (line.hasLineFeed ? [10] : []))
            let rest = http.get("/v1/keys/k?lines=\(line.number)-")
            #expect(rest.body.map { Array($0.utf8) } == Array(bytes[line.offset...]))
            #expect(
                rest[header: "grepvine-lines"] == "\(line.number)-\(lines.count)/\(lines.count)")
        }
        let beyond = http.get("/v1/keys/k?lines=\(lines.count + 1)-99")
        #expect(beyond.status == 416 && beyond[header: "grepvine-lines"] == "*/\(lines.count)")
        #expect(http.get("/v1/keys/k?lines=0-1").status == 400)
    }

    @Test("PROPFIND says that a folder is a collection, and nothing about keys")
    func folders() {
        let response = http.call("PROPFIND /v1/keys/a&b/", ["Depth: 0"], body: "<propfind/>")
        #expect(response.status == 207)
        for part in ["<D:collection/>", "<D:getlastmodified>", "/v1/keys/a&#38;b/<"] {
            #expect(response.body?.contains(part) == true)
        }
        #expect(http.call("PROPFIND /v1/keys/a", ["Depth: 0"]).status == 400)
        #expect(http.call("PROPFIND /v1/keys/a/", ["Depth: 1"]).status == 400)
    }

    @Test("a token reaches only its keys, and a precondition needs the right to read (U1)")
    func permissions() throws {
        let node = try SecureTestNode()
        let http = TestHTTPClient(node.test)
        func header(_ rules: [String]) throws -> [String] {
            ["Authorization: Bearer " + (try node.token(rules))]
        }
        let writer = try header(Role.write.rules(prefixes: ["team/"]))
        let reader = try header(Role.read.rules(prefixes: ["team/"]))
        let blind = try header(["%W~team/*", "+@all"])
        for method in ["PUT", "GET", "HEAD", "DELETE"] {
            #expect(http.call(method + " /v1/keys/team/k").status == 401)
            #expect(http.call(method + " /v1/keys/other/k", writer).status == 403)
            let reads = method == "GET" || method == "HEAD"
            #expect(http.call(method + " /v1/keys/team/k", reads ? blind : reader).status == 403)
            #expect(http.call(method + " /v1/keys/team/k", blind + ["If-Match: *"]).status == 403)
            #expect(http.call(method + " /v1/keys/team/k", writer).status == (reads ? 200 : 204))
        }
        let listing = try #require(http.call("GET /v1/keys?delimiter=/", reader).body)
        #expect(listing == #"{"keys":[],"prefixes":[{"prefix":"team/"}],"cursor":null}"# + "\n")
        #expect(http.call("GET /v1/keys?prefix=other", reader).body?.contains("other") == false)
    }
}
