import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineScan
@testable import NodeTestSupport

@Suite("The bytes that a search reads")
struct ScanWorkTests {
    private static let count = 3000

    /// Stores small JSON documents of ten tenants, in an order unrelated to their keys. One in a
    /// hundred has failed.
    private static func fixture() -> SearchFixture {
        let fixture = SearchFixture(segmentSize: 1 << 17, blockSize: 8192)
        for step in 0..<count {
            let number = step * 7919 % count
            let status = number % 100 == 7 ? "failed" : "paid"
            let text = #"{"id":\#(number),"status":"\#(status)","note":"\#(number * 104_729)"}"#
            fixture.set(GrepvineKey("tenant\(number % 10):\(number)"), Array(text.utf8))
        }
        fixture.indexAll()
        return fixture
    }

    @Test("owners that divide the partitions search each byte once", arguments: [true, false])
    func once(withIndex: Bool) throws {
        let snapshot = Self.fixture().snapshot(withIndex: withIndex)
        let query = GrepQuery("[0-9]{9}")
        let all = try SearchFixture.run(query, snapshot)
        let shares = try (0..<3).map { share in
            let partitions = PartitionSet(Partition.all.filter { $0.number % 3 == share })
            return try SearchFixture.run(query, snapshot, partitions: partitions).work.scannedBytes
        }
        #expect(shares.reduce(0, +) == all.work.scannedBytes)
        #expect(shares.allSatisfy { $0 < all.work.scannedBytes * 2 / 5 })
    }

    @Test("a literal and a JSON path read little more than the matching documents")
    func selective() throws {
        let fixture = Self.fixture()
        var byPath = GrepQuery("")
        byPath.filter.jsonPath = #"$.status == "failed""#
        for query in [GrepQuery(#""status":"failed""#), byPath] {
            let (hits, work) = try SearchFixture.run(query, fixture.snapshot(withIndex: true))
            #expect(try hits.count == Self.count / 100 && hits == fixture.expected(query))
            #expect(work.documents < Self.count / 5)
            #expect(hits.allSatisfy { $0.matches == (query.pattern.isEmpty ? 0 : 1) })
        }
    }

    @Test("a prefix and a limit skip the values that they exclude", arguments: [true, false])
    func prefixAndLimit(withIndex: Bool) throws {
        let fixture = Self.fixture()
        let snapshot = fixture.snapshot(withIndex: withIndex)
        var query = GrepQuery("[a-z]")
        let expected = try fixture.expected(query)
        query.limit = 5
        let (hits, work) = try SearchFixture.run(query, snapshot)
        #expect(hits == Array(expected.prefix(6)))
        #expect(work.documents < Self.count / (withIndex ? 10 : 3))
        query.limit = nil
        query.keyPrefix = Array("tenant3:".utf8)
        #expect(try SearchFixture.run(query, snapshot).work.documents == Self.count / 10)
    }

    @Test("a page does not spend its byte budget on the chunks of later collections")
    func chunkedPage() throws {
        let client = TestRedisClient(TestNode { $0.limits.chunkSize = 4096 })
        let elements = (0..<200).map { "item \($0) " + String(repeating: "x", count: 200) }
        for number in 10..<30 { _ = client.complete(["RPUSH", "list\(number)"] + elements) }
        let snapshot = client.test.node.store.snapshot()
        var query = GrepQuery("item")
        query.output = .lineCounts
        query.limit = 1
        query.maxBytes = 400_000
        let (hits, last) = try SearchFixture.report(query, snapshot)
        #expect(hits.map(\.key) == ["list10", "list11"] && last.state == .complete)
        query.limit = 20
        #expect(try SearchFixture.report(query, snapshot).1.state == .byteLimitReached)
    }

    @Test(
        "a search that is interrupted returns every hit once",
        arguments: [true, false])
    func continues(withIndex: Bool) throws {
        let fixture = Self.fixture()
        let query = GrepQuery("paid")
        let expected = try fixture.expected(query)
        var search = try SnapshotSearch(
            SearchTask(
                id: 1, query: query, partitions: PartitionSet(Partition.all),
                time: GrepvineTime(milliseconds: 1),
                snapshot: fixture.snapshot(withIndex: withIndex),
                timeout: .seconds(60)))
        var hits: [GrepHit] = []
        var state = SearchState.inProgress
        while !state.isFinal {
            let report = search.report(shouldStop: { false }, shouldYield: { true })
            hits += report.hits
            state = report.state
        }
        #expect(state == .complete && hits == expected)
    }

    @Test(
        "a path without a fast path can be interrupted after 16 small documents",
        arguments: [true, false])
    func costlyPath(isCount: Bool) throws {
        let fixture = Self.fixture()
        var query = GrepQuery("")
        if isCount { query.grouping = .jsonPath("$[-1]") } else { query.filter.jsonPath = "$[-1]" }
        query.prepareForCounting()
        var search = try SnapshotSearch(
            SearchTask(
                id: 1, query: query, partitions: PartitionSet(Partition.all),
                time: GrepvineTime(milliseconds: 1), snapshot: fixture.snapshot(withIndex: false),
                timeout: .seconds(60)))
        while search.work.documents == 0 {
            let report = search.report(shouldStop: { false }, shouldYield: { true })
            try #require(report.state == .inProgress)
        }
        #expect(search.work.documents <= 16)
    }
}
