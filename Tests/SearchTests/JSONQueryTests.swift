import GrepvineDistCore
import Testing

@testable import GrepvineSearch

/// Returns a text as a JSON string.
func jsonString(_ text: String) -> String {
    let escapes: [Unicode.Scalar: String] = [
        "\"": "\\\"", "\\": "\\\\", "\n": "\\n", "\r": "\\r", "\t": "\\t",
    ]
    return "\"" + text.unicodeScalars.map { escapes[$0] ?? String($0) }.joined() + "\""
}

struct JSONQueryTests {
    private func test(_ condition: String, _ document: String, isFields: Bool = false) throws
        -> Bool?
    {
        let filter = try JSONFilter(condition)
        return Array(document.utf8).withUnsafeBytes { filter.test($0, isFields ? .fields : .json) }
    }

    @Test(
        "a query selects the nodes of RFC 9535 in order, and enters no string",
        arguments: [
            ("$.n[-1, 0, 0, 9]", "8 5 5"), ("$.n[1:-1]", "6 7"), ("$.n[::-2]", "8 6"),
            ("$.n[::0]", ""), ("$.n[-9:9:3]", "5 8"), ("$.o[0][*]", #"1 "é""#), ("$..k", "1 1.0 2"),
            ("$.o[?@ == $.o[0]].k", "1 1.0"), ("$.o[?@.t == @.none].k", "2"), ("$.s[0]", ""),
            ("$.o[?length(@.t) == 1].k", "1 1.0"), ("$.o[?count(@.*) < 2].k", "2"),
            ("$.o[?value(@.*) > 0].k", "2"), ("$[?match(@, '.1')]", ""),
            ("$[?search(@, $.s)]", #""[1]""#), ("$[?@[?@ > 7]][0]", "5"),
        ] as [(String, String)])
    func nodes(_ path: String, _ expected: String) throws {
        let text = Array(
            #"{"n":[5,6, 7 ,8],"o":[{"k":1,"t":"é"},{"t":"\u00e9","k":1.0},{"k":2}],"s":"[1]"}"#
                .utf8)
        let ranges = try text.withUnsafeBytes { try JSONQuery(path).ranges(in: $0) }
        let values = ranges?.map { String(decoding: text[$0], as: UTF8.self) }
        #expect(values?.joined(separator: " ") == expected)
    }

    @Test("a descendant segment visits a container before its children, and these in order")
    func descendants() throws {
        let text = Array("[1,[2,[3],[4]],[5,[6]]]".utf8)
        let ranges = try text.withUnsafeBytes { try JSONQuery("$..[0]").ranges(in: $0) }
        #expect(ranges?.flatMap { text[$0] } == Array("123456".utf8))
    }

    @Test(
        "a filter evaluates what does not depend on its child only once",
        arguments: [
            "@.n == length($.items)", "@.n == length($.text)", "@.n == 4000 && @.s != $.text",
            "search($.text, 'y') && @.n == 4000", "$.items == $.copy && @.n == 4000",
            "@ != $ && @.n == 4000", "$.items != @.a && @.n == 4000",
        ])
    func absoluteOperands(_ filter: String) throws {
        let items =
            "[" + (1...4000).map { #"{"n":\#($0),"s":"x","a":[]}"# }.joined(separator: ",") + "]"
        let long = String(repeating: "x", count: filter.contains("length") ? 3999 : 199_999) + "y"
        let text = Array(#"{"items":\#(items),"copy":\#(items),"text":"\#(long)"}"#.utf8)
        let query = try JSONQuery("$.items[?\(filter)].n")
        // One of eight shares of the limit is enough for one pass, but not for one for each item.
        let ranges = text.withUnsafeBytes { query.ranges(in: $0, sharingWorkAmong: 8) }
        #expect(ranges?.flatMap { text[$0] } == Array("4000".utf8))
    }

    @Test(
        "a path reads a document once at any depth",
        arguments: ["$..total", "$" + String(repeating: ".a", count: 50) + "..total"])
    func depth(_ path: String) throws {
        let inner = #"{"text":"\#(String(repeating: "x", count: 100_000))", "total": 7}"#
        let text = Array(
            (String(repeating: #"{"a": "#, count: 100) + inner + String(repeating: "}", count: 100))
                .utf8)
        let query = try JSONQuery(path)
        // This share of the limit allows for reading the document ten times.
        let ranges = text.withUnsafeBytes { query.ranges(in: $0, sharingWorkAmong: 100) }
        #expect(ranges?.flatMap { text[$0] } == Array("7".utf8))
    }

    @Test("a small document allows little work")
    func smallDocument() throws {
        let step = "[*,*,*,*,*,*,*,*]"
        #expect(try test("$" + String(repeating: step, count: 3), "[[[[1]]]]") == true)
        #expect(try test("$" + String(repeating: step, count: 4), "[[[[1]]]]") == nil)
    }

    @Test(
        "a text that resembles JSON and lacks a required string is not parsed",
        arguments: ["[0.5,?,1]", "[-1,?,1]\n", "{\r\n?\r\n}\r\n", "[ ? ]"])
    func unparsed(_ text: String) throws {
        #expect(try test("$.a", text) == false)
        #expect(try test("!$.a", text) == nil)
    }

    @Test("a serialized string is found at every offset, also after other escapes")
    func offsets() {
        for (before, after) in (0..<40).flatMap({ [($0, 0), ($0, 20)] }) {
            let text =
                #"["\n:\t"# + String(repeating: " ", count: before) + #"s:1:\""#
                + String(repeating: " ", count: after)
            Array(text.utf8).withUnsafeBytes { bytes in
                let found = [#"s:1:\""#, #"s:2:\""#].map { bytes.contains($0.utf8) }
                #expect(found == [true, false])
                #expect(ValueForms(of: bytes) == .encoded)
            }
        }
    }

    @Test("only a query that ends in one name has a parent")
    func parent() throws {
        let (parent, name) = try #require(try JSONQuery("$.a").parentAndName)
        #expect(parent.isRoot && name == [97])
        for path in ["$", "$..a", "$[0]", "$['a','b']"] {
            #expect(try JSONQuery(path).parentAndName == nil)
        }
    }

    @Test(
        "a child segment and a descendant segment both step into a string",
        arguments: [
            #"a:2:{i:0;a:1:{i:0;i:4711;}i:1;a:1:{s:2:"ok";b:1;}}"#,
            "gASVLQAAAAAAAABdlChdlE1nEmF9lCiMAm9rlIiMBXF1ZXVllIwNbm90aWZpY2F0aW9uc5R1ZS4=",
            #"[[4711],{"ok":true}]"#, "W1s0NzExXSx7Im9rIjp0cnVlfV0=",
            "H4sIAAAAAAACA4uONjE3NIzVqVbKz1ayKikqTa2NBQAZB7WiFAAAAA==",
        ])
    func strings(_ content: String) throws {
        let document = #"{"body":\#(jsonString(content))}"#
        for condition in [
            "$.body[0][0] == 4711", "$.body[1].ok == true", "$.body[*].ok", "$.body[?@.ok]",
            "$..ok == true", "$.body..ok", "count($..ok) == 1", "!$..none",
            "$.body == \(jsonString(content))",
        ] {
            #expect(try test(condition, document) == true, "\(condition)")
        }
        #expect(try test("$[?@.ok]", jsonString(content)) == true)
        #expect(try test("$.body[1].ok", document, isFields: true) == true)
    }

    @Test("the index finds a value within strings at every depth", arguments: 0...3)
    func index(depth: Int) throws {
        let documents = [#"{"city":"Z\u00fcrich"}"#, #"{"city":"Bern"}"#].map { innermost in
            (0..<depth).reduce(innermost) { inner, _ in "[\(jsonString(inner))]" }
        }
        let condition = "$" + String(repeating: "[0]", count: depth) + ".city == 'Zürich'"
        var query = GrepQuery("")
        query.filter.jsonPath = condition
        let all = documents + repeatElement("{}", count: 16)
        #expect(try IndexedDocuments(all.map { Array($0.utf8) }).candidates(query) == [0])
        #expect(try documents.map { try test(condition, $0) } == [true, false])
    }

    @Test("a field that spells a number compares as a number and as a string")
    func fields() throws {
        let document = #"{"a":"9","b":"10","zip":"01","j":"[\"1\"]"}"#
        let condition = "$.a == 9.0 && $.a == '9' && $.a < $.b && $.zip != 1 && $.j[0] != 1"
        #expect(try test(condition, document, isFields: true) == true)
        #expect(try test("$.a == 9", document) == false)
    }

    @Test("a field that holds a serialized scalar stands for that scalar")
    func serializedFields() throws {
        let document = #"{"n":"i:7;","s":"s:1:\"7\";","j":"s:3:\"[1]\";"}"#
        let condition = "$.n == 7 && $.s == '7' && $.s != 7 && $.j[0] == 1 && $[?@ > 6]"
        #expect(try test(condition, document, isFields: true) == true)
    }

    @Test("a path does not enter base64 that is too short for the index to have seen it")
    func unprobed() throws {
        let inner = #"{"b":"eyJpZCI6NDcxMTAwMH0="}"#
        #expect(try test("$.b.id", inner, isFields: true) == true)
        #expect(try test("$.f.b.id", #"{"f":\#(jsonString(inner))}"#, isFields: true) == nil)
    }

    @Test(
        "bytes that are not decoded leave a condition untested, unless the rest decides it",
        arguments: [
            ("$.b != 'active'", nil), ("$.b == 'active'", nil), ("$.b > 1", nil), ("$.b.x", nil),
            ("$..x", nil), ("$.* == 'y'", nil), ("search($.b, 'act')", nil),
            ("length($.b) > 0", nil), ("count($.*.*) == 0", nil), ("$[?@ == 'y']", nil),
            ("$.a == 'x' && $.b.x", nil), ("$.b", true), ("$..a == 'x'", true),
            ("$.* == 'x'", true), ("$.b.x || $.a == 'x'", true), ("$.b.x && $.a == 'y'", false),
            ("$[?@ == 'x']", true), ("$.b == $.b", true),
        ] as [(String, Bool?)])
    func undecodedField(_ condition: String, _ expected: Bool?) throws {
        // The status as Kryo writes it, and as Protocol Buffers do.
        for bytes in [Array(#"\u0003activ"#.utf8) + [0xe5], Array(#"\u0012\u0006active"#.utf8)] {
            let document = Array(#"{"a":"x","b":""#.utf8) + bytes + Array(#""}"#.utf8)
            let filters = try [JSONFilter(condition), JSONFilter("!(\(condition))")]
            let results = document.withUnsafeBytes { text in filters.map { $0.test(text, .fields) }
            }
            #expect(results == [expected, expected.map(!)])
        }
    }

    @Test("neither a condition nor its negation holds for a document that cannot be tested")
    func untested() throws {
        let nested = String(repeating: "[", count: 200) + String(repeating: "]", count: 200)
        let strings = (0..<4).reduce("[1]") { inner, _ in "[\(jsonString(inner))]" }
        for (condition, document) in [
            ("$.a == 'x'", "[INFO] started [1]"), ("$.a", "{'a': 1}"), ("$..*..*..*..*", nested),
            ("$[0][0][0][0][0]", strings), ("match($, $)", #""a{2000}""#),
            ("$[0][0]", #"["H4sIAAAAAAACA4uONjE3NIzVqVbKz1ayKikqTa2N"]"#),
        ] {
            #expect(try test(condition, document) == nil, "\(condition)")
            #expect(try test("!(\(condition))", document) == nil, "\(condition)")
        }
        #expect(try test("match($, $)", #""(""#) == false)
    }
}
