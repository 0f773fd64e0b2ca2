import Testing

@testable import GrepvineSearch

struct JSONExpressionTests {
    @Test(
        "operators and search() have the meaning of RFC 9535",
        arguments: [
            ("$.n || $.x && $.y", true), ("($.n || $.x) && $.y", false), ("!$.x && $.y", false),
            ("!($.n==2)", true), ("$.x != 1", true), ("$.x[*] != 1", false),
            ("$.a||$.b||$.c||$.d||$.n", true), ("search($.n, '1')", false),
            ("!search($.x, '')", true), ("search($.s, 'a.b')", false),
            ("search($.s, 'b.c')", false),
            (#"search($.s, '^a\nb[^x]c\\.\d$')"#, true), ("search($.s, '^b')", false),
            ("search($.*, '^$')", true), ("search($.s, '[x&&a]')", true),
        ] as [(String, Bool)])
    func meaning(_ text: String, _ expected: Bool) throws {
        let document = Array(#"{"n":1,"s":"a\nb\rc.7","e":""}"#.utf8)
        let broken = Array(document.dropLast())
        let filter = try JSONFilter(text)
        let results = [filter.matches(document.span.bytes), filter.matches(broken.span.bytes)]
        #expect(results == [expected, false])
    }

    @Test(
        "an error says what to write or names the limit",
        arguments: [
            (".status", "$.status"), ("$.a =~ 'x'", "search("), ("!$.a == 1", "parentheses"),
            (String(repeating: "(", count: 33), "32"), ("search($, 'a{257}')", "256"),
            (#"$ == 'App\Jobs'"#, "escape"), (#"$['\ud800']"#, "escape"),
            (#"search($, '\bx')"#, "word boundary"), ("sum($.a) > 1", "sum()"),
            ("$.a.length() > 1", ".length()"), ("$.a in [1]", "in is not"), ("$[(1)]", "script"),
            ("$.a == [1]", "array"), ("@.a", "filter"), ("length($.a)", "compared"),
            ("$[?@.* == 1]", "singular"), ("length($.*) == 1", "singular"), ("$[01]", "zeros"),
            ("count(1) == 1", "path"), ("match($, 'a') == true", "values"), ("$.1", "['0']"),
            ("$" + String(repeating: "[?@", count: 33), "32"),
        ] as [(String, String)])
    func errors(_ text: String, _ hint: String) {
        let error = #expect(throws: PatternError.self) { try JSONFilter(text) }
        #expect(error?.message.contains(hint) == true)
    }

    @Test(
        "a string that is copied from a document into a condition equals itself",
        arguments: [#""Z\u00fcrich""#, #""\ud83d\uDE00""#, #""\b\f\n\r\t\/\\\"""#])
    func escapes(_ string: String) throws {
        let document = Array(string.utf8)
        let isUnequal = try JSONFilter("$ != \(string)").matches(document.span.bytes)
        #expect(!isUnequal)
    }

    @Test("joined filters keep their alternatives apart")
    func joined() throws {
        #expect(try JSONFilter.joined("$.a||$.b", "$.c||$.d") == "($.a||$.b) && ($.c||$.d)")
    }

    @Test(
        "an extractor yields the decoded values of valid JSON, and takes no comparison",
        arguments: [
            ("$.a", #"{"a":1,"\u0061":"\u00e9\n"}"#, ["é\n"]), ("$.a", #"{"a":1}x"#, []),
            ("$.a.b", #"{"a":{"b":1},"a":{}}"#, []), ("$[*]", "[1,2,", []),
            ("$[*]", #"["",null,1.0]"#, ["", "null", "1.0"]),
            ("$", #" { "a \" b": [1, true] } "#, [#"{"a \" b":[1,true]}"#]),
        ] as [(String, String, [String])])
    func extraction(_ path: String, _ document: String, _ expected: [String]) throws {
        var extractor = try JSONExtractor(path)
        var values: [String] = []
        let outcome = Array(document.utf8).withUnsafeBytes { bytes in
            extractor.forEachValue(in: bytes, .json) {
                values.append(String(decoding: $0, as: UTF8.self))
            }
        }
        #expect(values == expected && outcome == (expected.isEmpty ? .missing : .found))
        #expect(throws: PatternError.self) { try JSONExtractor(path + " == 1") }
    }
}
