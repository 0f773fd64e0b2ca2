import GrepvineDistCore
import GrepvineScan
import GrepvineSearch
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineReplication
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
        query.output = .keys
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
        var random = SeededGenerator(seed: 101)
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
