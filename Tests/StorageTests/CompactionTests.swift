import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@Suite("Compaction")
struct CompactionTests {
    /// Returns a value whose length varies by round, so that records are not overwritten in place.
    private static func value(_ number: Int, _ round: Int = 0) -> [UInt8] {
        Array(repeating: UInt8(number % 251), count: 40 + 8 * (round % 7))
    }

    @Test("memory stays bounded when every key is overwritten fifty times", .long)
    func overwriting() {
        let segmentSize = 64 << 10
        let store = TestStore(segmentSize: segmentSize, pageLines: 32)
        let keys = (0..<2000).map { GrepvineKey("key-\($0)") }
        var generator = SeededGenerator(testSeed: 1)
        for step in 0..<50 * keys.count {
            let number = Int.random(in: 0..<keys.count, using: &generator)
            store.merge(
                Record(
                    key: keys[number], version: .at(UInt64(step + 1)),
                    value: Self.value(number, step)))
            guard step % 1000 == 999 else { continue }
            let statistics = store.statistics
            let sealed = statistics.liveBytes + statistics.deadBytes
            // Allow a quarter, plus the open segment, the segment being compacted and one batch.
            #expect(statistics.deadBytes <= sealed / 4 + 2 * segmentSize + 16 << 10)
            #expect(
                statistics.allocatedBytes
                    <= statistics.liveBytes * 4 / 3 + statistics.indexBytes + 5 * segmentSize)
        }
        let found = store.scanned()
        #expect(
            found.allSatisfy { record in
                let number = Int(record.key.description.dropFirst(4)) ?? -1
                return Set(record.value) == [Self.value(number)[0]]
            })
        #expect(store.statistics.copiedBytes > 0)
    }

    @Test("the tombstones of replaced chunks are not moved again and again")
    func chunkTombstones() {
        let store = TestStore(segmentSize: 64 << 10, memoryLimit: 64 << 20, pageLines: 32)
        let text = [UInt8](repeating: 120, count: 4000)
        for number in 1...2000 as ClosedRange<UInt64> {
            let key = InternalKey.chunk(Array("\(number)".utf8), of: "hash")
            store.merge(Record(key: key, version: .at(number), contentType: .chunk, value: text))
            store.merge(.tombstone(key, .at(number + 1)))
        }
        // The tombstones take 128 KB, and each of 125 segments may end with a live chunk.
        #expect(store.statistics.copiedBytes < 1 << 20)
    }

    @Test("repeated compaction terminates and loses no record")
    func idle() {
        let store = TestStore()
        for round in 1...3 as ClosedRange<UInt64> {
            for number in 0..<300 {
                store.merge(
                    Record(
                        key: GrepvineKey("\(number)"), version: .at(round),
                        value: Self.value(number, Int(round))))
            }
        }
        let before = store.scanned().byKey
        var calls = 0
        while store.store.compact(budget: 512, now: GrepvineTime(milliseconds: 0)) > 0,
            calls < 10_000
        {
            calls += 1
        }
        #expect(calls < 10_000)
        #expect(store.scanned().byKey == before)
        let statistics = store.statistics
        #expect(statistics.deadBytes <= statistics.liveBytes / 15 + 8192)
        let allocated = store.statistics.allocatedBytes
        for _ in 0..<60 { store.store.releaseIdleSpare() }
        #expect(store.statistics.allocatedBytes < allocated, "the spare segment was not released")
    }

    @Test("a large record's memory is released as soon as the record is replaced")
    func large() {
        let store = TestStore(segmentSize: 8192)
        store.merge(Record(key: "k", version: .at(1), value: Array(repeating: 1, count: 1 << 20)))
        #expect(store.statistics.allocatedBytes > 1 << 20)
        store.merge(Record(key: "k", version: .at(2), value: [2]))
        #expect(store.statistics.allocatedBytes < 1 << 17)
        #expect(store.record("k")?.value == [2])
    }

    @Test("a segment that fills up with removed records is freed immediately")
    func removed() {
        let store = TestStore()
        for version in 1...1000 as ClosedRange<UInt64> {
            store.merge(Record(key: "k", version: .at(version), value: [1]))
            #expect(store.remove("k", ifVersion: .at(version)))
        }
        #expect(store.statistics.segments == 1)
        #expect(store.statistics.deadBytes <= 8192)
        #expect(store.snapshot().isEmpty)
    }

    @Test("every byte of a segment counts as live or dead, before and after compaction")
    func accounting() {
        let store = TestStore()
        for number in 0..<3000 {
            let key = GrepvineKey("\(number * number % 701)")
            store.merge(
                number % 4 == 0
                    ? .tombstone(key, .at(UInt64(number + 1)))
                    : Record(key: key, version: .at(UInt64(number + 1)), value: [1, 2, 3]))
            guard number % 100 == 0 else { continue }
            let statistics = store.statistics
            let tails = store.snapshot().reduce(0) { $0 + $1.tail }
            #expect(statistics.liveBytes + statistics.deadBytes == tails)
            let live = store.snapshot().records.reduce(0) {
                $0
                    + RecordLayout.size(
                        keyLength: $1.key.bytes.count, valueLength: $1.value.count,
                        expires: $1.expiry != nil)
            }
            #expect(statistics.liveBytes == live)
        }
    }
}
