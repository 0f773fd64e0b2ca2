import GrepvineDistCore
import Testing

@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("A record's own time, and its fields")
struct RecordFieldTests {
    private let test = QuorumGrepCluster { $0.limits.searchBatchSize = 16 }
    private static let levels = GrepQuery.Consistency.allCases

    /// Stores 120 records whose times are a permutation of the seconds 0 to 119, and three without.
    private func load() -> [GrepvineKey] {
        let seconds = (0..<120).map { $0 * 37 % 120 }
        for (number, second) in seconds.enumerated() {
            let time = GrepvineTime(milliseconds: Int64(second) * 1000).rfc3339
            let member = number % 2 == 0 ? "\(second)" : "\"\(time)\""
            test.store(
                GrepvineKey("k\(number)"), #"{"m":"needle","t":\#(member)}"#, 1, on: [0, 1, 2])
        }
        for (number, text) in ["needle", #"{"m":"needle"}"#, #"{"m":"needle","t":"x"}"#, "hay"]
            .enumerated()
        {
            test.store(GrepvineKey("other\(number)"), text, 1, on: [0, 1, 2])
        }
        return seconds.indices.sorted { seconds[$0] < seconds[$1] }.map { GrepvineKey("k\($0)") }
    }

    @Test(
        "pages follow the time field, and count the records without it once", arguments: levels,
        [false, true])
    func pages(_ level: GrepQuery.Consistency, isReversed: Bool) {
        let ascending = load()
        var hits = [GrepHit]()
        var untimed = [Int]()
        var cursor = String?.none
        repeat {
            let page = test.grep {
                $0.timeField = "t"
                $0.consistency = level
                $0.limit = 25
                $0.cursor = cursor
                $0.order = isReversed ? .newestFirst : .oldestFirst
            }
            #expect(page.isComplete)
            hits += page.hits
            untimed.append(page.summary?.untimedValues ?? -1)
            cursor = page.summary?.cursor
        } while cursor != nil && untimed.count < 10
        #expect(hits.map(\.key) == (isReversed ? ascending.reversed() : ascending))
        #expect(hits.first?.time.milliseconds == (isReversed ? 119_000 : 0))
        #expect(untimed == [3, 0, 0, 0, 0])
    }

    @Test("bounds and intervals use the time field", arguments: levels)
    func intervals(_ level: GrepQuery.Consistency) {
        let ascending = load()
        func bound(_ query: inout GrepQuery) {
            query.timeField = "$.t"
            query.consistency = level
            query.filter.notBefore = GrepvineTime(milliseconds: 50_000)
            query.filter.before = GrepvineTime(milliseconds: 65_000)
        }
        #expect(test.grep(bound).keys == ascending[50..<65].sorted())
        let counted = test.grep {
            bound(&$0)
            $0.grouping = .interval(.seconds(60))
        }
        #expect(counted.rows == ["1970-01-01T00:00:00.000Z=10", "1970-01-01T00:01:00.000Z=5"])
        #expect(counted.summary?.untimedValues == 3)
    }

    @Test(
        "at QUORUM, a record has only the place of its newest time", arguments: [0, 1, 2],
        [#""t":1"#, #""t":5"#, #""t":9"#, #""u":1"#])
    func staleReplica(_ stale: Int, _ member: String) {
        test.store("a", #"{"m":"needle","t":3}"#, 1, on: [0, 1, 2])
        test.store("k", #"{"m":"old needle","t":5}"#, 1, on: [0, 1, 2])
        test.store("k", #"{"m":"new needle",\#(member)}"#, 2, on: [0, 1, 2].filter { $0 != stale })
        let result = test.grep {
            $0.timeField = "t"
            $0.order = .oldestFirst
            $0.fields = ["m"]
        }
        var expected = [#"{"m":"needle"}"#]
        let hasTime = !member.contains("u")
        if hasTime { expected.insert(#"{"m":"new needle"}"#, at: member.contains("1") ? 0 : 1) }
        #expect(result.isComplete && result.lines == expected)
        #expect(result.summary?.untimedValues == (hasTime ? 0 : 1))
    }

    @Test(
        "a doubtful time is counted, also if the bounds exclude it", arguments: [false, true],
        levels)
    func doubtfulTimes(_ isBounded: Bool, _ level: GrepQuery.Consistency) {
        for (key, time) in [("a", "20260102"), ("b", "1767323045"), ("c", "null")] {
            test.store(GrepvineKey(key), #"{"m":"needle","t":\#(time)}"#, 1, on: [0, 1, 2])
        }
        for mode in 0..<3 {
            let result = test.grep {
                $0.consistency = level
                $0.timeField = "t"
                if mode == 1 { $0.order = .newestFirst }
                if mode == 2 { $0.grouping = .total }
                if isBounded { $0.filter.notBefore = GrepvineTime(milliseconds: 1 << 40) }
            }
            let found = result.summary?.counts.first?.count ?? result.lines.count
            #expect(found == (isBounded ? 1 : 2), "mode \(mode)")
            #expect(result.summary?.doubtfulTimes == 1 && result.summary?.untimedValues == 1)
        }
    }

    @Test("fields keep the text of their values, and a value that is no document is counted")
    func fields() {
        let text = """
            {"m": "needle", "id": 18446744073709551617, "a": {"b": [1, {"c": "x\\n"}]},
             "log.level": "needle", "log": "{\\"n\\":1.50}", "@t": null}
            """
        test.store("a", text, 1, on: [0, 1, 2])
        test.store("b", "a needle", 1, on: [0, 1, 2])
        test.store("c", #"["needle"]"#, 1, on: [0, 1, 2])
        let result = test.grep {
            $0.fields = ["id", "a.b", "a.b[1].c", "gone", "log.level", "log.n", "@t", "$..c", "id"]
        }
        let object =
            #"{"id":18446744073709551617,"a.b":[1,{"c":"x\n"}],"a.b[1].c":"x\n","#
            + #""log.level":"needle","log.n":1.50,"@t":null,"$..c":["x\n"]}"#
        #expect(result.lines == [object, "{}"])
        #expect(result.summary?.untestedValues == 1)
    }
}
