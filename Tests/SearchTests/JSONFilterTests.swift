import GrepvineDistCore
import GrepvineDocuments
import TestSupport
import Testing

@testable import GrepvineSearch

/// Compares JSON filters with `JSONTree` on documents that spell their values in many ways.
struct JSONFilterTests {
    private struct Generator {
        var random: SeededGenerator

        static let texts = [
            "a", "a", "b", "ab", "a/b", "é", "😀", "\u{fffd}", "q\"", "\\u", "\n", "",
        ]
        static let numbers = [
            "0", "-0", "1", "1.0", "10e-1", "-1", "0.1", "1E-1", "0.10000000000000001", "12.5",
            "0.30000000000000004", "0.3", "9007199254740993", "9007199254740992",
        ]

        mutating func pick<Value>(_ values: [Value]) -> Value {
            values[Int.random(in: values.indices, using: &random)]
        }

        mutating func chance(_ count: Int) -> Bool { random.next() % UInt64(count) == 0 }

        mutating func string() -> String {
            var text = "\""
            for scalar in pick(Self.texts).unicodeScalars {
                if chance(12) {
                    let units =
                        scalar == "\u{fffd}" ? [pick([0xd800, 0xdc00])] : Array(scalar.utf16)
                    for unit in units {
                        let digits = String(Int(unit) + 0x10000, radix: 16, uppercase: chance(2))
                        text += "\\u" + digits.dropFirst()
                    }
                } else if scalar == "\"" || scalar == "\\" || scalar == "/" && chance(2) {
                    text += "\\\(scalar)"
                } else {
                    text += scalar == "\n" ? "\\n" : String(scalar)
                }
            }
            return text + "\""
        }

        mutating func space() -> String { pick(["", "", "", "", " ", "\n\t", "\r\n"]) }

        mutating func value(depth: Int) -> String {
            let kind = depth == 0 ? pick([0, 0, 1, 2]) : pick([0, 1, 2, 3, 3, 4, 4, 4, 4])
            guard kind > 2 else {
                let word = kind == 1 ? pick(Self.numbers) : pick(["true", "false", "null"])
                return space() + (kind == 0 ? string() : word) + space()
            }
            let items = (0..<pick([0, 1, 3, 5])).map { _ in
                (kind == 4 ? space() + string() + space() + ":" : "") + value(depth: depth - 1)
            }
            let content = space() + items.joined(separator: ",")
            let container = kind == 4 ? "{\(content)}" : "[\(content)]"
            return space() + (chance(8) ? jsonString(container) : container) + space()
        }

        /// Returns a document, of which one in four has a byte changed, added or removed.
        mutating func document() -> [UInt8] {
            var text = Array(value(depth: pick([1, 2, 3])).utf8)
            guard chance(4) else { return text }
            let start = pick(Array(text.indices))
            text[start..<start + pick([0, 1])] =
                chance(3) ? [] : [pick(Array("{}[]\":,\\ \t\0ue.-01".utf8) + [0xff])]
            return text
        }

        mutating func quoted() -> String { jsonString(pick(Self.texts)) }

        mutating func path(mayCompare: Bool = true) -> String {
            var text = "$"
            for _ in 0..<pick([0, 1, 1, 1, 2, 2, 3]) {
                text += pick([".a", "..a", "..b", ".*", ".*", "[*]", "[0]", "[2]", "[\(quoted())]"])
            }
            guard mayCompare, !chance(4) else { return text }
            let operand = pick([quoted(), quoted(), pick(Self.numbers), pick(["true", "null"])])
            return text + pick(["==", "==", "==", "!=", "<", "<=", ">", ">="]) + operand
        }
    }

    @Test(
        "a filter agrees with a tree, and accepts no document without its required strings", .long,
        arguments: 0..<4)
    func agreesWithTree(seed: UInt64) throws {
        var generator = Generator(random: SeededGenerator(testSeed: seed))
        let documents = (0..<100).map { _ in generator.document() }
        let trees = documents.map(JSONTree.init)
        var sample = ByteSample()
        for document in documents { document.withUnsafeBytes { sample.add($0) } }
        var accepted = 0
        var withStrings = 0
        for round in 0..<200 {
            let parts = (0...round % 3 / 2).map { _ in generator.path() }
            let isOr = round % 4 < 2
            let isNegated = round % 7 == 0
            let inner = parts.joined(separator: isOr ? "||" : "&&")
            let text = isNegated ? "!(\(inner))" : inner
            var filter = try JSONFilter(text)
            if round % 2 == 0 { filter.adapt(to: sample) }
            let expression = try #require(filter.expression)
            #expect(filter.hasFastPath)
            for (document, tree) in zip(documents, trees) {
                let verdict = tree?.satisfies(expression)
                let both = document.withUnsafeBytes {
                    [filter.evaluate($0), filter.evaluateInFull($0)]
                }
                #expect(both == [verdict, verdict], "\(text)")
                let expected = verdict == true
                let isMatch = filter.matches(document.span.bytes)
                #expect(isMatch == expected, "\(text) \(String(decoding: document, as: UTF8.self))")
                guard expected else { continue }
                accepted += 1
                guard !document.contains("\\u".utf8), !document.contains("\\/".utf8) else {
                    continue
                }
                let clauses = filter.requiredStrings
                withStrings += clauses.isEmpty ? 0 : 1
                let unescaped = document.filter { $0 != UInt8(ascii: "\\") }
                #expect(clauses.allSatisfy { $0.contains { unescaped.contains($0) } }, "\(text)")
            }
        }
        #expect(accepted > 500 && withStrings > 20)
    }

