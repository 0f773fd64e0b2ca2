import GrepvineDistCore
import GrepvineSearch
import TestSupport
import Testing

@testable import GrepvineScan
@testable import NodeTestSupport

@Suite("Searches of many short records")
struct LogSearchTests {
    /// Stores about 1 MB of records, so that a search adapts, sweeps and fills its DFA's lanes.
    private static func fixture() -> SearchFixture {
        let fixture = SearchFixture(segmentSize: 1 << 20, blockSize: 8192)
        var random = SeededGenerator(testSeed: 83)
        let words = "INFO user sum issue 10.0.0.7 a@b.org ſu 4711 from disk".split(separator: " ")
        let rare = ["su", "WARN", #"\nsu"#, #"s\u0075"#, #"\"su\""#, "\n", "\nWARN\n", "٣٣٣٣"]
        for number in 0..<6000 {
            var line = (0..<Int.random(in: 0...40, using: &random)).map { _ in
                String(words.randomElement(using: &random) ?? "")
            }
            if number % 23 == 0 { line.insert(rare[number % rare.count], at: line.count / 2) }
            let text = line.joined(separator: " ")
            let value = number % 3 == 0 ? text : #"{"log":"\#(text)\r\n"}"#
            fixture.set(
                GrepvineKey("\(number % 2 == 0 ? "su" : "WARN"):\(number)"), Array(value.utf8))
        }
        fixture.indexEverySegment(blockSize: 8192)
        return fixture
    }

    @Test("lines, totals and counts equal those of one record at a time", .long)
    func agreesWithMatcher() throws {
        let fixture = Self.fixture()
        let patterns = [
            #"\bsu\b"#, "WARN|INFO", "(?i)SU$", #"\d{4} \d{4} \d{4}"#, ".{200}", #"\w+\s+\w{5}\s"#,
            #"^\S+ \S+$"#, #"su.*disk.*WARN"#,
        ]
        for (pattern, isInverted) in patterns.flatMap({ [($0, false), ($0, true)] }) {
            var query = GrepQuery(pattern)
            query.options.inverted = isInverted
            let expected = try fixture.expected(query)
            #expect(!expected.isEmpty, "\(pattern)")
            var total = query
            total.grouping = .total
            total.prepareForCounting()
            for withIndex in [false, false, true] {
                let snapshot = fixture.snapshot(withIndex: withIndex)
                let isSame = try SearchFixture.run(query, snapshot).hits == expected
                #expect(isSame, "\(pattern), inverted: \(isInverted), index: \(withIndex)")
                let counted = try SearchFixture.run(total, snapshot).hits.map(\.matchingLines)
                #expect(counted == [expected.reduce(0) { $0 + $1.matchingLines }], "\(pattern)")
            }
        }
    }

    @Test("a search of a prefix, a database or a user's keys sweeps too", arguments: 0..<3)
    func sweepsWithFilters(_ kind: Int) throws {
        let fixture = SearchFixture(segmentSize: 1 << 20)
        let value = Array(String(repeating: "hay ", count: 100).utf8)
        for number in 0..<4000 { fixture.set(GrepvineKey("k\(number)"), value) }
        fixture.set("k", Array("needle".utf8))
        fixture.set("@db1/k", Array("needle".utf8))
        var query = GrepQuery("needle")
        if kind == 0 { query.keyPrefix = Array("k".utf8) }
        if kind == 1 { query.database = 0 }
        if kind == 2 {
            let entry = KeyScope.Entry(
                pattern: KeyPattern(Array("k*".utf8)), databases: DatabaseSet(database: 0))
            query.restriction = GrepRestriction(onReplicas: KeyScope([entry]))
        }
        // The first search notes the forms of the values, and the second uses its notes.
        for _ in 0..<2 {
            let run = try SearchFixture.run(query, fixture.snapshot(withIndex: false))
            #expect(run.hits.map(\.key) == ["k"])
            #expect(run.work.documents < 2000)
        }
    }
}
