import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage
import TestSupport
import Testing

@testable import NodeTestSupport

@Suite("Searching encoded values")
struct DecodingTests {
    private static let letter =
        "Dear customer,\nwe wrote to ada@example.org about your quick order.\n"

    /// Returns an indexed store of the values, under the keys `k100`, `k101` and so on.
    private static func fixture(_ values: [[UInt8]]) -> SearchFixture {
        let fixture = SearchFixture(segmentSize: 1 << 20)
        for (number, value) in values.enumerated() {
            fixture.set(GrepvineKey("k\(100 + number)"), value)
        }
        // Only a full segment is certain to be indexed, so tombstones fill it.
        for number in 0..<300 {
            fixture.delete(GrepvineKey("\(number)" + String(repeating: " ", count: 500)))
        }
        fixture.indexAll()
        for segment in fixture.snapshot(withIndex: true) {
            segment.forEachRecord(from: segment.index?.covered ?? 0) {
                if !$0.isTombstone { Issue.record("\(GrepvineKey(Array($0.key))) is not indexed") }
                return true
            }
        }
        return fixture
    }

    private static func hits(_ query: GrepQuery, _ fixture: SearchFixture) throws -> [GrepHit] {
        let scanned = try SearchFixture.run(query, fixture.snapshot(withIndex: false)).hits
        let indexed = try SearchFixture.run(query, fixture.snapshot(withIndex: true)).hits
        #expect(indexed.map(\.key) == scanned.map(\.key), "\(query)")
        #expect(indexed.filter { $0.matchingLines > 0 } == scanned.filter { $0.matchingLines > 0 })
        return scanned
    }

    private static func hit(
        _ pattern: String, in value: [UInt8], _ change: (inout GrepQuery) -> Void = { _ in }
    ) throws -> GrepHit? {
        var query = GrepQuery(pattern)
        change(&query)
        return try hits(query, fixture([value])).first
    }

    private static func documents(_ count: Int, _ random: inout SeededGenerator) -> [String] {
        let words = [
            "alpha ", "bravo ", "Zoë Müller ", "order 4711 ", "\n", #""a \"quoted\" word" "#,
        ]
        return (0..<count).map { number in
            let length = Int.random(in: 0..<200, using: &random)
            return "this is document \(number).\n"
                + (0..<length).map { _ in words.randomElement(using: &random)! }.joined()
        }
    }

    @Test(
        "encoded values give the hits of the same values stored plainly", .long,
        arguments: ValueEncoding.allCases)
    func equalsPlain(_ encoding: ValueEncoding) throws {
        var random = SeededGenerator(testSeed: 54)
        let documents = Self.documents(20, &random)
        let plain = Self.fixture(documents.map { Array($0.utf8) })
        let encoded = Self.fixture(documents.map(encoding.encode))
        let patterns = [
            "alpha bravo", "(?i)ZOË MÜ", #"document \d\."#, #""quoted" w"#, "absent",
            #"\d{4} \w{5} "#,
        ]
        let outputs: [GrepQuery.Output] = [
            .lines, .lineCounts, .matchCounts, .keys, .keysWithoutMatch,
        ]
        for round in 0..<60 {
            var query = GrepQuery(patterns[round % 6])
            query.output = outputs[round % 5]
            query.options.inverted = round >= 30
            query.contextAfter = Int.random(in: 0..<3, using: &random)
            query.limitPerDocument = Bool.random(using: &random) ? 2 : nil
            var found = try Self.hits(query, encoded)
            #expect(!found.contains { $0.encodings.isSubset(of: .jsonEscapes) })
            for index in found.indices { found[index].encodings.formIntersection(.jsonEscapes) }
            #expect(try found == Self.hits(query, plain), "\(query)")
        }
    }

