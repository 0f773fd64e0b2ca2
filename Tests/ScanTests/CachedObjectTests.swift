import GrepvineDistCore
import GrepvineScan
import GrepvineSearch
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Objects as frameworks cache them")
struct CachedObjectTests {
    private static func latin1(_ text: String) -> [UInt8] {
        text.unicodeScalars.map { UInt8($0.value) }
    }

    /// A customer as Kryo 5 writes it: the class, a number, and the address.
    private static let kryo = latin1("\u{1}\0shop.Custome\u{f2}\u{e}ada@example.or\u{e7}\u{1}")
    private static let protobuf = latin1("\u{8}\u{7}\u{12}\u{f}bob@example.org")

    private static func javaString(_ text: String) -> [UInt8] {
        [0xac, 0xed, 0, 5, 0x74, 0, UInt8(text.utf8.count)] + text.utf8
    }

    /// Returns a list of members in PHP's format. Each refers to one team, which lists them all.
    private static func association(of count: Int) -> [UInt8] {
        func member(_ number: Int, team: String) -> String {
            let address = "m\(number)@x"
            return #"i:\#(number);O:1:"M":2:{s:5:"email";s:\#(address.utf8.count):"\#(address)";"#
                + #"s:4:"team";\#(team)}"#
        }
        // The list is value 1, the first member 2, and the team 4. Each further member takes three.
        let others = (1..<count).map { member($0, team: "r:4;") }.joined()
        let team = #"O:1:"T":2:{s:4:"name";s:3:"red";s:3:"all";a:\#(count):{i:0;r:2;\#(others)}}"#
        let references = (1..<count).map { "i:\($0);r:\(5 + 3 * $0);" }.joined()
        return Array("a:\(count):{\(member(0, team: team))\(references)}".utf8)
    }

    private static func fixture(
        _ strings: [String: [UInt8]], hashes: [String: [String: [UInt8]]] = [:]
    ) -> SearchFixture {
        let fixture = SearchFixture(segmentSize: 1 << 20)
        for (key, value) in strings { fixture.set(GrepvineKey(key), value) }
        let client = TestRedisClient(TestNode { $0.limits.chunkSize = 256 })
        for (key, fields) in hashes {
            for (name, value) in fields {
                let head = TestRedisClient.command(["HSET", key, name]).dropFirst(2)
                let length = Array("$\(value.count)\r\n".utf8)
                let parts: [[UInt8]] = [Array("*4".utf8), Array(head), length, value, [13, 10]]
                #expect(client.send(parts.joined()) == ":1\r\n")
            }
        }
        for segment in client.test.node.store.snapshot() {
            segment.forEachRecord {
                fixture.store.merge($0, hash: fixture.store.hash(of: $0)) == .accepted
            }
        }
        fixture.indexEverySegment(blockSize: 512)
        return fixture
    }

    /// Returns each key that has a hit, and those that are only counted with the reason. The index
    /// and a repetition must change nothing.
    private static func keys(_ query: GrepQuery, _ fixture: SearchFixture) throws -> [String] {
        var query = query
        if query.output != .keysWithoutMatch { query.output = .keys }
        let results = try [true, false, false].map { isIndexed in
            try SearchFixture.run(query, fixture.snapshot(withIndex: isIndexed)).hits.map { hit in
                let reason = hit.encodings.intersection([.untested, .unrecognized])
                return hit.matchingLines > 0 ? "\(hit.key)" : "\(hit.key) \(reason)"
            }
        }
        #expect(Set(results).count == 1, "\(results)")
        return results[0]
    }

    private static func keys(where path: String, _ fixture: SearchFixture) throws -> [String] {
        var query = GrepQuery("")
        query.filter.jsonPath = path
        return try keys(GrepJob(query, .delete).searchQuery, fixture)
    }

