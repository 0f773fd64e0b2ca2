import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineScan
@testable import NodeTestSupport

@Suite("A followed grep has the hits of an ordinary grep")
struct ChangeMatchTests {
    private static let words = [
        "error", "ERROR", "timeout", "Timeouts", "user17", "user171", "\u{212a}elvin", "kelvin",
        "été", "ÉTÉ", "abc", "a\tb c", #"App\Jobs"#, "x9", "42", "connection refused",
        "\n", "\n", "\r\n", "\0", " ", " ", " ", " ",
    ]
    private static let patterns = [
        "error", "timeout", #"user17\b"#, "kelvin", "été", "abc", "^abc$", #"a\tb c"#,
        #"App\\Jobs"#, "connection refused", "error.*timeout", "abc|user171", #"\d\d"#,
        #"^[a-c]+$"#, #"[x-z]\d$"#, "x9", "", "^$", #"c\x00"#, "(err)?or", "absent",
    ]
    private static let json = [
        #"{"level":"error","n":3}"#, #"{"level":"\u0065rror"}"#, #"{"level":"info","abc":42}"#,
    ]

    /// Stores strings, JSON documents and collections, and returns their keys in order.
    private static func fill(_ fixture: ChangeMatchFixture, _ random: inout SeededGenerator)
        -> [GrepvineKey]
    {
        func text(_ count: Int) -> String {
            (0..<count).map { _ in words.randomElement(using: &random)! }.joined()
        }
        let elements: [String] = (0..<120).map { _ in text(2) }
        var fields: [String] = []
        for index in 0..<60 { fields += ["f\(index)", index < 3 ? json[index] : text(2)] }
        var commands: [[String]] = [
            ["RPUSH", "a/list"] + elements,
            ["RPUSH", "b/small", "error", "a\tb c", #"App\Jobs"#, json[1]],
            ["HSET", "a/hash"] + fields,
            ["SADD", "b/set", "kelvin", "abc"], ["XADD", "a/stream", "1-0", "f", "user17"],
            ["SET", "a/expired", "error", "PX", "1"], ["SET", "a/expiring", "abc", "EX", "99"],
        ]
        for (index, value) in json.enumerated() {
            commands.append(["SET", "b/\(index).json", value])
        }
        fixture.store(commands)
        var keys = commands.map { GrepvineKey(Array($0[1].utf8)) }
        for number in 0..<290 {
            keys.append(GrepvineKey(Array("\(number % 2 == 0 ? "a" : "b")/\(number).txt".utf8)))
            fixture.stored.set(keys[keys.count - 1], Array(text(number % 7).utf8))
        }
        let filler = String(repeating: "a line of a large document\n", count: 3000)
        fixture.stored.set("a/large", Array((filler + text(40)).utf8))
        fixture.stored.delete("a/0.txt")
        return (keys + ["a/large"]).sorted()
    }

    private static func query(_ pattern: String, _ random: inout SeededGenerator) -> GrepQuery {
        func rarely() -> Bool { Int.random(in: 0..<6, using: &random) == 0 }
        var query = GrepQuery(pattern)
        query.options.ignoresCase = rarely()
        query.options.wholeWords = rarely()
        query.options.inverted = rarely()
        query.options.endsLinesWithCRLF = rarely()
        query.output = GrepQuery.Output(number: .random(in: 0..<8, using: &random)) ?? .lines
        query.binary = .init(rawValue: .random(in: 0..<5, using: &random)) ?? .text
        query.contextBefore = rarely() ? 2 : 0
        query.contextAfter = rarely() ? 1 : 0
        query.limitPerDocument = rarely() ? 1 : nil
        if rarely() { query.keyPrefix = Array("b/".utf8) }
        if rarely() { query.filter.globs = ["!*1.txt"] }
        if rarely() { query.filter.jsonPath = #"$.level == "error""# }
        if rarely() {
            let entry = KeyScope.Entry(pattern: KeyPattern(Array("a/*".utf8)), databases: .all)
            query.restriction = GrepRestriction(scope: KeyScope([entry]), user: "reader")
        }
        return query
    }

    @Test(
        "for every option, also when searches are interrupted and followers leave", .long,
        arguments: [(1, 0), (2, 0), (3, 400), (4, 20_000)] as [(UInt64, Int)])
    func differential(_ seed: UInt64, _ clockStep: Int) throws {
        var random = SeededGenerator(testSeed: seed)
        let fixture = ChangeMatchFixture()
        fixture.clockStep = .microseconds(clockStep)
        let keys = Self.fill(fixture, &random)
        var onlyPath = GrepQuery("")
        onlyPath.filter.jsonPath = #"$.level == "error""#
        var filtered = GrepQuery("")
        filtered.filter.required = ["error"]
        filtered.filter.excluded = ["level"]
        var acrossChunks = GrepQuery("f59")
        acrossChunks.filter.required = ["f10", "f30", "level"]
        let queries =
            (Self.patterns + Self.patterns).map { Self.query($0, &random) }
            + Self.patterns.dropLast(5).map { GrepQuery($0) } + [
                onlyPath, filtered, acrossChunks, .listingKeys(),
            ]
        fixture.follow(queries)
        let expected = try queries.map(fixture.grep)
        #expect(expected.count { !$0.isEmpty } > 35)
        // Each round builds more of the shared automata, and the last has other followers.
        for first in [0, 0, 0, 30] {
            for id in 0..<first { fixture.matcher.submit(.unfollow(UInt64(id))) }
            let outcomes = fixture.run(fixture.task(keys, for: first..<queries.count))
            #expect(outcomes.map { Int($0.follower) }.sorted() == Array(first..<queries.count))
            for outcome in outcomes {
                let id = Int(outcome.follower)
                let isEqual = outcome.hits == HitList(expected[id])
                #expect(isEqual, "\(outcome.hits.count), not \(expected[id].count): \(queries[id])")
                #expect(outcome.positions.map { keys[Int($0)] } == expected[id].map(\.key))
                #expect(outcome.unsearched.isEmpty && outcome.failure == nil)
            }
        }
    }

    @Test("for every target, in encoded, escaped and unreadable strings and elements")
    func encodedValues() throws {
        let fixture = ChangeMatchFixture()
        let values = [EncodedSample.zlib, EncodedSample.escaped, EncodedSample.xz]
        let filler = (0..<100).map { "element number \($0)" }
        var commands = [["RPUSH", "needle", "hay"]]
        for (index, value) in values.enumerated() {
            commands += [["SET", "string\(index)", value], ["HSET", "hash\(index)", "f", value]]
            commands.append(["RPUSH", "list\(index)", value] + filler)
        }
        fixture.store(commands)
        var queries = ["needle", "needle", "needle", "[l-p][d-h]{3}", "absent"].map {
            GrepQuery($0)
        }
        queries[1].target = .rawValues
        queries[2].target = .keys
        fixture.follow(queries)
        let keys = commands.map { GrepvineKey($0[1]) }.sorted()
        let outcomes = fixture.run(fixture.task(keys, for: queries.indices))
            .sorted { $0.follower < $1.follower }
        #expect(outcomes.map(\.hits.count) == [9, 0, 1, 9, 3])
        for (outcome, query) in zip(outcomes, queries) {
            let expected = try fixture.grep(query)
            #expect(outcome.hits == HitList(expected), "\(query)")
        }
    }

    @Test("an encoded or escaped value is searched only by the queries that may match it")
    func sharedDecoding() {
        let fixture = ChangeMatchFixture()
        fixture.store([["SET", "a", EncodedSample.zlib], ["SET", "b", EncodedSample.escaped]])
        fixture.follow([GrepQuery("needle")] + (1..<20).map { GrepQuery("absent\($0)") })
        _ = fixture.run(fixture.task(["a", "b"], for: 0..<20))
        #expect(fixture.matcher.searches == 2)
    }

    @Test("the shared pass finds a literal of any length at any offset", arguments: 3...13)
    func offsets(_ length: Int) {
        let fixture = ChangeMatchFixture()
        let literal = String("qwertyuiopasd".prefix(length))
        var keys: [GrepvineKey] = []
        for before in 0..<10 {
            for after in [0, 1, 5] {
                keys.append(GrepvineKey(Array("\(before)-\(after)".utf8)))
                let padding = { [UInt8](repeating: 46, count: $0) }
                fixture.stored.set(
                    keys[keys.count - 1], padding(before) + literal.utf8 + padding(after))
            }
        }
        fixture.follow([GrepQuery(literal)])
        #expect(fixture.run(fixture.task(keys, for: 0..<1)).first?.hits.count == keys.count)
    }

    @Test("a collection that lacks a chunk is reported to the followers that cover it")
    func missingChunk() {
        let fixture = ChangeMatchFixture()
        var chunks = 0
        fixture.store([["RPUSH", "list"] + (0..<100).map { "element number \($0)" }]) { record in
            if record.contentType == .chunk { chunks += 1 }
            return record.contentType != .chunk || chunks != 2
        }
        var elsewhere = GrepQuery("absent")
        elsewhere.keyPrefix = Array("other".utf8)
        fixture.follow([GrepQuery("absent"), elsewhere])
        let outcomes = fixture.run(fixture.task(["list"], for: 0..<2))
            .sorted { $0.follower < $1.follower }
        #expect(outcomes.map { $0.unsearched.map(\.reason) } == [[.unreadable], []])
        #expect(outcomes[0].unsearched.first?.key == "list")
    }

    @Test("small values are copied, so that the store may overwrite them")
    func copies() {
        let fixture = ChangeMatchFixture()
        fixture.stored.set("key", Array("needle".utf8))
        fixture.follow([GrepQuery("needle")])
        let task = fixture.task(["key"], for: 0..<1)
        fixture.stored.set("key", Array("thread".utf8))
        #expect(task.snapshot.isEmpty && fixture.run(task).first?.hits.count == 1)
    }
}