    @Test("counts select the same values with and without the fast path")
    func extractorAgrees() throws {
        var generator = Generator(random: SeededGenerator(testSeed: 7))
        let documents = (0..<50).map { _ in generator.document() }
        var total = 0
        for _ in 0..<60 {
            let path = generator.path(mayCompare: false)
            let query = try JSONQuery(path)
            var extractor = try JSONExtractor(path)
            for document in documents {
                var fast = [[UInt8]: Int]()
                var general = [[UInt8]: Int]()
                document.withUnsafeBytes { bytes in
                    let outcome = extractor.forEachValue(in: bytes, .json) {
                        fast[Array($0), default: 0] += 1
                    }
                    let isComplete = JSONEvaluator(bytes, .json, entering: .encoded)?
                        .forEachNode(of: query) { general[$0.text, default: 0] += 1 }
                    #expect(isComplete != false && fast == general, "\(path)")
                    #expect(outcome == (general.isEmpty ? .missing : .found), "\(path)")
                }
                total += fast.count
            }
        }
        #expect(total > 300)
    }

    @Test(
        "a filter requires its member names and the values that it tests for equality",
        arguments: [
            ("$.a..b[0].* == 'x/y'", [#""x/y""#, #""b""#, #""a""#]), ("$.a != 'x'", []),
            ("!(!$.a || $.b)", [#""a""#]), ("$.a || !$.b", []), ("$.a < 1 || $.a > 2", [#""a""#]),
            ("search($, 'xyz')", ["xyz"]), ("search($, '(?i)xyz')", []),
            ("$.a == true && $.a == null", ["true", "null", #""a""#]), ("$[*] == 100", []),
            (#"$['"'] == '\\'"#, []), ("$ >= 'x'", []),
            ("$.a[?'x' == @.b && !@.c]", [#""x""#, #""b""#, #""a""#]), ("$['a','b']", []),
            ("$.a == $.b", []), ("count($.a) == 0", []), ("$[?@.a != 'x']", []),
        ] as [(String, [String])])
    func requiredStrings(_ text: String, _ expected: [String]) {
        var query = GrepQuery("")
        query.filter.jsonPath = text
        #expect(query.requiredJSONStrings == expected.map { [Array($0.utf8)] })
    }

    @Test("a document without a required string is not parsed, unless an escape may hide one")
    func prefilter() throws {
        var filter = try JSONFilter("$.status == 'ok'")
        func isParsed(_ text: String) -> Bool {
            Array(text.utf8).withUnsafeBytes { filter.mayMatch($0) }
        }
        #expect(!isParsed(#"{"status":"failed\n"}"#))
        #expect(isParsed(#"{"status":"\u006fk"}"#) && isParsed(#"{"link":"ok"}"#))
        var sample = ByteSample()
        for _ in 0..<20 { Array(#"{"link":"ok"}"#.utf8).withUnsafeBytes { sample.add($0) } }
        filter.adapt(to: sample)
        #expect(!isParsed(#"{"link":"ok"}"#))
    }

    @Test("containers may be nested 256 deep, whether or not a path enters them")
    func depth() throws {
        for text in ["$", "$[0]", "$..a"] {
            for depth in [256, 257] {
                let open = String(repeating: "[", count: depth - 1)
                let document = Array((open + #"{"a":1}"# + open.map { _ in "]" }.joined()).utf8)
                #expect(try JSONFilter(text).matches(document.span.bytes) == (depth == 256))
            }
        }
    }

    @Test("paths with more than 64 states in total must all hold", arguments: 0...3)
    func manyStates(failing: Int) throws {
        let path = "$" + String(repeating: "[0]", count: 31)
        let text = (0..<3).map { path + ($0 == failing ? "==2" : "==1") }.joined(separator: "&&")
        let document = Array(repeating: UInt8(91), count: 31) + [49] + repeatElement(93, count: 31)
        #expect(try JSONFilter(text).matches(document.span.bytes) == (failing == 3))
    }

    @Test("numbers that round to the same double are compared exactly")
    func exactNumbers() throws {
        let ascending = [
            "-9007199254740993", "-9007199254740992", "0", "1e-400", "0.1", "0.10000000000000001",
            "1700000000000000001", "1.700000000000000002e18",
        ]
        for (left, text) in ascending.enumerated() {
            let document = Array(text.utf8)
            for (right, operand) in ascending.enumerated() {
                let isEqual = try JSONFilter("$ == \(operand)").matches(document.span.bytes)
                let isLess = try JSONFilter("$ < \(operand)").matches(document.span.bytes)
                #expect(isEqual == (left == right), "\(text) \(operand)")
                #expect(isLess == (left < right), "\(text) \(operand)")
            }
        }
    }

    @Test("a decimal number equals itself")
    func decimals() throws {
        var random = SeededGenerator(testSeed: 1)
        for _ in 0..<2000 {
            let whole = random.next() >> UInt64.random(in: 20...63, using: &random)
            let text = "-\(whole).\(random.next() >> UInt64.random(in: 20...63, using: &random))"
            let document = Array(text.utf8)
            #expect(try JSONFilter("$ == \(text)").matches(document.span.bytes), "\(text)")
        }
    }
}