    @Test("a condition reads a field in Java's format, and never decides about one in Kryo")
    func sessions() throws {
        let fixture = Self.fixture(
            [:],
            hashes: [
                "active": ["status": Self.javaString("active")],
                "closed": ["status": Self.javaString("closed")],
                "kryo": ["status": Self.latin1("\u{3}activ\u{e5}")],
            ])
        #expect(
            try Self.keys(where: "$.status && $.status != 'active'", fixture)
                == ["closed", "kryo untested"])
        #expect(
            try Self.keys(where: "$..status == 'active'", fixture) == ["active", "kryo untested"])
    }

    @Test("bytes within a serialized value leave it untested only where a condition needs them")
    func binaryMember() throws {
        // The document is {"id":7,"blob":…}.
        let value = Self.latin1("\u{82}\u{a2}id\u{7}\u{a4}blob\u{c4}\u{3}\u{ff}\u{fe}\u{fd}")
        let fixture = Self.fixture(["k": value, "z": ValueEncoding.zlib.encode(value)])
        for path in ["$.blob.email == 'ada'", "$..email == 'ada'", "!$..email", "$.blob != 'x'"] {
            #expect(try Self.keys(where: path, fixture) == ["k untested", "z untested"], "\(path)")
        }
        #expect(try Self.keys(where: "$..id == 7", fixture) == ["k", "z"])
        #expect(try Self.keys(where: "$.id == 8", fixture) == [])
    }

    @Test("a step into an object's own encoding, or into wrapped binary data, is untested")
    func hiddenMembers() throws {
        let run = String(decoding: ValueEncoding.base64OfZlib.encode(Self.protobuf), as: UTF8.self)
        let fixture = Self.fixture([
            "json": Array(#"{"u":"\#(run)"}"#.utf8),
            "php": Array(#"a:1:{s:1:"u";C:1:"U":13:{status=active}}"#.utf8),
        ])
        for path in ["$.u.status != 'active'", "!$..status", "$..status == 'closed'"] {
            #expect(
                try Self.keys(where: path, fixture) == ["json untested", "php untested"], "\(path)")
        }
    }

    @Test("a descendant segment finds the members of a value that was serialized twice")
    func serializedTwice() throws {
        let inner = #"a:1:{s:5:"email";s:3:"ada";}"#
        let fixture = Self.fixture([
            "json": Array(#"{"body":"{\"email\":\"ada\"}"}"#.utf8),
            "php": Array(#"s:\#(inner.utf8.count):"\#(inner)";"#.utf8),
        ])
        #expect(try Self.keys(where: "$..email == 'ada'", fixture) == ["json", "php"])
        #expect(try Self.keys(where: "!$..email", fixture) == [])
    }

    @Test("each of 1,000 records that refer to their owner is written once, nearest to the root")
    func association() throws {
        let stored = Self.association(of: 1000)
        let json = try #require(stored.withUnsafeBytes { DecodedValue($0).document })
        #expect(json.count < stored.count)
        #expect(
            json.reversed().starts(
                with: #"{"email":"m999@x","team":"[Circular]"}]"#.utf8.reversed()))
        var count = GrepQuery("")
        count.grouping = .jsonPath("$..email")
        count.prepareForCounting()
        let groups = try SearchFixture.run(
            count, Self.fixture(["k": stored]).snapshot(withIndex: true)
        ).hits
        #expect(groups.count == 1000 && groups.allSatisfy { $0.matchingLines == 1 })
    }

    @Test(
        "a child step follows a reference that was cut, and a descendant does not hide one",
        arguments: [
            ("$[2].team.name == 'red'", "k"), ("$[2].team.all[1].email == 'm1@x'", "k"),
            ("count($[?@.team.name == 'red']) == 3", "k"), ("length($[2].team) == 2", "k"),
            ("$[2].team == '[Circular]'", nil), ("$..email == 'm7@x'", nil), ("!$..none", "k"),
            ("$[2]..email == 'm2@x'", "k"), ("!$[2]..name", "k untested"),
            ("$[1].team != $[2].team", "k untested"),
        ] as [(String, String?)])
    func references(_ path: String, _ expected: String?) throws {
        let value = Self.association(of: 3)
        let fixtures = [
            Self.fixture(["k": value]),
            Self.fixture(["k": ValueEncoding.base64OfZlib.encode(value)]),
        ]
        for fixture in fixtures {
            #expect(try Self.keys(where: path, fixture) == [expected].compactMap(\.self))
        }
    }

    @Test("a pattern finds the strings of Kryo, and counts the other binary values")
    func unknownFormats() throws {
        var random = SeededGenerator(testSeed: 101)
        let noise = [1] + (0..<3000).map { _ in UInt8.random(in: 0x80...0xff, using: &random) }
        let fixture = Self.fixture(
            [
                "gzip": ValueEncoding.zlib.encode(Self.kryo), "kryo": Self.kryo,
                "noisy": noise + Self.kryo + noise, "other": Self.protobuf,
                "pickle": Self.latin1("\u{80}\u{4}\u{8c}\u{1}x\u{85}."), "random": noise,
                "text": Array("\u{1b}[1mZoë\u{1b}[0m, nothing else".utf8),
            ],
            hashes: ["map": ["1": Self.kryo, "2": Self.protobuf], "unknown": ["1": Self.protobuf]])
        #expect(
            try Self.keys(GrepQuery(#"ada@example\.org"#), fixture) == [
                "gzip", "kryo", "map", "noisy", "other unrecognized", "random unrecognized",
                "unknown unrecognized",
            ])
        var listing = GrepQuery("")
        listing.target = .unrecognizedValues
        let all = ["gzip", "kryo", "map", "noisy", "other", "random", "unknown"]
        #expect(try Self.keys(listing, fixture) == all)
        #expect(try Self.keys(GrepQuery("nobody"), fixture) == all.map { "\($0) unrecognized" })
        #expect(
            try SearchFixture.run(GrepQuery("nobody"), fixture.snapshot(withIndex: true)).hits == []
        )
    }

    @Test("a match whose JSON is too large to print is reported as untested")
    func unprintable() throws {
        let keys =
            String(repeating: "{\u{6}", count: 30) + ":\u{6}x" + String(repeating: "0", count: 30)
        let fixture = Self.fixture(["k": Self.latin1("\u{4}\u{8}{\u{7}:\u{6}ai\u{6}:\u{6}b" + keys)]
        )
        var query = GrepQuery("")
        query.filter.jsonPath = "$.a == 1"
        let hits = try SearchFixture.run(query, fixture.snapshot(withIndex: true)).hits
        #expect(hits.map(\.encodings) == [.untested])
    }

    @Test("text in Latin-1 is not taken for Kryo")
    func latin1Text() throws {
        let fixture = Self.fixture(["k": Self.latin1("un caf\u{e9} noir")])
        #expect(try Self.keys(GrepQuery("cafi"), fixture) == ["k unrecognized"])
    }

    @Test("a word that is only the name of a class is not a line of the document")
    func className() throws {
        let fixture = Self.fixture(["k": Array("O:7:\"library\":1:{s:1:\"a\";s:3:\"b\nc\";}".utf8)])
        for (pattern, encodings) in [("library", []), ("c", .php)] as [(String, GrepEncodings)] {
            var query = GrepQuery(pattern)
            query.output = .lineCounts
            let hits = try SearchFixture.run(query, fixture.snapshot(withIndex: true)).hits
            #expect(hits.map(\.encodings) == [encodings])
        }
    }
}

/// Byte order marks, and negations of what cannot be read.
extension CachedObjectTests {
    private static func marked(_ text: String) -> [String: [UInt8]] {
        let units = ("\u{feff}" + text).utf16.map { [UInt8($0 & 255), UInt8($0 >> 8)] }
        return [
            "utf8": Array(("\u{feff}" + text).utf8), "little": Array(units.joined()),
            "big": units.flatMap { $0.reversed() },
            "twice": Array(("\u{feff}\u{feff}" + text).utf8),
        ]
    }

    /// Returns the MessagePack of an object whose member `data` has these bytes.
    private static func packed(_ bytes: [UInt8]) -> [UInt8] {
        let size = [UInt8(bytes.count >> 8), UInt8(bytes.count & 255)]
        return latin1("\u{82}\u{a4}kind\u{a4}page\u{a4}data\u{c5}") + size + bytes
    }

    @Test("marked text has the hits of the same text without a mark", arguments: 0..<3)
    func markedText(seed: UInt64) throws {
        var random = SeededGenerator(testSeed: seed)
        let words = ["# note ", "order 7 ", "Zoë ", "𝄞 ", "\n", "\r\n", "иголка "]
        let text =
            "# order\n" + (0..<200).map { _ in words.randomElement(using: &random)! }.joined()
        let plain = Self.fixture(["k": Array(text.utf8)])
        let fixture = Self.fixture(Self.marked(text))
        for pattern in ["^# order$", "(?i)ZOË 𝄞", "^[^#]", "^$", #"\x{feff}|\x00"#, "иголка"] {
            for isInverted in [false, true] {
                var query = GrepQuery(pattern)
                query.options.inverted = isInverted
                let lines = try plain.expected(query).map(\.lines)
                for isIndexed in [false, true] {
                    let snapshot = fixture.snapshot(withIndex: isIndexed)
                    let hits = try SearchFixture.run(query, snapshot).hits
                    #expect(
                        hits.map(\.lines) == Array(repeatElement(lines, count: 4).joined()),
                        "\(query)")
                }
            }
        }
    }

    @Test("marked JSON is a document in every layer", arguments: ValueEncoding.allCases)
    func markedLayers(_ encoding: ValueEncoding) throws {
        let values = Self.marked(#"{"status":"active","mail":"zoë@example.org"}"#)
        let all = values.keys.sorted()
        let wrapped = values.mapValues { encoding.encode($0) }
        let embedded = values.mapValues { value -> [UInt8] in
            let run = String(decoding: ValueEncoding.base64.encode(value), as: UTF8.self)
            return Array(#"{"data":"\#(run)"}"#.utf8)
        }
        let stores: [(SearchFixture, String)] = [
            (Self.fixture(values), "$"), (Self.fixture(wrapped), "$"),
            (Self.fixture(embedded), "$.data"),
            (Self.fixture(values.mapValues(Self.packed)), "$.data"),
            (Self.fixture([:], hashes: values.mapValues { ["data": $0] }), "$.data"),
            (Self.fixture([:], hashes: wrapped.mapValues { ["data": $0] }), "$.data"),
        ]
        for (fixture, root) in stores {
            #expect(try Self.keys(GrepQuery("zoë@example"), fixture) == all)
            #expect(try Self.keys(where: "\(root).status == 'active'", fixture) == all)
            #expect(try Self.keys(where: "$..status == 'active'", fixture) == all)
            #expect(try Self.keys(where: "\(root).status != 'active'", fixture) == [])
        }
    }

    @Test("a marked field compares as its text")
    func markedField() throws {
        let fixture = Self.fixture([:], hashes: Self.marked("active").mapValues { ["status": $0] })
        #expect(try Self.keys(where: "$.status == 'active'", fixture).count == 4)
        #expect(try Self.keys(where: "$.status != 'active'", fixture) == [])
    }

    @Test("bytes that only begin like UTF-16 hide no match")
    func falseMarks() throws {
        let text = "to ada@example.org"
        let cut = try #require(Self.marked(text + " now")["little"]).dropLast()
        let fixture = Self.fixture([
            "ascii": [0xff, 0xfe] + text.utf8, "cut": Array(cut),
            "stream": [0xfe, 0xff, 1] + ValueEncoding.gzip.encode(text),
        ])
        var query = GrepQuery("ada@example")
        #expect(try Self.keys(query, fixture) == ["ascii", "cut", "stream"])
        query.options.inverted = true
        #expect(try Self.keys(query, fixture) == [])
    }

    @Test("a negated pattern selects nothing that has binary data, and counts it")
    func negatedPatterns() throws {
        let wide: [UInt8] = "to ada@example.org".utf8.flatMap { byte -> [UInt8] in [byte, 0] }
        let late = Array(String(repeating: "text ", count: 1000).utf8) + wide
        let fixture = Self.fixture(
            [
                "late": late, "packed": Self.packed([0x80] + wide), "text": Array("bob".utf8),
                "wide": wide, "zipped": ValueEncoding.gzip.encode(wide),
            ],
            hashes: [
                "fields": ["name": Array("bob".utf8)],
                "mixed": ["name": Array("bob".utf8), "data": wide],
            ])
        var queries = [GrepQuery(""), GrepQuery("ada@"), GrepQuery("ada@")]
        queries[0].filter.excluded = ["ada@"]
        queries[1].options.inverted = true
        queries[2].output = .keysWithoutMatch
        for query in queries {
            #expect(
                try Self.keys(GrepJob(query, .delete).searchQuery, fixture) == [
                    "fields", "late untested", "mixed unrecognized", "packed untested", "text",
                    "wide unrecognized", "zipped unrecognized",
                ], "\(query)")
        }
    }

    @Test(
        "a negated path leaves a string untested that begins like JSON and is none",
        arguments: [
            #"{"status":"active","note":"cut"#, #"{"status":"active",}"#, "{'status': 'active'}",
            #"{"status":"active"}{"status":"active"}"#, #"[{"status":"active"},"#, "[1, 2,",
            #""{\"status\":\"active\"}""#, "\u{feff}" + #"{"status":"active","score":nan}"#,
        ])
    func malformedStrings(_ text: String) throws {
        let bytes = Array(text.utf8)
        let quoted = text.replacing("\\", with: "\\\\").replacing("\"", with: "\\\"")
        let fixture = Self.fixture(
            [
                "json": Array(#"{"data":"\#(quoted)"}"#.utf8), "packed": Self.packed(bytes),
                "log": Array(#"{"data":"[INFO] started [ok]"}"#.utf8),
            ],
            hashes: ["hash": ["data": bytes], "zipped": ["data": ValueEncoding.zlib.encode(bytes)]])
        let expected = [
            "hash untested", "json untested", "log", "packed untested", "zipped untested",
        ]
        #expect(try Self.keys(where: "$.data.status != 'active'", fixture) == expected)
        guard text.contains("\":") else { return }
        #expect(try Self.keys(where: "!$..status", fixture) == expected)
    }

    @Test("NaN equals nothing, and the infinities lie beyond all numbers")
    func nonFiniteNumbers() throws {
        let texts = ["high": "Infinity", "low": "-Infinity", "nan": "NaN", "one": "1"]
        let values = texts.mapValues { Array(#"{"id": 7, "score": \#($0), "all": [\#($0)]}"#.utf8) }
        let stores: [(SearchFixture, String)] = [
            (Self.fixture(values), "$"),
            (Self.fixture(values.mapValues { Array("json:".utf8) + $0 }), "$"),
            (Self.fixture([:], hashes: values.mapValues { ["data": $0] }), "$.data"),
        ]
        let conditions = [
            "> 1e999": ["high"], "< -1e999": ["low"], "<= 1": ["low", "one"],
            "!= 1": ["high", "low", "nan"], "== null": [], "== 'NaN'": [],
        ]
        for (fixture, root) in stores {
            #expect(try Self.keys(where: "\(root).id == 7", fixture) == texts.keys.sorted())
            for (test, keys) in conditions {
                for path in ["\(root).score \(test)", "\(root).all[?@ \(test)]"] {
                    #expect(try Self.keys(where: path, fixture) == keys, "\(path)")
                }
            }
        }
    }
}
