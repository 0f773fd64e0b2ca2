import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineSearch

/// Tests the filters that select the documents to search: key globs, JSON paths and metadata.
struct FilterTests {
    static let document = """
        {"level": "error", "n": 3.5, "ok": true, "none": null, "tags": ["a", "b"],
         "user": {"name": "Ann \\u00e9\\n", "ids": [1, 20, 300]}, "dotted.name": {"x": []},
         "deep": [{"level": "info"}, [{"n": -2e3}]], "emoji": "\\ud83d\\ude00"}
        """

    static let pathCases: [(String, Bool)] = [
        ("$", true), ("$.level", true), ("$.missing", false), ("$.level == 'error'", true),
        ("$.level == \"info\"", false), ("$..level == 'info'", true), ("$.level != 'error'", false),
        ("$.n > 3", true), ("$.n >= 3.5", true), ("$.n < 3.5", false), ("$.n == 3.5", true),
        ("$.ok == true", true), ("$.ok == false", false), ("$.none == null", true),
        ("$.none", true), ("$.tags[0] == 'a'", true), ("$.tags[2]", false),
        ("$.tags[*] == 'b'", true), ("$.tags == 'b'", false), ("$.user.name == 'Ann é\\n'", true),
        ("$.user.ids[*] > 200", true), ("$.user.ids[*] > 300", false), ("$.user.*", true),
        ("$['dotted.name'].x", true), ("$.deep[1][0].n <= -2000", true), ("$..n == -2000", true),
        ("$.*.name", true), ("$.emoji == '😀'", true), ("$.level > 5", false), ("$..x[0]", false),
    ]

    @Test("a JSON path selects and compares the expected values", arguments: pathCases)
    func jsonPaths(_ text: String, _ isFound: Bool) throws {
        let path = try JSONFilter(text)
        #expect(path.matches(Self.document) == isFound, "\(text)")
    }

    @Test("a document that is not a single valid JSON text never matches")
    func notJSON() throws {
        let path = try JSONFilter("$")
        let broken = [
            "", "{", "{\"a\":1}x", "[1,]", "{\"a\" 1}", "\"\u{1}\"", "01", "1.", "tru", "[1 2]",
            "\"\\x\"", "{\"a\":1,}", "nul", "+1", "\"", String(repeating: "[", count: 100_000),
        ]
        for text in broken {
            #expect(!path.matches(text), "\(text.prefix(20))")
        }
        for text in ["0", " [ ] ", "\"\\ud800\"", "-1.5E+3", "{\"a\":{}}", "null\n"] {
            #expect(path.matches(text), "\(text)")
        }
    }

    @Test(
        "a malformed JSON path is rejected",
        arguments: ["", "a", "$.", "$[", "$[x]", "$.a ==", "$.a = 1"])
    func badPaths(_ text: String) {
        #expect(throws: PatternError.self) { try JSONFilter(text) }
    }

    @Test(
        "JSON paths joined by && must all match",
        arguments: [
            ("$.n > 3 && $.ok == true", true), ("$.n>3&&$.ok==false", false),
            ("$.level && $.none && $.missing", false), ("$.tags[*] == 'a' && $.tags[*]=='b'", true),
            ("$.level == 'a && $.n' ", false), ("$['x && y']", false), ("$ && $.user", true),
        ])
    func joinedPaths(_ text: String, _ isFound: Bool) throws {
        let document = Array(Self.document.utf8)
        #expect(try JSONFilter(text).matches(document.span.bytes) == isFound)
    }

    @Test(
        "a malformed conjunction of JSON paths is rejected",
        arguments: ["$ &&", "&& $", "$ & $", "$ $", "$.a == 1 $.b", "$.a == 1 | $.b", "$ && x"])
    func badConjunctions(_ text: String) {
        #expect(throws: PatternError.self) { try JSONFilter(text) }
    }

    @Test("a filter accepts at most 16 JSON paths")
    func manyPaths() throws {
        let paths = [String](repeating: "$", count: JSONFilter.maxPaths)
        _ = try JSONFilter(paths.joined(separator: "&&"))
        #expect(throws: PatternError.self) {
            try JSONFilter((paths + ["$"]).joined(separator: "&&"))
        }
    }

    @Test("corrupt JSON neither matches nor crashes", arguments: 0..<4)
    func corruptJSON(seed: Int) throws {
        var random = SeededGenerator(testSeed: UInt64(seed))
        let path = try JSONFilter("$..name == 'x'")
        for _ in 0..<300 {
            var bytes = Array(Self.document.utf8)
            for _ in 0..<Int.random(in: 1...4, using: &random) {
                let offset = Int.random(in: 0..<bytes.count, using: &random)
                bytes[offset] = UInt8.random(in: 0...255, using: &random)
            }
            bytes.removeLast(Int.random(in: 0..<bytes.count, using: &random))
            let isMatch = path.matches(bytes.span.bytes)
            #expect(!isMatch)
        }
    }

    @Test("a document must satisfy every condition of a query")
    func selector() {
        var query = GrepQuery("x")
        query.keyPrefix = Array("logs/".utf8)
        query.filter.globs = ["*.json"]
        query.filter.contentType = .json
        query.filter.notBefore = GrepvineTime(milliseconds: 100)
        let selector = DocumentSelector(query)
        func admits(_ key: String, _ type: GrepvineContentType, _ time: Int64) -> Bool {
            Array(key.utf8).withUnsafeBytes {
                selector.admits(
                    key: $0, contentType: type, written: GrepvineTime(milliseconds: time))
            }
        }
        #expect(admits("logs/a.json", .json, 100))
        #expect(!admits("log/a.json", .json, 100))
        #expect(!admits("logs/a.txt", .json, 100))
        #expect(!admits("logs/a.json", .text, 100))
        #expect(!admits("logs/a.json", .json, 99))
    }

    @Test("a document must match both the JSON path and the pattern")
    func pathAndPattern() throws {
        var query = GrepQuery("Ann")
        query.filter.jsonPath = "$.level == 'error'"
        var matcher = try LineMatcher(query)
        func isFound(_ text: String) -> Bool {
            let document = Array(text.utf8)
            let hit = matcher.search(document.span.bytes, key: "k", version: .zero)
            return matcher.hasMatch(in: document.span.bytes) && hit != nil
        }
        #expect(isFound(Self.document))
        #expect(!isFound("{\"level\": \"info\", \"name\": \"Ann\"}"))
        #expect(!isFound("{\"level\": \"error\", \"name\": \"Bea\"}"))
    }
}

extension JSONFilter {
    fileprivate func matches(_ text: String) -> Bool {
        let document = Array(text.utf8)
        return matches(document.span.bytes)
    }
}
