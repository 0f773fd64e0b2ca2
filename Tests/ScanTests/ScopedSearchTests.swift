import GrepvineDistCore
import GrepvineStorage
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineScan
@testable import NodeTestSupport

@Suite("Searches within a user's scope")
struct ScopedSearchTests {
    private static let scope = KeyScope.matching("a/*")

    /// Stores 40 documents of `a/`, each followed by one of `b/` with the given text.
    private static func fixture(other: String?) -> SearchFixture {
        let fixture = SearchFixture(segmentSize: 4096)
        for number in 0..<40 {
            let text = "line \(number)\n" + (number % 4 == 0 ? "a needle\nanother needle\n" : "")
            fixture.set(GrepvineKey("a/\(number)"), Array(text.utf8))
            guard let other else { continue }
            fixture.set(GrepvineKey("b/\(number)"), Array(String(repeating: other, count: 20).utf8))
        }
        fixture.indexAll()
        return fixture
    }

    @Test(
        "a scope selects the same hits as the equivalent prefix",
        arguments: ["needle", "n.*e", "."],
        [GrepQuery.Output.lines, .lineCounts, .keys, .matchCounts, .keysWithoutMatch])
    func hits(pattern: String, output: GrepQuery.Output) throws {
        let fixture = Self.fixture(other: "their needle\n")
        #expect(fixture.attached > 0)
        var query = GrepQuery(pattern)
        query.output = output
        let scoped = query.restricted(to: Self.scope)
        query.keyPrefix = Array("a/".utf8)
        for withIndex in [false, true] {
            let snapshot = fixture.snapshot(withIndex: withIndex)
            let expected = try SearchFixture.run(query, snapshot).hits
            #expect(try SearchFixture.run(scoped, snapshot).hits == expected)
        }
    }

    @Test(
        "whether a byte budget suffices does not depend on other keys or their values",
        arguments: ["secret", "needle", "."], [1, 500, 4000])
    func budget(pattern: String, maxBytes: Int) throws {
        var query = GrepQuery(pattern).restricted(to: Self.scope)
        query.maxBytes = maxBytes
        var states: Set<SearchState> = []
        var keys: Set<[GrepvineKey]> = []
        for other in [nil, "the secret\n", "other text\n"] {
            let snapshot = Self.fixture(other: other).snapshot(withIndex: true)
            let (hits, last) = try SearchFixture.report(query, snapshot)
            states.insert(last.state)
            keys.insert(hits.map(\.key))
        }
        #expect(states == [maxBytes == 4000 ? .complete : .byteLimitReached])
        #expect(keys.count == 1)
    }

    @Test("the chunks of a collection have the scope of its key", arguments: ["needle", "n.*dle"])
    func collections(pattern: String) throws {
        let client = TestRedisClient(TestNode { $0.limits.chunkSize = 256 })
        let filler = (0..<100).map { "element number \($0)" }
        for key in ["a/large", "b/large"] {
            _ = client.complete(["RPUSH", key] + filler + ["needle"])
        }
        for key in ["a/small", "b/small"] { _ = client.complete(["SADD", key, "needle"]) }
        let query = GrepQuery(pattern).restricted(to: Self.scope)
        let hits = try SearchFixture.run(query, client.test.node.store.snapshot()).hits
        #expect(hits.map(\.key) == ["a/large", "a/small"])
    }

    @Test("identical searches share a scan only if their scopes are equal")
    func sharing() {
        let fixture = Self.fixture(other: "their needle\n")
        let now = Instant(nanoseconds: 1)
        var scheduler = SearchScheduler()
        for (id, glob) in ["a/*", "b/*", "a/*"].enumerated() {
            let task = SearchTask(
                id: UInt64(id), query: GrepQuery("needle").restricted(to: .matching(glob)),
                partitions: PartitionSet(Partition.all), time: GrepvineTime(milliseconds: 1),
                snapshot: fixture.store.snapshot(), timeout: .seconds(60))
            scheduler.submit(task, now: now)
        }
        var reports: [SearchResultBatch] = []
        while scheduler.hasWork { reports += scheduler.advance(clock: { now }) }
        let counts = (0..<3).map { id in reports.filter { $0.id == id }.flatMap(\.hits).count }
        #expect(counts == [10, 40, 10])
        reports = reports.filter(\.state.isFinal).sorted { $0.id < $1.id }
        #expect(reports.map(\.isShared) == [false, false, true])
    }
}
