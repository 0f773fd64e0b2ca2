import GrepvineDistCore
import GrepvineDocuments
import GrepvineJSON
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineHTTP
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("MCP tools on one node")
struct MCPToolTests {
    private let http = TestHTTPClient(TestNode { $0.allowsMCPWrites = true })

    private func put(_ key: String, _ value: String) {
        http.call("PUT /v1/keys/" + key, ["Content-Type: text/plain"], body: value)
    }

    private func stored(_ key: String) -> String? { http.get("/v1/keys/" + key).body }

    @Test("grep applies its options, and numbers lines as read does")
    func grep() throws {
        put("a/1.md", "one\r\u{2028}\nA.c\nthree\n")
        put("a/2.txt", "a.c")
        put("a/3.md", "abc")
        put("b/4.md", "a.c")
        let arguments = #""pattern":"a.c","prefix":"a/","glob":"*.md","literal":true,"#
        let found = try http.tool("grep", arguments + #""ignore_case":true,"context":1"#)
        #expect(found.keys("documents") == ["a/1.md"] && found.text.hasSuffix("2:A.c\n3-three"))
        #expect(found.text.hasPrefix("complete: true, missing: 0, cursor: null\n"))
        let line = try http.tool("read", #""key":"a/1.md","first_line":2,"last_line":2"#)
        #expect(line["content"] == "A.c\n" && line.data?["total_lines"] == .number(3))
        #expect(line["version"] == found.items("documents").first?["version"]?.string)
        #expect(try http.tool("read", #""key":"a/1.md","first_line":4"#).error == "bad-request")
        let counts = try http.tool("grep", #""pattern":"e","output":"counts""#)
        #expect(counts.text.hasSuffix("\na/1.md:2"))
        #expect(try http.tool("grep", #""pattern":"(""#).error == "bad-pattern")
    }

    @Test(
        "pages of grep are bounded, and have each matching line once", .long, arguments: [7, 1000])
    func grepPages(limit: Int) throws {
        let line = String(repeating: "x", count: 600) + "\n"
        let counts = [3, 150, 40, 40]
        for (index, count) in counts.enumerated() {
            put("\(index)", String(repeating: line, count: count))
        }
        let pages = try http.pages("grep", #""pattern":"x","limit":\#(limit)"#)
        let found = pages.flatMap { $0.items("documents") }.flatMap { document in
            (document["lines"]?.items ?? []).map { [document["key"], $0["line"]] }
        }
        let expected: [[JSONValue?]] = counts.enumerated().flatMap { index, count in
            (1...count).map { [.text("\(index)"), .number(Double($0))] }
        }
        #expect(found == expected && pages.allSatisfy { $0.text.utf8.count < MCPResult.maxBytes })
        let isSearching = http.test.hasOpenGreps
        #expect(!isSearching)
    }

    @Test("a huge line is cut around its match by grep, and read in whole characters")
    func hugeLine() throws {
        let side = String(repeating: "€", count: 20_000)
        let value = "a\n" + side + "needle" + side + "\nz"
        put("k", value)
        let text = try http.tool("grep", #""pattern":"needle""#).text
        #expect(text.utf8.count < 700 && text.contains("2:…€") && text.contains("€needle€"))
        let pages = try http.pages("read", #""key":"k""#)
        #expect(pages.compactMap { $0["content"] }.joined() == value)
        #expect(pages.map { $0.data?["first_line"] } == [1.0, 2, 2, 2, 2].map { .number($0) })
        put("k", value)
        let cursor = try #require(pages[0]["cursor"])
        #expect(
            try http.tool("read", #""key":"k","cursor":"\#(cursor)""#).error
                == "precondition-failed")
    }

    @Test("list pages through keys and folders")
    func list() throws {
        for key in ["a/1", "a/b/1", "a/b/2", "a/c", "b"] { put(key, "") }
        let pages = try http.pages("list", #""prefix":"a/","delimiter":"/","limit":1"#)
        let names = pages.flatMap { $0.keys("keys") + $0.items("prefixes").compactMap(\.string) }
        #expect(names == ["a/1", "a/b/", "a/c"])
        #expect(try http.tool("read", #""key":"b""#)["content"] == "")
    }

    @Test("binary values and unprintable keys round-trip, and a collection is not edited")
    func binary() throws {
        for key in ["%FF", "a%0Ab", "base64:"] { put(key, "") }
        let keys = try http.tool("list").keys("keys")
        #expect(keys == ["base64:YQpi", "base64:YmFzZTY0Og==", "base64:/w=="])
        try http.tool("write", #""key":"base64:/w==","content":"/wAK","encoding":"base64""#)
        let read = try http.tool("read", #""key":"base64:/w==""#)
        #expect(
            [read["content"], read["encoding"], read["content_type"]] == [
                "/wAK", "base64", "bytes",
            ])
        #expect(try http.tool("list").keys("keys") == keys)
        _ = TestRedisClient(http.test).call("RPUSH", "list", "x")
        #expect(try http.tool("read", #""key":"list","decode":false"#).error == "wrong-type")
        #expect(
            try http.tool("edit", #""key":"list","old_text":"x","new_text":"""#).error
                == "wrong-type")
    }

    @Test("a write, an edit or a delete at another version changes nothing")
    func conditions() throws {
        let create = #""key":"k","content":"a","if_absent":true"#
        let first = try #require(try http.tool("write", create)["version"])
        #expect(try http.tool("write", create).error == "precondition-failed")
        let atFirst = #""key":"k","version":"\#(first)""#
        let second = try #require(try http.tool("write", atFirst + #","content":"b""#)["version"])
        for (tool, rest) in [
            ("write", #","content":"c""#), ("edit", #","old_text":"b","new_text":"c""#),
            ("delete", ""),
        ] {
            #expect(try http.tool(tool, atFirst + rest).error == "precondition-failed")
        }
        #expect(stored("k") == "b")
        let deleted = try http.tool("delete", #""key":"k","version":"\#(second)""#)
        #expect(deleted.data?["deleted"] == .number(1))
        #expect(try http.tool("read", #""key":"k""#).error == "not-found")
    }

    @Test("a deletion by pattern removes only the matching elements of a list")
    func deletionOfElements() throws {
        let redis = TestRedisClient(http.test)
        _ = redis.complete(["RPUSH", "q/tasks", "for bob", "for ada", "for eve"])
        put("q/text", "for ada")
        let result = try http.tool("delete", #""prefix":"q/","pattern":"ada""#)
        #expect(result.data?["deleted"] == .number(2))
        #expect(redis.complete(["LLEN", "q/tasks"]) == ":2\r\n")
    }

    @Test("a deletion by pattern fails for a matching consumer group, and leaves its stream")
    func deletionOfGroups() throws {
        let redis = TestRedisClient(http.test)
        _ = redis.complete(["XADD", "q/mail", "*", "to", "bob"])
        _ = redis.complete(["XGROUP", "CREATE", "q/mail", "ada", "0"])
        let result = try http.tool("delete", #""prefix":"q/","pattern":"ada""#)
        #expect(result.error == "bad-request" && result.text.contains("XGROUP"))
        #expect(redis.complete(["XLEN", "q/mail"]) == ":1\r\n")
    }

    @Test("an edit needs one occurrence, and keeps the type and the expiry")
    func edit() throws {
        try http.tool("write", #""key":"k","content":"[1,1,2]","content_type":"json","ttl":"1h""#)
        let before = try http.tool("read", #""key":"k""#)
        http.test.advance(.seconds(1))
        for (old, code) in [("1", "ambiguous-match"), ("3", "no-match"), ("2", "invalid-json")] {
            let result = try http.tool("edit", #""key":"k","old_text":"\#(old)","new_text":"x""#)
            #expect(result.error == code && result.text.hasSuffix("nothing was written"))
        }
        let all = try http.tool(
            "edit", #""key":"k","old_text":"1,","new_text":"","replace_all":true"#)
        let after = try http.tool("read", #""key":"k""#)
        #expect(all.data?["replacements"] == .number(2) && all["version"] == after["version"])
        #expect(after["content"] == "[2]" && after["content_type"] == "json")
        #expect(after["expires_at"] != nil && after["expires_at"] == before["expires_at"])
    }

    @Test("the search of an edit agrees with the standard library's")
    func search() throws {
        let texts = (2..<128).map { Array(String($0, radix: 2).utf8.dropFirst()) }
        for old in texts.prefix(30) {
            let edit = try TextEdit(old: old, new: [7], replacesAll: true)
            for text in texts {
                #expect(
                    (try? edit.applied(to: text).value) ?? text == text.replacing(old, with: [7]))
            }
        }
        let edit = try TextEdit(old: [0], new: Array(repeating: 1, count: 5000), replacesAll: true)
        #expect(throws: GrepvineError.self) {
            try edit.applied(to: Array(repeating: 0, count: 5000))
        }
    }

    @Test("writes and edits obey the schema and the lifetime of the prefix")
    func rules() throws {
        var settings = ClusterSettings()
        let schema = #"{"type":"object","required":["id"],"properties":{"n":{"default":7}}}"#
        let rule = PrefixRule(lifetime: .limited(.seconds(60)), validation: .schema(schema))
        settings.rules[Array("r/".utf8).hexadecimal] = rule.encoded
        http.test.node.context.apply(settings)
        #expect(try http.tool("write", #""key":"r/a","content":"{}""#).error == "schema-violation")
        try http.tool("write", #""key":"r/a","content":"{\"id\":1}""#)
        let edit = try http.tool("edit", #""key":"r/a","old_text":"id","new_text":"x""#)
        #expect(edit.error == "schema-violation" && stored("r/a") == #"{"id":1,"n":7}"#)
        #expect(http.get("/v1/keys/r/a")[header: "grepvine-ttl"] == "60000ms")
    }

    @Test("a delete by prefix is bounded, and says that keys are left")
    func deletePrefix() throws {
        let pairs = (0...MCPPrefixDelete.maxKeys).flatMap { ["a/\($0)", "v"] } + ["ab", "v"]
        _ = TestRedisClient(http.test).complete(["MSET"] + pairs)
        let results = try (0..<2).map { _ in try http.tool("delete", #""prefix":"a/""#) }
        #expect(results.map { $0.data?["deleted"] } == [.number(1000), .number(1)])
        #expect(results.map(\.isComplete) == [false, true])
        #expect(try http.tool("delete", #""prefix":"""#).error == "bad-request")
        #expect(try http.tool("delete", #""prefix":"@db1""#).error == "bad-request")
        #expect(try http.tool("list").keys("keys") == ["ab"])
    }
}
