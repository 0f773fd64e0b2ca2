import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineStorage

@Suite("A flush frees whole segments, and keeps exactly the later records")
struct StoreFlushTests {
    private static func record(_ number: Int, at clock: UInt64, length: Int = 40) -> Record {
        Record(
            key: GrepvineKey("key-\(number)"), version: .at(clock),
            value: Array(repeating: UInt8(97 + number % 26), count: length))
    }

    private static func flush(_ test: TestStore, upTo clock: UInt64) {
        _ = test.store.flush(upTo: HybridTimestamp(rawValue: clock))
    }

    @Test(
        "values and tombstones above the limit stay, wherever they are",
        arguments: [CompressionMode.off, .always], 1...4 as ClosedRange<UInt64>)
    func laterRecords(compression: CompressionMode, seed: UInt64) {
        let test = TestStore(compression: compression)
        var generator = SeededGenerator(testSeed: seed)
        var newest: [GrepvineKey: Record] = [:]
        for step in 1...6000 as ClosedRange<UInt64> {
            let number = Int.random(in: 0..<2000, using: &generator)
            // One write in fifty is above the limit. Equal lengths overwrite in place.
            let clock = step + (step % 50 == 0 ? 10_000 : 0)
            var record = Self.record(number, at: clock, length: step % 3 == 0 ? 200 : 300)
            if step % 7 == 0 { record = .tombstone(record.key, record.version) }
            if test.merge(record) == .accepted { newest[record.key] = record }
            if let job = test.store.nextCompressionJob() { test.store.apply(job.run()) }
        }
        Self.flush(test, upTo: 10_000)

        let later = newest.values.filter { $0.version > .at(10_000) }.byKey
        #expect(later.count > 50 && later.contains { $0.kind == .tombstone })
        #expect(test.scanned().byKey == later && test.snapshot().records.byKey == later)
        #expect(test.liveKeys == later.count { $0.kind == .value })
        #expect(Partition.all.allSatisfy(test.isConsistent))
        #expect((test.statistics.compression.values > 0) == (compression == .always))

        // Compaction relies on the dead bytes and bitmaps that the flush has computed.
        while test.store.compact(budget: 1 << 20, now: GrepvineTime(milliseconds: 0)) > 0 {}
        #expect(test.snapshot().records.byKey == later)
        Self.flush(test, upTo: 20_000)
        #expect(test.statistics.liveBytes == 0 && test.statistics.compression.savedBytes == 0)
        test.merge(Self.record(1, at: 20_001))
        #expect(test.snapshot().records == [Self.record(1, at: 20_001)])
    }

    @Test("the latest versions are known to have been stored, and older ones are not denied")
    func versionHistory() {
        let test = TestStore(segmentSize: 1 << 20)
        test.store.enableVersionHistory(after: HybridTimestamp(rawValue: 0))
        let count = 3 * RecentZones.maxFlushedZones
        for number in 1...count {
            test.merge(Self.record(number, at: 2 * UInt64(number), length: 1 << ZoneMap.zoneShift))
        }
        let selected = RecentZones(
            in: test.store.table.segments.states, above: HybridTimestamp(rawValue: 10_000))
        #expect(selected.zones.count == RecentZones.maxFlushedZones)
        Self.flush(test, upTo: 10_000)
        let latest = 2 * UInt64(count)
        let answers = [latest, latest - 1, 2, 1].map {
            test.store.wasStored(.at($0), isFromThisBoot: true)
        }
        #expect(answers == [true, false, nil, nil])
    }
}
