import GrepvineDistCore
import GrepvineStorage
import Testing

@Suite("Search indexes attached to segments")
struct IndexingTests {
    private static let parts: [[UInt8]] = [[1, 2, 3], [], Array(repeating: 7, count: 5000), [9]]

    private static func index(_ bytes: Int, covering job: SegmentIndexingJob) throws
        -> SerializedSearchIndex
    {
        try #require(
            SerializedSearchIndex(
                parts: [Array(repeating: 1, count: bytes)], covered: job.snapshot.tail))
    }

    private static func record(_ number: Int, _ version: UInt64 = 1, _ length: Int = 200) -> Record
    {
        Record(
            key: GrepvineKey("key-\(number)"), version: .at(version),
            value: Array(repeating: 5, count: length))
    }

    private static func advanceIdleTicks(_ store: TestStore) {
        for _ in 0..<11 { store.store.tickIndexing() }
    }

    @Test("an index returns the parts that it was built from")
    func roundTrip() throws {
        let index = try #require(SerializedSearchIndex(parts: Self.parts, covered: 12_345))
        #expect((0..<index.partCount).map { Array(index.part($0)) } == Self.parts)
        #expect(index.covered == 12_345)
        #expect(index.footprint == 8192)
    }

    @Test("idle segments are indexed, and later snapshots include the index")
    func attached() throws {
        let store = TestStore(segmentSize: 1 << 17)
        for number in 0..<300 { store.merge(Self.record(number)) }
        #expect(store.store.nextToIndex() == nil)
        Self.advanceIdleTicks(store)
        let before = store.snapshot()
        var jobs = 0
        while let job = store.store.nextToIndex() {
            #expect(store.attach(try Self.index(3000, covering: job), to: job))
            jobs += 1
        }
        #expect(jobs > 0)
        #expect(store.statistics.searchIndexBytes == jobs * 4096)
        #expect(store.statistics.searchIndexedBytes > 40_000)
        #expect(before.allSatisfy { $0.index == nil })
        let after = store.snapshot()
        #expect(after.filter { $0.index != nil }.count == jobs)
        #expect(after.records.byKey == before.records.byKey)
    }

    @Test("the index of the open segment covers a prefix and is replaced as the segment grows")
    func open() throws {
        let store = TestStore(segmentSize: 8 << 20)
        var covered = 0
        for round in 1...4 {
            for number in 0..<1000 { store.merge(Self.record(number + round * 1000, 1, 2000)) }
            Self.advanceIdleTicks(store)
            while let job = store.store.nextToIndex() {
                #expect(store.attach(try Self.index(100, covering: job), to: job))
            }
            let now = store.statistics.searchIndexedBytes
            #expect(now > covered + 1_900_000)
            covered = now
        }
        #expect(store.statistics.searchIndexBytes == 4096 * store.statistics.segments)
    }

    @Test("an index is rejected if its segment was freed, and is freed with its segment")
    func freed() throws {
        let store = TestStore(segmentSize: 1 << 14)
        for number in 0..<200 { store.merge(Self.record(number)) }
        Self.advanceIdleTicks(store)
        let job = store.store.nextToIndex()
        let first = try #require(job)
        for version in 2...6 as ClosedRange<UInt64> {
            for number in 0..<200 { store.merge(Self.record(number, version)) }
        }
        #expect(!store.attach(try Self.index(100, covering: first), to: first))
        #expect(store.statistics.searchIndexBytes == 0)
        Self.advanceIdleTicks(store)
        while let job = store.store.nextToIndex() {
            #expect(store.attach(try Self.index(100, covering: job), to: job))
        }
        #expect(store.statistics.searchIndexBytes > 0)
        for version in 7...12 as ClosedRange<UInt64> {
            for number in 0..<200 { store.merge(Self.record(number, version)) }
        }
        #expect(store.statistics.searchIndexBytes == 0)
        store.store.removeAll()
        #expect(store.statistics.allocatedBytes == TestStore().statistics.allocatedBytes)
    }

    @Test("periodic compaction leaves indexed segments alone until writes pause")
    func compactionWaits() throws {
        let store = TestStore(segmentSize: 1 << 17)
        for number in 0..<4000 { store.merge(Self.record(number)) }
        Self.advanceIdleTicks(store)
        while let job = store.store.nextToIndex() {
            #expect(store.attach(try Self.index(100, covering: job), to: job))
        }
        for number in stride(from: 0, to: 4000, by: 6) { store.merge(Self.record(number, 2)) }
        let now = GrepvineTime(milliseconds: 1)
        let whileWriting = store.store.compact(budget: 1 << 20, now: now)
        for _ in 0..<300 { store.store.tickIndexing() }
        let afterPause = store.store.compact(budget: 1 << 20, now: now)
        #expect(whileWriting == 0 && afterPause > 0)
    }

    @Test("a segment with many dead records is indexed once their number has stopped growing")
    func settled() throws {
        let store = TestStore(segmentSize: 1 << 14)
        for number in 0..<1000 { store.merge(Self.record(number)) }
        for number in stride(from: 0, to: 1000, by: 3) { store.merge(Self.record(number, 2, 100)) }
        Self.advanceIdleTicks(store)
        while let job = store.store.nextToIndex() {
            #expect(store.attach(try Self.index(100, covering: job), to: job))
        }
        for _ in 0..<30 { store.store.tickIndexing() }
        #expect(store.store.nextToIndex() == nil)
        Self.advanceIdleTicks(store)
        #expect(store.store.nextToIndex() != nil)
    }

    @Test("segments that have just become half dead are not indexed")
    func recentlyOverwritten() throws {
        let store = TestStore(segmentSize: 1 << 14)
        for number in 0..<60 { store.merge(Self.record(number)) }
        for number in 0..<25 { store.merge(Self.record(number, 2)) }
        for _ in 0..<30 { store.store.tickIndexing() }
        while let job = store.store.nextToIndex() {
            let alive = [job.snapshot].records.count
            #expect(alive * 4 >= job.snapshot.tail / 256 * 3)
            #expect(store.attach(try Self.index(100, covering: job), to: job))
        }
    }

    @Test("indexes stay within the memory limit and never make an overwrite fail (W6, E1)")
    func limit() throws {
        let limit = 4 << 20
        let store = TestStore(segmentSize: 1 << 17, memoryLimit: limit, pageLines: 32)
        var number = 0
        while store.merge(Self.record(number)) == .accepted { number += 1 }
        Self.advanceIdleTicks(store)
        var rejected = 0
        while let job = store.store.nextToIndex(), rejected < 3 {
            // Use an index that is much larger than expected.
            let index = try Self.index(job.snapshot.tail / 2, covering: job)
            if !store.attach(index, to: job) { rejected += 1 }
            #expect(store.statistics.allocatedBytes <= limit)
        }
        for each in 0..<number { #expect(store.merge(Self.record(each, 2)) == .accepted) }
        #expect(store.statistics.allocatedBytes <= limit + limit / 32 + 4096)
    }

    @Test("indexes count towards the memory limit, so fewer records fit")
    func shared() throws {
        func fill(indexing: Bool) throws -> Int {
            let store = TestStore(segmentSize: 1 << 17, memoryLimit: 4 << 20, pageLines: 32)
            var number = 0
            while store.merge(Self.record(number)) == .accepted {
                number += 1
                guard indexing, number % 500 == 0 else { continue }
                Self.advanceIdleTicks(store)
                while let job = store.store.nextToIndex() {
                    let index = try Self.index(job.snapshot.tail / 6, covering: job)
                    guard store.attach(index, to: job) else { break }
                }
            }
            return number
        }
        let without = try fill(indexing: false)
        let with = try fill(indexing: true)
        #expect(with < without * 95 / 100)
        #expect(with > without * 75 / 100)
    }
}
