import Foundation
import GrepvineDistCore
import GrepvineScan
import GrepvineSearch
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("One document for each value")
struct DocumentTests {
    /// A record with a number below 128 and a short string.
    private struct Account {
        let id: UInt8
        let plan: String

        var json: String { #"{"id":\#(id),"plan":"\#(plan)"}"# }
        var php: String { #"a:2:{s:2:"id";i:\#(id);s:4:"plan";s:\#(plan.utf8.count):"\#(plan)";}"# }

        var strings: [[UInt8]] {
            let text = Array(plan.utf8)
            let size = UInt8(plan.utf8.count)
            let first = Array("id".utf8)
            let second = Array("plan".utf8)
            let parts: [[[UInt8]]] = [
                [[0x82, 0xa2], first, [id, 0xa4], second, [0xa0 + size], text],
                [
                    [0x80, 4, 0x7d, 0x28, 0x8c, 2], first, [0x4b, id, 0x8c, 4], second,
                    [0x8c, size], text, [0x75, 0x2e],
                ],
                [
                    [4, 8, 0x7b, 7, 0x3a, 7], first, [0x69, id + 5, 0x3a, 9], second,
                    [0x22, size + 5], text,
                ],
            ]
            let texts = [json, json.replacing("p", with: #"\u0070"#), php]
            let plain = parts.map { Array($0.joined()) } + texts.map { Array($0.utf8) }
            return plain + plain.map(ValueEncoding.rails.encode)
                + plain.map(ValueEncoding.base64OfZlib.encode)
        }

        /// Commands without their key, each of which stores the record in a collection.
        var commands: [[String]] {
            let fields = ["id", "\(id)", "plan", plan]
            let padding = (0..<60).map { "padding \($0)" }
            return [
                ["HSET"] + fields, ["HSET"] + fields + padding, ["XADD", "1-0"] + fields,
                ["HSET", "id", "i:\(id);", "plan", #"s:\#(plan.utf8.count):"\#(plan)";"#],
                ["RPUSH", json], ["SADD", php],
                ["ZADD", "1", ValueEncoding.base64OfZlib.string(php)],
            ]
        }
    }

    private typealias Condition = (path: String, holds: (Account) -> Bool)

    private static let plans = ["pro", "free", "Zürich"]
    private static let accounts = (1...6).map { Account(id: UInt8(2 * $0), plan: plans[$0 % 3]) }
    private static let otherValues = [
        "plain text", #"{"id":4,"#, "{'id': 4}", "[INFO] [x]", "17", #""pro""#, #"s:3:"pro";"#,
    ]

    /// Stores each form of each account under `ID:FORM`, and values without members under `x`.
    private static func fixture() -> (SearchFixture, keys: [UInt8: [GrepvineKey]]) {
        let fixture = SearchFixture()
        let client = TestRedisClient(TestNode { $0.limits.chunkSize = 256 })
        var keys: [UInt8: [GrepvineKey]] = [:]
        for account in accounts {
            func nextKey() -> String {
                let key = "\(account.id):\(keys[account.id]?.count ?? 0)"
                keys[account.id, default: []].append(GrepvineKey(key))
                return key
            }
            for value in account.strings { fixture.set(GrepvineKey(nextKey()), value) }
            for words in account.commands {
                _ = client.complete([words[0], nextKey()] + words[1...])
            }
        }
        for text in otherValues {
            fixture.set(GrepvineKey("x\(text)"), Array(text.utf8))
            fixture.set(GrepvineKey("xz\(text)"), ValueEncoding.zlib.encode(text))
            _ = client.complete(["RPUSH", "xl\(text)", text])
        }
        for segment in client.test.node.store.snapshot() {
            segment.forEachRecord {
                fixture.store.merge($0, hash: fixture.store.hash(of: $0)) == .accepted
            }
        }
        fixture.indexEverySegment(blockSize: 512)
        return (fixture, keys)
    }

    private static func condition(depth: Int, _ random: inout SeededGenerator) -> Condition {
        let id = UInt8.random(in: 1...13, using: &random)
        let plan = plans.randomElement(using: &random)!
        switch Int.random(in: 0..<(depth == 0 ? 5 : 9), using: &random) {
        case 0: return ("$.id == \(id)", { $0.id == id })
        case 1: return ("$.id > \(id)", { $0.id > id })
        case 2: return ("$.plan == '\(plan)'", { $0.plan == plan })
        case 3: return ("$.plan != '\(plan)'", { $0.plan != plan })
        case 4: return ("$.absent", { _ in false })
        case let kind:
            let a = condition(depth: depth - 1, &random)
            let b = condition(depth: depth - 1, &random)
            if kind < 7 { return ("(\(a.path) && \(b.path))", { a.holds($0) && b.holds($0) }) }
            return ("(\(a.path) || \(b.path))", { a.holds($0) || b.holds($0) })
        }
    }

    /// Searches with and without the index, and expects the same hits.
    private static func hits(_ query: GrepQuery, _ fixture: SearchFixture) throws -> [GrepHit] {
        #expect(fixture.snapshot(withIndex: true).contains { $0.index != nil })
        let hits = try SearchFixture.run(query, fixture.snapshot(withIndex: false)).hits
        let isSame = try hits == SearchFixture.run(query, fixture.snapshot(withIndex: true)).hits
        #expect(isSame, "\(query.filter.jsonPath ?? query.pattern)")
        return hits
    }

    private static func keys(where path: String, _ fixture: SearchFixture) throws -> (
        selected: [GrepvineKey], untested: Int
    ) {
        var query = GrepQuery("")
        query.filter.jsonPath = path
        let hits = try hits(GrepJob(query, .delete).searchQuery, fixture)
        return (
            hits.filter { $0.matchingLines > 0 }.map(\.key),
            hits.count { $0.encodings.contains(.untested) }
        )
    }

    private static func fixture(of value: [UInt8]) -> SearchFixture {
        let fixture = SearchFixture()
        fixture.set("k", value)
        fixture.indexEverySegment(blockSize: 512)
        return fixture
    }

    @Test("a condition and its negation divide the documents, and count the other values")
    func negation() throws {
        var random = SeededGenerator(testSeed: 76)
        let (fixture, keys) = Self.fixture()
        for _ in 0..<12 {
            let path = Self.condition(depth: 2, &random).path
            let yes = try Self.keys(where: path, fixture)
            let no = try Self.keys(where: "!(\(path))", fixture)
            #expect(
                (yes.selected + no.selected).sorted() == keys.values.joined().sorted(), "\(path)")
            #expect(yes.untested == 3 * Self.otherValues.count && no.untested == yes.untested)
        }
    }

    @Test("every form of a record gives the same answer, with and without the index")
    func forms() throws {
        var random = SeededGenerator(testSeed: 77)
        let (fixture, keys) = Self.fixture()
        for _ in 0..<24 {
            let (path, holds) = Self.condition(depth: 2, &random)
            let expected = Self.accounts.filter(holds).flatMap { keys[$0.id]! }.sorted()
            #expect(try Self.keys(where: path, fixture).selected == expected, "\(path)")
        }
        var count = GrepQuery("")
        count.grouping = .jsonPath("$.plan")
        count.prepareForCounting()
        let sizes = try Self.hits(count, fixture).suffix(3).map(\.matchingLines)
        #expect(sizes == Self.plans.map { _ in 2 * keys[2]!.count })
    }

    @Test(
        "a scalar is tested by a condition on the root, and a string by one on its document",
        arguments: [
            ["17", "$ > 5"], ["17", "$ == 17 || $.a"], [#"s:3:"pro";"#, "$ == 'pro'"],
            [#""pro""#, "length($) == 3"], [#""{\"a\":1}""#, "$.a == 1"], [" {}", "!$.a"],
        ])
    func scalars(_ row: [String]) throws {
        let fixture = Self.fixture(of: Array(row[0].utf8))
        #expect(try Self.keys(where: row[1], fixture).selected == ["k"])
        let other = try Self.keys(where: "$ == 'other'", fixture)
        #expect(other.selected.isEmpty && other.untested == 0)
    }

    @Test("a follower finds a member behind strings that exhaust the decoding limit", .long)
    func followedBeyondLimit() {
        // Each of these strings counts as 129 bytes of the 32 MiB.
        let filler = String(repeating: #""[","#, count: 265_000)
        // A pickle, whose bytes have neither of the strings that the path requires.
        let body = "gASVLQAAAAAAAABdlChdlE1nEmF9lCiMAm9rlIiMBXF1ZXVllIwNbm90aWZpY2F0aW9uc5R1ZS4="
        let fixture = ChangeMatchFixture(segmentSize: 4 << 20)
        fixture.stored.set("k", Array(#"[\#(filler)"\#(body)"]"#.utf8))
        var query = GrepQuery("")
        query.filter.jsonPath = "$[-1][1].ok == true"
        query.output = .keys
        fixture.follow([query])
        #expect(fixture.run(fixture.task(["k"], for: 0..<1)).first?.hits.count == 1)
    }

    /// Returns the objects and arrays that real libraries have serialized.
    private static func samples() throws -> [(name: Substring, value: [UInt8], json: Substring)] {
        let file = URL(filePath: #filePath).deletingLastPathComponent()
            .appending(path: "../DistCoreTests/Documents/serialized-values.txt")
        let rows = try String(contentsOf: file, encoding: .utf8).split(separator: "\n")
            .map { $0.split(separator: "\t") }
        try #require(rows.count > 40)
        return rows.filter { "{[".contains($0[2].prefix(1)) }.map { row in
            let digits = row[1].compactMap(\.hexDigitValue)
            let value: [UInt8] = stride(from: 0, to: digits.count, by: 2).map {
                UInt8(16 * digits[$0] + digits[$0 + 1])
            }
            return (row[0], value, row[2])
        }
    }

    @Test("a serialized value is ruled out only if its document has no match", .long)
    func serializedPrefilter() throws {
        let samples = try Self.samples()
        var ruledOut = 0
        let words = samples.flatMap { $0.json.split { !$0.isLetter && !$0.isNumber } }
        for word in Set(words + words.flatMap { $0.split(whereSeparator: \.isNumber) }) {
            var matcher = try LineMatcher(GrepQuery(String(word)))
            for (name, value, _) in samples
            where value.withUnsafeBytes({ matcher.rulesOut(serialized: $0) }) {
                let text = value.withUnsafeBytes { matcher.text(of: DecodedValue($0)) }
                #expect(!text.isMatch, "\(word) in \(name)")
                ruledOut += 1
            }
        }
        #expect(ruledOut > 10 * samples.count)
    }

    @Test(
        "a serialized value is ruled out if it lacks one word of the pattern, with its digits",
        arguments: [
            ("mary@example", true), ("example/zurich", true), ("customer18@example", true),
            ("customer17@example", false), ("u001bcustomer", false), ("1bcustomer17", false),
        ])
    func rareWords(pattern: String, isRuledOut: Bool) throws {
        let string = Array("\u{1b}customer17@example".utf8)
        let pickle: [UInt8] = [0x80, 4, 0x8c, UInt8(string.count)] + string + [0x85, 0x2e]
        var matcher = try LineMatcher(GrepQuery(pattern))
        #expect(pickle.withUnsafeBytes { matcher.rulesOut(serialized: $0) } == isRuledOut)
    }

    @Test("a pattern finds the encoded strings of a serialized value")
    func encodedStrings() throws {
        let text = Array("please write to lovelace about the engine".utf8)
        let encodings: [ValueEncoding] = [.base64, .zlib, .base64OfZlib]
        for string in encodings.map({ $0.encode(text) }) + [Array(#""love\u006cace""#.utf8)] {
            let pickle: [UInt8] = [0x80, 4, 0x43, UInt8(string.count)] + string + [0x85, 0x2e]
            #expect(try Self.hits(GrepQuery("lovelace"), Self.fixture(of: pickle)).count == 1)
        }
    }

    @Test("a length that looks like a backslash or like base64 hides no part of a run")
    func ambiguousLengths() throws {
        let text = "lovelace has written to us about the engine, and then babbage replied"
        let run = ValueEncoding.base64.encode(Array(text.utf8))
        try #require(run.count == 0x5c && run[0] == UInt8(ascii: "b"))
        let mime = Array(run[..<76]) + [10] + Array(run[76...]) + Array("Li4u".utf8)
        let values: [[UInt8]] = [
            [0x80, 4, 0x43, 0x5c] + run + [0x85, 0x2e],
            [0x80, 3] + Array("K0K0Ca".utf8) + mime + [0x87, 0x2e],
            [8, 1, 0x12, 0x5c] + run,  // Protocol Buffers
        ]
        for value in values {
            for word in ["lovelace", "babbage"] {
                #expect(try Self.hits(GrepQuery(word), Self.fixture(of: value)).count == 1)
            }
        }
    }

    @Test("a path reads the values of the real serializers, plain and compressed")
    func realValues() throws {
        var query = GrepQuery("")
        query.filter.jsonPath = "$.*"
        for (name, value, json) in try Self.samples() {
            for stored in [value, ValueEncoding.zlib.encode(value)] {
                let lines = try Self.hits(query, Self.fixture(of: stored)).flatMap(\.lines)
                #expect(lines.map(\.bytes) == [Array(json.utf8)], "\(name)")
            }
        }
    }

    @Test("the entry of Rails 7.0, and base64 around a small object, are wrappers")
    func wrappers() throws {
        let forms = Account(id: 7, plan: "pro").strings
        let entry: [UInt8] = [4, 8, 0x5b, 6] + forms[2].dropFirst(2)
        let rails: [[UInt8]] = [[0] + entry, [1] + ValueEncoding.zlib.encode(entry)]
        for value in rails + forms.prefix(3).map(ValueEncoding.base64.encode) {
            #expect(try Self.keys(where: "$.id == 7", Self.fixture(of: value)).selected == ["k"])
        }
    }

    @Test("a pattern does not match the base64 that stands for a binary string")
    func binaryString() throws {
        // The document is {"a":"mary","b":7}.
        let fixture = Self.fixture(of: [0x82, 0xa1, 97, 0xc4, 3, 0x99, 0xaa, 0xf2, 0xa1, 98, 7])
        #expect(try Self.keys(where: "$.a == 'mary'", fixture).selected == ["k"])
        #expect(try Self.hits(GrepQuery(#""b":7"#), fixture).count == 1)
        var query = GrepQuery("mary")
        #expect(try Self.hits(query, fixture) == [])
        query.options.inverted = true
        #expect(try Self.hits(query, fixture).map(\.matchingLines) == [1])
    }

    @Test("a value that is too deep to transcode is searched as bytes, and is untested")
    func tooDeep() throws {
        let text =
            String(repeating: "a:1:{i:0;", count: 130) + #"s:3:"ada";"#
            + String(repeating: "}", count: 130)
        let fixture = Self.fixture(of: Array(text.utf8))
        var query = GrepQuery("ada")
        #expect(try Self.hits(query, fixture).map(\.encodings) == [[]])
        #expect(try Self.hits(GrepQuery("bob"), fixture) == [])
        #expect(try Self.keys(where: "!$.a", fixture).untested == 1)
        query.filter.excluded = [#"\["ada"#]
        #expect(try Self.hits(query, fixture).map(\.encodings) == [.untested])
    }

    @Test("the index finds a member of a document within a string")
    func embedded() throws {
        let account = Account(id: 7, plan: "pro")
        let texts = [account.json, account.php].map { $0.replacing("\"", with: "\\\"") }
        let runs = account.strings.prefix(6).map {
            String(decoding: ValueEncoding.base64OfZlib.encode($0), as: UTF8.self)
        }
        for text in texts + runs {
            let fixture = Self.fixture(of: Array(#"{"body":"\#(text)"}"#.utf8))
            #expect(
                try Self.keys(where: "$.body.plan == 'pro'", fixture).selected == ["k"], "\(text)")
            #expect(try Self.keys(where: "$.plan", fixture).selected == [])
        }
    }

    @Test(
        "a serialized value matches as JSON and as stored, and -v selects it for neither",
        arguments: [#""id":7"#, "i:7;"])
    func layers(_ pattern: String) throws {
        let fixture = Self.fixture(of: Array(Account(id: 7, plan: "p\nro").php.utf8))
        var query = GrepQuery(pattern)
        #expect(try Self.hits(query, fixture).map(\.matchingLines) == [1])
        query.options.inverted = true
        #expect(try Self.hits(query, fixture) == [])
    }

    @Test(
        "JSON is shown as written with its ranges, and -o gives the decoded matches",
        arguments: [
            [#"{"to":"zo\u00eb.m@x"}"#, #"zo\u00eb.m@x"#, "zoë.m@x"],
            [#"{"log":"{\"to\":\"zo\\u00eb@x\"}"}"#, #"zo\\u00eb@x"#, "zoë@x"],
            [#"["Zo\u00eb","to \"ada@x\""]"#, "ada@x", "ada@x"],
            [#"["to\tada@x \u003cbo@x"]"#, "ada@x bo@x", "ada@x bo@x"],
            [#"["to\nada@x","C:\\new@x"]"#, "ada@x new@x", "ada@x new@x"],
            [
                "[\n\"\\u00eb@x\",\n\"b@x\",\n\"c\\u0040x\"]", #"\u00eb@x b@x c\u0040x"#,
                "ë@x b@x c@x",
            ],
            [
                "[\n\"\\\"a@x\",\"d3JpdGUgdG8gYkB4IG9yIGNAeCB0b2RheQ==\",\"d@x\"]",
                "a@x d3JpdGUgdG8gYkB4IG9yIGNAeCB0b2RheQ== d@x", "a@x b@x c@x d@x",
            ],
        ])
    func output(_ row: [String]) throws {
        let value = Array(row[0].utf8)
        for isDecoded in [false, true] {
            var query = GrepQuery(#"[\w.]+@x"#)
            query.options.decodesMatches = isDecoded
            let lines = try Self.hits(query, Self.fixture(of: value)).flatMap(\.lines)
            let matches = lines.flatMap { line in line.matches.map { line.bytes[$0] } }
            #expect(
                String(decoding: Array(matches.joined(separator: [32])), as: UTF8.self)
                    == row[isDecoded ? 2 : 1])
            #expect(isDecoded || lines.allSatisfy { value[$0.offset...].starts(with: $0.bytes) })
        }
    }
}
