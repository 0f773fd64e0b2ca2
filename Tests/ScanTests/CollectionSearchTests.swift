import GrepvineDataTypes
import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineScan
@testable import NodeTestSupport

@Suite("Searching collections")
struct CollectionSearchTests {
    /// Runs commands on a node with small chunks, and copies its records into an indexed store.
    private static func fixture(
        _ commands: [[String]], into fixture: SearchFixture = SearchFixture()
    ) -> SearchFixture {
        let client = TestRedisClient(TestNode { $0.limits.chunkSize = 256 })
        for command in commands { #expect(!client.complete(command).hasPrefix("-")) }
        for segment in client.test.node.store.snapshot() {
            segment.forEachRecord { record in
                let hash = fixture.store.hash(of: record)
                return fixture.store.merge(record, hash: hash) == .accepted
            }
        }
        fixture.indexAll()
        return fixture
    }

    /// Returns the commands that store the elements under `key` in a collection of the given type.
    private static func store(_ elements: [String], as type: String, key: String = "c")
        -> [[String]]
    {
        let numbered = elements.enumerated()
        return switch type {
        case "list": [["RPUSH", key] + elements]
        case "set": [["SADD", key] + elements]
        case "hash": [["HSET", key] + numbered.flatMap { ["f\($0.offset)", $0.element] }]
        case "zset": [["ZADD", key] + numbered.flatMap { ["\($0.offset)", $0.element] }]
        default: numbered.map { ["XADD", key, "\($0.offset + 1)-0", "f", $0.element] }
        }
    }

    private static let typesWithoutFields = ["list", "set", "zset"]
    private static let types = ["list", "set", "hash", "zset", "stream"]

    private static func filler(_ count: Int) -> [String] {
        (0..<count).map { "element number \($0) of the collection" }
    }

    /// Returns the text that `grepvine get` prints for the chunked collection `c`.
    private static func text(in fixture: SearchFixture) throws -> (text: [UInt8], root: Record) {
        var locator = RecordLocator(fixture.snapshot(withIndex: false))
        let found = locator.find("c")?.record
        let root = try #require(found)
        let layout = try #require(CollectionTextLayout(.init(root.contentType, root.value)))
        let page = layout.page(layout.indices) {
            locator.find(InternalKey.chunk($0, of: "c"))?.record.value
        }
        return (try #require(page).bytes, root)
    }

    private static func hits(
        _ query: GrepQuery, _ fixture: SearchFixture, withIndex: Bool = true,
        from position: GrepPosition? = nil
    ) throws -> [GrepHit] {
        var search = try SnapshotSearch(
            SearchTask(
                id: 1, query: query, partitions: PartitionSet(Partition.all), position: position,
                time: TestNode.start + .seconds(5),
                snapshot: fixture.snapshot(withIndex: withIndex), timeout: .seconds(600)))
        var hits: [GrepHit] = []
        while true {
            let report = search.report(shouldStop: { false }, shouldYield: { false })
            hits += report.hits
            if report.state.isFinal { return hits }
        }
    }

    private static func lines(_ query: GrepQuery, _ fixture: SearchFixture) throws -> [String] {
        let found = try hits(query, fixture)
        #expect(try found == hits(query, fixture, withIndex: false))
        return found.flatMap(\.lines).map { String(decoding: $0.bytes, as: UTF8.self) }
    }

    @Test("each element is decoded, and an unreadable one is reported", arguments: types, [2, 100])
    func encodedElements(_ type: String, count: Int) throws {
        let xz = String(decoding: ValueEncoding.base64.encode(ValueEncoding.xz), as: UTF8.self)
        let json = #"{"name":"Zo\u00eb"}"#
        let readable = [ValueEncoding.base64OfZlib.string(json), json] + Self.filler(count)
        let fixture = Self.fixture(
            Self.store(readable, as: type)
                + Self.store([xz] + Self.filler(count), as: type, key: "x"))
        func counts(_ pattern: String, _ change: (inout GrepQuery) -> Void) throws -> [String] {
            var query = GrepQuery(pattern)
            change(&query)
            let hits = try Self.hits(query, fixture)
            #expect(try hits == Self.hits(query, fixture, withIndex: false))
            return hits.map { "\($0.key) \($0.matchingLines)" }
        }
        #expect(try Self.lines(GrepQuery("Zoë"), fixture).count { $0.contains(json) } == 2)
        if Self.typesWithoutFields.contains(type) {
            #expect(try counts("") { $0.filter.jsonPath = #"$.name == "Zoë""# } == ["c 2", "x 0"])
        }
        #expect(try counts("Zoë") { $0.options.inverted = true } == ["c \(count)", "x \(count)"])
        #expect(try counts("Zoë") { $0.output = .keysWithoutMatch } == ["x 0"])
        #expect(
            try counts("") {
                $0.target = .unreadableValues
                $0.output = .keys
            } == ["x 1"])
        #expect(try counts("c") { $0.target = .keys } == ["c 1"])
    }

    @Test("required and excluded patterns select entire hashes", arguments: [2, 40])
    func conditions(count: Int) throws {
        let type = "hash"
        let xz = String(decoding: ValueEncoding.base64.encode(ValueEncoding.xz), as: UTF8.self)
        let rest = Self.filler(count) + [#"{"name":"alice"}"#]
        var commands = Self.store(["admin"] + rest, as: type)
        commands += Self.store(rest, as: type, key: "d")
        commands += Self.store([xz] + rest, as: type, key: "x")
        let fixture = Self.fixture(commands)
        func counts(_ query: GrepQuery, from position: GrepPosition? = nil) throws -> [String] {
            let hits = try Self.hits(query, fixture, from: position)
            #expect(try hits == Self.hits(query, fixture, withIndex: false, from: position))
            return hits.map { "\($0.key) \($0.matchingLines)" }
        }
        var query = GrepQuery("admin")
        query.filter.required = ["alice"]
        #expect(try counts(query) == ["c 1", "x 0"])
        query.pattern = "alice"
        query.filter.required = ["admin"]
        #expect(try counts(query) == ["c 1", "x 0"])
        query.filter.required = []
        query.filter.excluded = ["admin"]
        #expect(try counts(query, from: GrepPosition(key: "c", line: 1)) == ["d 1", "x 0"])
        query.filter.jsonPath = "$.*"
        #expect(try counts(query) == ["d 1", "x 0"])
        query.pattern = "absent"
        query.output = .keysWithoutMatch
        #expect(try counts(query) == ["d 1", "x 0"])
    }

    @Test(
        "a chunked collection gives the hits of its text stored as one string",
        arguments: ["list", "set", "hash", "zset"])
    func equalsString(_ type: String) throws {
        let fixture = Self.fixture(Self.store(Self.filler(150), as: type))
        let (text, root) = try Self.text(in: fixture)
        var random = SeededGenerator(testSeed: 1)
        for round in 0..<60 {
            var query = GrepQuery(["number 7", "r 1.5 ", "[38] o", "absent", "^"][round % 5])
            query.output =
                [.lines, .lines, .lineCounts, .matchCounts, .keys, .keysWithoutMatch][
                    round / 5 % 6]
            query.options.inverted = Int.random(in: 0..<4, using: &random) == 0
            query.contextBefore = Int.random(in: 0..<12, using: &random)
            query.contextAfter = Int.random(in: 0..<12, using: &random)
            query.limit = Bool.random(using: &random) ? 5 : nil
            query.limitPerDocument = Bool.random(using: &random) ? 9 : nil
            query.filter.globs = ["c"]
            let resumes = query.output == .lines && round >= 30
            let position = resumes ? GrepPosition(key: "c", line: 70, matchingLines: 2) : nil
            var matcher = try LineMatcher(query)
            let expected = matcher.search(
                text.span.bytes, key: "c", version: root.version, after: position)
            let found = try Self.hits(query, fixture, withIndex: round % 2 == 0, from: position)
            #expect(found == [expected].compactMap { $0 }, "\(query)")
        }
    }

    @Test("elements are matched as the client stored them", arguments: types, [0, 100])
    func unescaped(_ type: String, _ others: Int) throws {
        let elements = [#"App\Jobs\Mail"#, "Traceback\nValueError: x", "left\tright", "ab\0cd"]
        let fixture = Self.fixture(Self.store(elements + Self.filler(others), as: type))
        let expected = [
            (#"App\\Jobs"#, #"App\Jobs\Mail"#), (#"^ValueError\b"#, #"Traceback\nValueError: x"#),
            (#"left\tright"#, "left\tright"), (#"b\x00c"#, "ab\0cd"),
        ]
        for (pattern, text) in expected {
            let found = try Self.lines(GrepQuery(pattern), fixture)
            #expect(found.count == 1 && found[0].contains(text), "\(pattern): \(found)")
        }
        for pattern in ["nValueError", #"App\\\\Jobs"#, "tright"] {
            #expect(try Self.lines(GrepQuery(pattern), fixture) == [])
        }
        let line = try #require(Self.hits(GrepQuery("ValueError"), fixture).first?.lines.first)
        #expect(line.matches.map { Array(line.bytes[$0]) } == [Array("ValueError".utf8)])
    }

    @Test("a JSON path selects the elements to search", arguments: typesWithoutFields, [0, 100])
    func jsonPath(_ type: String, _ others: Int) throws {
        let elements = [#"{"n":1,"s":"a\"tea"}"#, #"{"n":2,"s":"b\"tea"}"#, "tea"]
        let fixture = Self.fixture(Self.store(elements + Self.filler(others), as: type))
        var query = GrepQuery("tea")
        query.filter.jsonPath = "$.n > 1"
        let found = try Self.lines(query, fixture)
        #expect(found.count == 1 && found[0].contains(elements[1]), "\(found)")
    }

    @Test("a hash is one object of its live fields, and so is a stream entry", arguments: [1, 100])
    func fields(_ others: Int) throws {
        var commands = [["XADD", "s", "1-0", "plan", "pro", "logins", "12"]]
        for (key, plan) in [("expired", "pro"), ("free", "free"), ("pro", "pro")] {
            commands += Self.store(Self.filler(others), as: "hash", key: key)
            commands.append(["HSET", key, "plan", plan, "logins", "12", "note", "\"\\\n"])
        }
        let fixture = Self.fixture(commands + [["HEXPIRE", "expired", "1", "FIELDS", "1", "plan"]])
        fixture.indexEverySegment(blockSize: 512)
        let expected: [String: [GrepvineKey]] = [
            "$.plan != 'pro'": ["expired", "free"], "$.plan == 'pro' && $.logins": ["pro", "s"],
        ]
        for (path, keys) in expected {
            var query = GrepQuery("")
            query.filter.jsonPath = path
            #expect(try Self.hits(query, fixture).map(\.key) == keys)
            #expect(try Self.hits(query, fixture, withIndex: false).map(\.key) == keys)
        }
    }

    @Test(
        "conditions select elements, for a search and for a job",
        arguments: ["list", "set", "zset", "stream"], [1, 60])
    func conditionsOnElements(_ type: String, count: Int) throws {
        let errors = (0..<count).map { #"{"text":"ERROR \#($0)"}"# }
        let fixture = Self.fixture(
            Self.store(errors, as: type, key: "all")
                + Self.store(errors + [#"{"probe":"ERROR healthcheck"}"#], as: type, key: "some"))
        var queries = [GrepQuery("ERROR"), GrepQuery("ERROR"), GrepQuery("ERROR")]
        queries[0].filter.excluded = ["healthcheck"]
        queries[1].filter.required = ["text"]
        queries[2].filter.jsonPath = type == "stream" ? "!$.f.probe" : "!$.probe"
        for var query in queries {
            #expect(try Self.lines(query, fixture).count == 2 * count)
            query.pattern = "ERROR 0"
            let hits = try Self.hits(GrepJob(query, .delete).searchQuery, fixture)
            #expect(hits.map(\.selectedElements) == [1, 1])
        }
    }

    @Test("a key listing names each collection once and no chunk")
    func listing() throws {
        let fixture = Self.fixture(
            Self.types.flatMap { Self.store(Self.filler(60), as: $0, key: $0) })
        var query = GrepQuery("")
        query.options.inverted = true
        query.output = .keysWithoutMatch
        #expect(
            try Self.hits(query, fixture).map(\.key) == Self.types.sorted().map { GrepvineKey($0) })
    }

    @Test("chunks that the root no longer names are not found", arguments: types)
    func unnamedChunks(_ type: String) throws {
        let fixture = Self.fixture(Self.store(Self.filler(100), as: type))
        #expect(try Self.lines(GrepQuery("element"), fixture).count == 100)
        GrepvineKey("c").bytes.withUnsafeBytes { key in
            let hash = fixture.store.hash(of: key, partition: Partition(of: GrepvineKey("c")))
            let version = GrepvineVersion(
                clock: HybridTimestamp(TestNode.start + .seconds(1)), origin: 1)
            _ = fixture.store.merge(key: key, hash: hash, version: version, kind: .tombstone)
        }
        #expect(try Self.lines(GrepQuery("element"), fixture) == [])
    }

    @Test("expired fields, trimmed entries and metadata are not found", arguments: [3, 100])
    func removedElements(_ count: Int) throws {
        let fixture = Self.fixture(
            Self.store(Self.filler(count), as: "hash", key: "h")
                + Self.store(Self.filler(count), as: "stream", key: "s") + [
                    ["HEXPIRE", "h", "1", "FIELDS", "1", "f0"], ["XTRIM", "s", "MINID", "2"],
                    ["HEXPIRE", "h", "900", "FIELDS", "1", "f1"],
                    ["XGROUP", "CREATE", "s", "readers", "0"],
                ])
        #expect(try Self.lines(GrepQuery("number 0 |group|gone"), fixture) == [])
        #expect(try Self.lines(GrepQuery("number 1 .*collection$"), fixture).count == 2)
        #expect(try Self.lines(GrepQuery(""), fixture).count == 2 * (count - 1))
    }

    @Test("only a pattern finds the names of consumer groups and consumers", arguments: [3, 100])
    func consumerGroups(_ count: Int) throws {
        let fixture = Self.fixture(
            Self.store(Self.filler(count), as: "stream", key: "s") + [
                ["XGROUP", "CREATE", "s", "readers", "0"],
                ["XREADGROUP", "GROUP", "readers", "ada@example.org", "STREAMS", "s", ">"],
                ["XGROUP", "CREATECONSUMER", "s", "readers", #"corp\bob"#],
            ])
        for pattern in ["readers", "ada@example", #"corp\\bob"#] {
            let lines = try Self.lines(GrepQuery(pattern), fixture)
            #expect(lines.count == 1 && "\(lines)".contains("ada@example.org"))
        }
        var inverted = GrepQuery("number")
        inverted.options.inverted = true
        #expect(try Self.lines(inverted, fixture) == [])
    }

    @Test("a change that is only in the root is searched", arguments: ["set", "hash", "zset"])
    func patchedChunks(_ type: String) throws {
        let encoded = #"{"name":"Zo\u00eb"}"#
        let (removal, name) =
            ["set": ("SREM", "gone"), "hash": ("HDEL", "f0")][type] ?? ("ZREM", "gone")
        var commands = Self.store(["gone"] + Self.filler(1000), as: type) + [[removal, "c", name]]
        for (index, element) in ["needle", encoded].enumerated() {
            let words = ["set": ["SADD", "c"], "hash": ["HSET", "c", "new\(index)"]][type]
            commands.append((words ?? ["ZADD", "c", "\(100 + 100 * index)"]) + [element])
        }
        let fixture = Self.fixture(commands)
        let root = String(decoding: try Self.text(in: fixture).root.value, as: UTF8.self)
        try #require(root.contains("needle") && root.contains("u00eb"))
        #expect(try Self.lines(GrepQuery("needle"), fixture).count == 1)
        #expect(try Self.lines(GrepQuery("Zoë"), fixture).count == 1)
        #expect(try Self.lines(GrepQuery("gone"), fixture) == [])
        #expect(try Self.lines(GrepQuery("number"), fixture).count == 1000)
    }

    @Test("the index skips the chunks that cannot match")
    func skipsChunks() throws {
        let fixture = Self.fixture(Self.store(["needle"] + Self.filler(3000), as: "set"))
        let (hits, work) = try SearchFixture.run(
            GrepQuery("needle"), fixture.snapshot(withIndex: true))
        #expect(hits.map(\.key) == ["c"])
        #expect(work.skippedBytes > 2 * work.scannedBytes)
    }

    @Test("a search in key order finds collections whose root or chunks are not indexed", .long)
    func keyOrder() throws {
        let fixture = SearchFixture(segmentSize: 1 << 20, blockSize: 1 << 14)
        for number in 0..<80 {
            fixture.set(GrepvineKey("z\(number)"), [UInt8](repeating: 10, count: 1 << 16))
        }
        _ = Self.fixture(Self.store(Self.filler(100), as: "hash"), into: fixture)
        _ = Self.fixture(Self.store(Self.filler(100), as: "list", key: "d"), into: fixture)
        var query = GrepQuery("77")
        query.limit = 10
        #expect(try Self.hits(query, fixture).map(\.key) == ["c", "d"])
    }

    @Test("the index finds a line that a NUL byte ends, if the query splits lines there")
    func nulEndsLine() throws {
        let fixture = SearchFixture()
        fixture.set("pickle", Array("head\0ada@example.org\0tail".utf8))
        for number in 0..<400 {
            fixture.set(GrepvineKey("k\(number)"), Array(Self.filler(1)[0].utf8))
        }
        fixture.indexAll()
        var query = GrepQuery(#"^ada@example\.org$"#)
        query.binary = .report
        let (hits, work) = try SearchFixture.run(query, fixture.snapshot(withIndex: true))
        #expect(hits.map(\.binaryOffset) == [4] && work.skippedBytes > 0)
        query.binary = .text
        #expect(try Self.hits(query, fixture) == [])
    }
}