    @Test(
        "a line matches in its unescaped spelling, which the hit shows for -o",
        arguments: [
            [#"{"name":"Zo\u00eb"}"#, "Zoë", #"{"name":"Zoë"}"#],
            [#"{"name":"Zo\u00eb"}"#, "u00eb", #"{"name":"Zo\u00eb"}"#],
            [
                #"["a long way to https:\/\/example.org and beyond"]"#, "ps://ex",
                #"["a long way to https://example.org and beyond"]"#,
            ],
            [#""\ud834\udd1e \ud834""#, "𝄞", #""𝄞 \ud834""#],
            [#""to\nada""#, #"\bada\b"#, #""to␊ada""#],
            [#""{\"name\":\"Zo\\u00eb\"}""#, "Zoë", #""{"name":"Zoë"}""#],
            [#""to\nada""#, "^ada"], [#"C:\new"#, #"\bew"#],
        ])
    func escapes(_ row: [String]) throws {
        let value = Array(row[0].utf8)
        let lines =
            try Self.hit(row[1], in: value) { $0.options.decodesMatches = true }?.lines ?? []
        #expect(lines.map { String(decoding: $0.bytes, as: UTF8.self) } == Array(row[2...]))
        let inverse = try Self.hit(row[1], in: value) { $0.options.inverted = true }
        #expect((inverse == nil) != lines.isEmpty)
    }

    @Test(
        "base64 within a line is decoded after any prefix, and stays searchable itself", .long,
        arguments: ["", "data:text/plain;base64,", "x", "id_", #"to\n"#],
        [ValueEncoding.base64, .base64OfZlib])
    func inline(prefix: String, encoding: ValueEncoding) throws {
        let run = encoding.string("??????" + Self.letter)
        let value = Array(
            "first\n{\"body\":\"\(prefix)\(run.replacing("/", with: "\\/"))\"}\nlast".utf8)
        for pattern in ["ada@example.org", run] {
            let hit = try Self.hit(pattern, in: value) { $0.options.isLiteral = true }
            #expect(hit?.lines.map(\.number) == [2])
            #expect(hit?.encodings.contains(.base64) == (pattern != run))
        }
        let others = try Self.hit("ada@", in: value) { $0.options.inverted = true }
        #expect(others?.lines.map(\.number) == [1, 3])
    }

    @Test("base64 is decoded when it is wrapped, escaped twice, or like text at a wrong offset")
    func awkwardBase64() throws {
        let stream = ValueEncoding.zlib.encode((0..<200).map(String.init).joined() + Self.letter)
        let run = String(decoding: ValueEncoding.base64.encode(stream), as: UTF8.self)
        let zeros = String(repeating: "\0", count: 16)
        for value in [
            Array("body: ".utf8) + ValueEncoding.mime.encode(stream),
            Array("\"\(run.replacing("/", with: #"\\\/"#))\"".utf8),
            Array("v1_".utf8) + ValueEncoding.base64.encode(zeros + Self.letter),
        ] {
            let hit = try Self.hit("ada@|^$", in: value)
            #expect(hit?.lines.map(\.number) == [1] && hit?.encodings.isUnreadable == false)
        }
    }

    @Test(
        "a long name is not taken for base64",
        arguments: ["ResourceNotFoundException", "PyUnicode_CompareWithASCIIString"])
    func identifiers(_ name: String) {
        #expect(Array("see \(name).".utf8).withUnsafeBytes(ValueForms.init(of:)) == .plain)
    }

    @Test("a long stream that breaks off is searched, whatever its offset and its alphabet")
    func lateStream() throws {
        var random = SeededGenerator(testSeed: 1)
        let text =
            Array(Self.letter.utf8)
            + (0..<4000).map { _ in UInt8.random(in: 128...255, using: &random) }
        let value = [UInt8](repeating: 0, count: 539) + ValueEncoding.gzip.encode(text).dropLast(99)
        #expect(try Self.hit("ada@", in: value)?.encodings == [.gzip, .damaged])
    }

    @Test(
        "frames are joined across the skippable frames before, between and after them",
        arguments: [ValueEncoding.zstd, .lz4Frame], [0, 4, 5000])
    func skippableFrames(_ encoding: ValueEncoding, size: Int) throws {
        // The content looks like a stream, and is none of the value's.
        let content = (encoding.encode("other") + [UInt8](repeating: 0x61, count: size)).prefix(
            size)
        let header: [UInt8] = [0x5e, 0x2a, 0x4d, 0x18, UInt8(size & 255), UInt8(size >> 8), 0, 0]
        let skippable = header + Array(content)
        let frames = [encoding.encode("to ada@exa"), encoding.encode("mple.org")]
        let parts: [[UInt8]] = [skippable, frames[0], skippable, skippable, frames[1], skippable]
        let value = Array(parts.joined())
        let decoded = value.withUnsafeBytes { DecodedValue($0) }
        #expect(String(decoding: decoded.text, as: UTF8.self) == "to ada@example.org")
        #expect(try Self.hit("ada@example", in: value)?.matchingLines == 1)
    }

    @Test("text beside a stream follows the stream's content, and has all layers to itself")
    func surroundings() {
        let note = String(repeating: " note", count: 30) + " of some length "
        let value =
            ValueEncoding.zstdOfGzip.encode("page") + note.utf8
            + ValueEncoding.base64OfZlib.encode(note)
        let decoded = value.withUnsafeBytes { DecodedValue($0) }
        #expect(String(decoding: decoded.text, as: UTF8.self) == "page\n" + note + note)
        #expect(decoded.failures.isEmpty)
    }

    @Test("a value that replaces a searched one in place is probed again")
    func overwritten() throws {
        let fixture = SearchFixture(segmentSize: 1 << 20)
        for (value, count) in [(#""Zoe Berg""#, 0), (#""Zo\u00eb""#, 1)] {
            fixture.set("k", Array(value.utf8))
            #expect(try Self.hits(GrepQuery("Zoë"), fixture).count == count)
        }
    }

    @Test("the stored bytes are searched too, and alone in a raw search")
    func storedBytes() throws {
        let value = Array("Größe".utf8) + ValueEncoding.gzip.encode(Self.letter)
        #expect(try Self.hit("Größe", in: value)?.encodings == [])
        #expect(try Self.hit("ada@", in: value)?.encodings == .gzip)
        #expect(try Self.hit("ada@", in: value) { $0.target = .rawValues } == nil)
    }

    @Test("a JSON path applies to the decoded value", arguments: ValueEncoding.allCases)
    func paths(_ encoding: ValueEncoding) throws {
        let values = [#"Zo\u00eb"#, "Ada"].map {
            encoding.encode(#"{"customer name":1,"name":"\#($0)"}"#)
        }
        var query = GrepQuery("")
        query.filter.jsonPath = #"$.name == "Zoë""#
        #expect(try Self.hits(query, Self.fixture(values)).map(\.key) == ["k100"])
    }

    @Test("a token within a document is not a second document")
    func token() throws {
        let token = ValueEncoding.base64.string(#"{"alg":"HS256","typ":"JWT"}"#)
        let texts = ["active", "closed"].map { #"{"status":"\#($0)","token":"\#(token).c2ln"}"# }
        let values = texts.map { Array($0.utf8) } + texts.map(ValueEncoding.zlib.encode)
        var query = GrepQuery("")
        query.filter.jsonPath = #"$.status != "active""#
        #expect(try Self.hits(query, Self.fixture(values)).map(\.key) == ["k101", "k103"])
    }

    @Test("a word ends at a byte that is not UTF-8", arguments: ["ada", "(|ada)*ada"])
    func words(_ pattern: String) throws {
        let hit = try Self.hit(pattern, in: [0x8c] + Array("ada".utf8) + [0x94]) {
            $0.options.wholeWords = true
        }
        #expect(hit?.lines.first?.matches == [1..<4])
    }

    @Test("an unreadable value is reported and listed, but not selected for lacking a match", .long)
    func unreadable() throws {
        let formats: [ValueEncoding] = [
            .zlib, .gzip, .zstd, .lz4Frame, .glide, .rails, .base64OfZlib,
        ]
        var values = formats.map { Array($0.encode(Self.letter).dropLast(10)) }
        let spaces = [UInt8](repeating: 32, count: DecodedValue.maxBytes + 1)
        values += [
            ValueEncoding.xz, ValueEncoding.zstd.encode(spaces), ValueEncoding.glide.encode(spaces),
        ]
        values.append(ValueEncoding.zstdOfGzip.encode(ValueEncoding.zstdOfGzip.encode(Self.letter)))
        let fixture = Self.fixture(values)
        var queries = Array(repeating: GrepQuery("absent"), count: 3)
        queries[1].options.inverted = true
        queries[2].output = .keysWithoutMatch
        for query in queries {
            let hits = try Self.hits(query, fixture)
            #expect(hits.map(\.key) == fixture.documents.keys.sorted())
            #expect(hits.allSatisfy { $0.matchingLines == 0 && $0.encodings.isUnreadable })
        }
        fixture.set("sound", ValueEncoding.zlib.encode(Self.letter))
        var listing = GrepQuery("")
        listing.target = .unreadableValues
        listing.output = .keys
        #expect(try Self.hits(listing, fixture).map(\.matchingLines) == values.map { _ in 1 })
        #expect(try Self.hit("Dear", in: values[1])?.encodings == [.gzip, .damaged])
    }

    @Test("a million random values and tokens are all readable", .long)
    func chance() {
        var random = SeededGenerator(testSeed: 54)
        var pool = [UInt64](repeating: 0, count: 1 << 17)
        var failures = 0
        for _ in 0..<125 {
            for index in pool.indices { pool[index] = random.next() }
            let bytes = pool.withUnsafeBytes { Array($0) }
            for data in [bytes, ValueEncoding.base64.encode(bytes)] {
                data.withUnsafeBytes { data in
                    for number in 0..<4000 {
                        let value = data[(number * 256)...].prefix(16 << (number % 8))
                        if !DecodedValue(.init(rebasing: value)).failures.isEmpty { failures += 1 }
                    }
                }
            }
        }
        #expect(failures == 0)
    }

    @Test(
        "a selective search decodes only its candidates, with an index of bounded size", .long,
        arguments: ["needle", "иголка"])
    func index(_ word: String) throws {
        let texts = (0..<400).map {
            String(repeating: "line \($0) of \($0 == 7 ? word : "hay")\n", count: 2000)
        }
        let snapshot = Self.fixture(texts.map(ValueEncoding.zlib.encode)).snapshot(withIndex: true)
        let (hits, work) = try SearchFixture.run(GrepQuery(word), snapshot)
        #expect(hits.map(\.key) == ["k107"])
        #expect(work.scannedBytes < 20 * texts[0].utf8.count)
        let parts = snapshot.compactMap(\.index).flatMap { index in
            (0..<index.partCount).map { index.part($0).count }
        }
        #expect(parts.reduce(0, +) < 100 * texts.count)
    }

    @Test("key names are searched without their database's prefix")
    func keys() throws {
        let fixture = Self.fixture([Array("k101".utf8), ValueEncoding.xz])
        fixture.set("@db1/k101", [])
        var query = GrepQuery("^k101$")
        query.target = .keys
        #expect(try Self.hits(query, fixture).map(\.key) == ["@db1/k101", "k101"])
        query.pattern = ""
        query.filter.required = ["k10"]
        query.filter.excluded = ["101"]
        #expect(try Self.hits(query, fixture).map(\.key) == ["k100"])
    }

    @Test("required and excluded patterns see every form of a value")
    func conditions() throws {
        let texts = [#""Zo\u00eb""#, #"Zoë "M\u00fcller""#, "nobody"].map { Self.letter + $0 }
        var values = texts.map { Array($0.utf8) }
        for encoding in [ValueEncoding.zlib, .base64] {
            for text in texts { values.append(encoding.encode(text)) }
        }
        values.append(Array(ValueEncoding.gzip.encode("Zoë\n" + Self.letter).dropLast(10)))
        let fixture = Self.fixture(values)
        for var query in [GrepQuery("Dear"), GrepQuery(""), GrepQuery.listingKeys()] {
            query.filter.required = ["Zoë", "customer"]
            query.filter.excluded = ["Müller"]
            let hits = try Self.hits(query, fixture)
            #expect(hits.map(\.key) == ["k100", "k103", "k106", "k109"])
            #expect(hits.last?.matchingLines == 0, "an unreadable value is only reported")
            #expect(try TrigramPlan(query).description.contains("index, for --and: "))
        }
    }
}
