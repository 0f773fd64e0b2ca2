import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage
import Testing

@testable import GrepvineScan
@testable import NodeTestSupport

@Suite("Searching among witnesses")
struct WitnessSearchTests {
    private static let keys = (100..<400).map { GrepvineKey("k\($0)") }
    private let mixed = SearchFixture()
    /// The values of `mixed` without its witnesses.
    private let plain = SearchFixture()

    init() {
        let version = GrepvineVersion(clock: HybridTimestamp(rawValue: 1), origin: 1)
        for (number, key) in Self.keys.enumerated() {
            if number % 3 == 0 {
                let value = Array((number % 2 == 0 ? "a needle" : "hay").utf8)
                for fixture in [mixed, plain] { fixture.set(key, value) }
            } else {
                // The value is longer than a segment.
                let value = [UInt8](repeating: 65, count: 50_000)
                Record(key: key, version: version, value: value).withWitness { [mixed] in
                    let hash = mixed.store.hash(of: $0)
                    _ = mixed.store.merge($0, hash: hash, isCopy: true)
                }
            }
        }
        mixed.indexEverySegment(blockSize: 512)
    }

    @Test("a witness is never a hit", arguments: [false, true])
    func neverHit(withIndex: Bool) throws {
        var queries = ["needle", "", #"[^z]"#, "needle", "needle", "k", "", ""].map {
            GrepQuery($0)
        }
        queries[3].options.inverted = true
        queries[4].output = .keysWithoutMatch
        queries[5].target = .keys
        queries[6].output = .lineCounts
        queries[7].grouping = .total
        for var query in queries {
            query.prepareForCounting()
            let expected = try SearchFixture.run(query, plain.snapshot(withIndex: false)).hits
            let hits = try SearchFixture.run(query, mixed.snapshot(withIndex: withIndex)).hits
            #expect(!hits.isEmpty && hits == expected, "\(query)")
        }
    }

    @Test("a listing has the keys of witnesses", arguments: [false, true])
    func listing(withIndex: Bool) throws {
        let snapshot = mixed.snapshot(withIndex: withIndex)
        #expect(snapshot.contains { $0.index != nil } == withIndex)
        #expect(try SearchFixture.run(.listingKeys(), snapshot).hits.map(\.key) == Self.keys)
    }

    @Test("a scan does not adopt a snapshot with witnesses that its search has not reported (G6)")
    func sharedScan() {
        var scheduler = SearchScheduler()
        for (id, fixture) in [plain, mixed].enumerated() {
            var task = SearchTask(
                id: UInt64(id), query: GrepQuery("absent"), partitions: PartitionSet(Partition.all),
                time: GrepvineTime(milliseconds: 1), snapshot: fixture.snapshot(withIndex: false),
                timeout: .seconds(60))
            task.witnessedPartitions = fixture.store.partitionsWithWitnesses
            scheduler.submit(task, now: .start)
        }
        var reports: [SearchResultBatch] = []
        while scheduler.hasWork { reports += scheduler.advance(clock: { .start }) }
        #expect(reports.filter(\.state.isFinal).map(\.isShared) == [false, false])
    }
}
