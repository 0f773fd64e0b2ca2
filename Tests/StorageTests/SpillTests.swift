import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineStorage

@Suite("Spilling cold values to disk is transparent (D3)")
struct SpillTests {
    /// A segment log that only counts spills and can be made to fail them.
    private final class FakeSegmentLog: WriteAheadLogStorage, @unchecked Sendable {
        var spillCount = 0
        var canSpill = true

        func begin(_ serial: UInt64, _ segment: MemorySegment) -> Bool { true }

        var isOutOfSpace: Bool { false }

        func patch(_ serial: UInt64, _ offset: Int, with bytes: [UInt8]) -> Bool { false }

        func spill(_ serial: UInt64, _ segment: MemorySegment) -> Bool {
            if canSpill { spillCount += 1 }
            return canSpill
        }
    }

    private static let limit = 1 << 20

    private static func store(_ log: FakeSegmentLog, limit: Int = limit) -> RecordStore {
        var store = RecordStore(
            configuration: StoreConfiguration(
                firstSegmentSize: 4096, memoryLimit: limit, spills: true, seed: 5))
        store.persist(with: log)
        return store
    }

    private static func key(_ number: Int) -> GrepvineKey {
        GrepvineKey(Array("key \(number)".utf8))
    }

    private static func value(_ number: Int, _ clock: Int) -> [UInt8] {
        Array("\(number) at \(clock) ".utf8) + Array(repeating: UInt8(number & 0x7f), count: 900)
    }

    private static func put(
        _ number: Int, _ clock: Int, _ value: [UInt8], expiry: GrepvineTime? = nil,
        in store: inout RecordStore
    ) -> MergeOutcome {
        let key = key(number)
        let partition = Partition(of: key)
        let outcome = key.bytes.withUnsafeBytes { bytes in
            value.withUnsafeBytes { value in
                store.merge(
                    key: bytes, hash: store.hash(of: bytes, partition: partition),
                    version: GrepvineVersion(
                        clock: HybridTimestamp(rawValue: UInt64(clock)), origin: 2),
                    kind: value.isEmpty ? .tombstone : .value, expiry: expiry, value: value)
            }
        }
        // The server persists records before any segment is spilled.
        store.drainUnpersisted { _, _, _ in }
        return outcome
    }

    private static func get(_ number: Int, in store: inout RecordStore) -> Record? {
        let key = key(number)
        return key.bytes.withUnsafeBytes {
            store.load($0, store.hash(of: $0, partition: Partition(of: key)))?.record
        }
    }

    @Test("a flush keeps the later values that are on disk")
    func flush() {
        var store = Self.store(FakeSegmentLog())
        let clocks = (0..<4000).map { $0 % 100 == 0 ? 10_000 + $0 : 1 + $0 }
        for (number, clock) in clocks.enumerated() {
            #expect(Self.put(number, clock, Self.value(number, clock), in: &store) == .accepted)
        }
        _ = store.flush(upTo: HybridTimestamp(rawValue: 9999))
        let statistics = store.statistics
        #expect(statistics.liveKeys == 40 && (20_000..<40_000).contains(statistics.coldBytes))
        for (number, clock) in clocks.enumerated() {
            let value = Self.get(number, in: &store)?.value
            #expect(value == (clock >= 10_000 ? Self.value(number, clock) : nil))
        }
        // Removing the records one by one must undo all that the flush has counted.
        for partition in Partition.all {
            _ = store.discard(partition, upTo: HybridTimestamp(rawValue: .max))
        }
        let left = [
            store.statistics.coldBytes, store.table.liveBytes,
            store.table.counters.candidates.bytes,
        ]
        #expect(left == [0, 0, 0])
    }

    @Test("a store accepts six times its memory limit and returns every value")
    func larger() {
        let log = FakeSegmentLog()
        var store = Self.store(log)
        let count = 6 * Self.limit / 1000
        for number in 0..<count {
            #expect(Self.put(number, number + 1, Self.value(number, 1), in: &store) == .accepted)
        }
        let statistics = store.statistics
        #expect(log.spillCount > 200 && statistics.coldBytes > 5 * Self.limit)
        #expect(statistics.allocatedBytes <= Self.limit + 32 << 10)
        for number in 0..<count {
            #expect(Self.get(number, in: &store)?.value == Self.value(number, 1))
        }
        var seen = 0
        for segment in store.snapshot() {
            segment.forEachRecord { record in
                seen += 1
                return segment.isIntact(record)
            }
        }
        #expect(seen == count, "a search finds each record once")
    }

    @Test("in a long log, values just above an eighth of a segment share their files", .long)
    func longLog() {
        var store = Self.store(FakeSegmentLog())
        let value = [UInt8](repeating: 7, count: Self.limit / 480)
        let count = 4000
        // The second round makes compaction choose among more cold segments than it examines.
        for (clock, step) in [(1, 1), (2, 2)] {
            for number in stride(from: 0, to: count, by: step) {
                #expect(Self.put(number, clock, value, in: &store) == .accepted)
            }
        }
        while store.compact(budget: 1 << 20, now: GrepvineTime(milliseconds: 0)) > 0 {
            store.drainUnpersisted { _, _, _ in }
        }
        let totals = store.table.segments.totals
        #expect(totals.count < count / 2 && totals.coldDeadBytes * 4 < totals.coldBytes)
        for number in 0..<count { #expect(Self.get(number, in: &store)?.value == value) }
    }

    @Test(
        "the slices of a spilled partition have each key once, although records move between them")
    func slices() throws {
        var store = Self.store(FakeSegmentLog())
        let keys = (0..<2000).map { GrepvineKey("{tag}\($0)") }
        var clock: UInt64 = 0
        func write(_ numbers: StrideTo<Int>, to store: inout RecordStore) {
            for number in numbers {
                clock += 1
                let record = Record(
                    key: keys[number],
                    version: GrepvineVersion(clock: HybridTimestamp(rawValue: clock), origin: 2),
                    value: Self.value(number, 1))
                let hash = store.hash(of: record.key)
                let outcome = record.encoded().withUnsafeBytes {
                    store.merge(RecordView(start: $0.baseAddress!), hash: hash)
                }
                #expect(outcome == .accepted)
                store.drainUnpersisted { _, _, _ in }
            }
        }
        write(stride(from: 0, to: keys.count, by: 1), to: &store)
        let partitions: ArraySlice<Partition> = [Partition(of: keys[0])]
        var found: [GrepvineKey] = []
        var coldRecords = 0
        var bucket = 0
        repeat {
            let next = store.slice(of: partitions, from: bucket, maxBytes: 64 << 10)
            let slice = try #require(next)
            #expect((1...256 << 10).contains(slice.copiedBytes))
            write(stride(from: bucket % 11, to: keys.count, by: 11), to: &store)
            for segment in slice.segments {
                segment.forEachRecord { record in
                    found.append(GrepvineKey(Array(record.key)))
                    if segment.isCold { coldRecords += 1 }
                    return segment.isIntact(record)
                }
            }
            bucket = slice.nextBucket
        } while bucket > 0
        #expect(found.sorted() == keys.sorted() && coldRecords > keys.count / 2)
    }

    @Test("a spilled value keeps its stamp")
    func stamp() {
        var store = Self.store(FakeSegmentLog())
        let record = Record(key: Self.key(0), version: .at(1), value: Self.value(0, 1), stamp: 7)
        let hash = store.hash(of: record.key)
        record.encoded().withUnsafeBytes {
            _ = store.merge(RecordView(start: $0.baseAddress!), hash: hash)
        }
        for number in 1..<3 * Self.limit / 1000 {
            #expect(Self.put(number, 2, Self.value(number, 2), in: &store) == .accepted)
        }
        let isSpilled = store.find(record.key)?.isStub == true
        #expect(isSpilled)
        #expect(Self.get(0, in: &store) == record)
    }

    @Test("a store that may not evict spills, and evicts those values once it may (E1)")
    func suspendedEviction() {
        var store = RecordStore(
            configuration: StoreConfiguration(
                firstSegmentSize: 4096, memoryLimit: Self.limit, evicts: true, seed: 5))
        store.persist(with: FakeSegmentLog())
        store.setEvictionMode(.spilling)
        let count = 3 * Self.limit / 1000
        for number in 0..<count {
            #expect(Self.put(number, number + 1, Self.value(number, 1), in: &store) == .accepted)
        }
        let kept = store.liveKeys
        let evictable = store.excessBytes
        #expect(evictable > Self.limit)
        let inMemory = store.table.counters.candidates.bytes
        let live = store.table.liveBytes
        #expect((live / 2..<live).contains(inMemory), "spilled values are no candidates")
        store.setEvictionMode(.evicting)
        let remaining = store.liveKeys
        #expect(kept == count && remaining < count / 3)
        for number in count..<2 * count {
            #expect(Self.put(number, number + 1, Self.value(number, 1), in: &store) == .accepted)
        }
    }

    @Test("values on disk return to memory when eviction begins, if they fit")
    func loading() {
        var store = RecordStore(
            configuration: StoreConfiguration(
                firstSegmentSize: 4096, memoryLimit: Self.limit, evicts: true, seed: 5))
        store.persist(with: FakeSegmentLog())
        store.setEvictionMode(.spilling)
        var count = 0
        while store.statistics.coldBytes < Self.limit / 32, count < 1000 {
            #expect(Self.put(count, count + 1, Self.value(count, 1), in: &store) == .accepted)
            count += 1
        }
        store.setEvictionMode(.evicting)
        let before = store.statistics
        store.compact(budget: .max, now: GrepvineTime(milliseconds: 0))
        let after = store.statistics
        #expect(before.coldBytes > 0 && after.coldBytes == 0)
        #expect(after.liveKeys == count)
    }

    @Test("overwrites, deletes, expiry and compaction behave as in a memory-only store", .long)
    func same() {
        var generator = SeededGenerator(testSeed: 7)
        var cold = Self.store(FakeSegmentLog())
        var inMemory = RecordStore(configuration: StoreConfiguration(seed: 5))
        for clock in 1...30_000 {
            let number = Int.random(in: 0..<3000, using: &generator)
            let isDelete = clock.isMultiple(of: 9)
            let value = isDelete ? [] : Self.value(number, clock)
            let expiry =
                clock.isMultiple(of: 5) && !isDelete ? GrepvineTime(milliseconds: 1000) : nil
            let outcome = Self.put(number, clock, value, expiry: expiry, in: &cold)
            #expect(outcome == .accepted)
            _ = Self.put(number, clock, value, expiry: expiry, in: &inMemory)
            if clock.isMultiple(of: 64) {
                let other = Int.random(in: 0..<3000, using: &generator)
                let found = Self.get(other, in: &cold)
                // An expired value may already be a tombstone in the spilling store.
                let expected = Self.get(other, in: &inMemory)
                #expect(found == expected || found?.expiry != nil)
            }
            if clock.isMultiple(of: 10_000) {
                let now = GrepvineTime(milliseconds: 2000)
                while cold.compact(budget: 1 << 20, now: now) > 0 {}
                cold.expire(budget: .max, now: now)
                inMemory.expire(budget: .max, now: now)
            }
        }
        #expect(cold.liveKeys == inMemory.liveKeys)
        for partition in Partition.all {
            #expect(cold.digest(of: partition) == inMemory.digest(of: partition))
            let outcome = cold.scrub(partition)
            #expect(outcome.corrupt == 0 && !outcome.isMiscounted)
        }
        let live = cold.table.segments.totals.coldBytes
        let dead = cold.table.segments.totals.coldDeadBytes
        #expect(dead * 4 <= live, "\(dead) of \(live) bytes on disk are dead")
    }

    @Test("compaction and spilling can work on the same segment", .long)
    func meeting() {
        // Segments are 256 KiB, too large for either task to finish in one call.
        var store = Self.store(FakeSegmentLog(), limit: 16 << 20)
        let now = GrepvineTime(milliseconds: 0)
        var meetings = 0
        // The segment that the compactor has started on.
        var compacting = 0
        for number in 0..<40_000 {
            #expect(Self.put(number, 1, Self.value(number, 1), in: &store) == .accepted)
            if compacting != 0, store.evictionVictim == compacting {
                meetings += 1
                compacting = 0
            }
            guard number > 12_000, number.isMultiple(of: 100) else { continue }
            // Point the compactor at the segment that will be spilled next.
            let next = store.table.segments.states.indices.filter {
                let state = store.table.segments.states[$0]
                return state.queue == .new && !state.isFree && !state.isOpen && !state.isCold
                    && $0 != store.evictionVictim
            }.min {
                store.table.segments.states[$0].queuePosition
                    < store.table.segments.states[$1].queuePosition
            }
            if let next, store.compactionVictim == 0 {
                store.beginCompaction(of: next)
            }
            _ = store.compact(budget: 8_000, now: now)
            compacting = store.compactionVictim
            _ = store.evict(budget: 100_000, now: now)
            _ = store.compact(budget: 8_000, now: now)
        }
        #expect(meetings > 2, "\(meetings)")
    }

    @Test("small values that fill memory are not copied repeatedly")
    func small() {
        var store = Self.store(FakeSegmentLog())
        var number = 0
        while Self.put(number, 1, [1], in: &store) == .accepted { number += 1 }
        #expect(number > 5_000)
        let copied = store.statistics.copiedBytes
        for _ in 0..<50 { _ = store.evict(budget: 1 << 20, now: GrepvineTime(milliseconds: 0)) }
        #expect(store.statistics.copiedBytes - copied < 2 << 20)
    }

    @Test("a record corrupted on disk is reported, and only that record is lost")
    func corruption() {
        var store = Self.store(FakeSegmentLog())
        let count = 4 * Self.limit / 1000
        for number in 0..<count { _ = Self.put(number, 1, Self.value(number, 1), in: &store) }
        var generator = SeededGenerator(testSeed: 3)
        var corrupted: Set<Int> = []
        for number in 0..<40 {
            let key = Self.key(number)
            let stub = key.bytes.withUnsafeBytes {
                store.find($0, store.hash(of: $0, partition: Partition(of: key)))
            }
            guard let stub, stub.isStub else { continue }
            let offset = Int.random(in: 0..<stub.size - 8, using: &generator)
            let start = UnsafeMutableRawPointer(mutating: stub.coldRecord.start)
            start.storeBytes(
                of: start.load(fromByteOffset: offset, as: UInt8.self) ^ 4, toByteOffset: offset,
                as: UInt8.self)
            corrupted.insert(number)
        }
        #expect(corrupted.count > 30)
        // A search never reads past the end of a record.
        for segment in store.snapshot() {
            segment.forEachRecord { record in
                !segment.isIntact(record) || record.value.count < 1000
            }
        }
        for number in 0..<10 where corrupted.contains(number) {
            let found = Self.get(number, in: &store)
            #expect(found == nil)
        }
        let reported = store.takeCorruptPartitions().count
        #expect(reported == corrupted.filter { $0 < 10 }.count)
        // Compaction detects the remaining corrupt records.
        for number in 40..<count where number % 4 != 0 {
            _ = Self.put(number, 2, [], in: &store)
        }
        while store.compact(budget: 1 << 20, now: GrepvineTime(milliseconds: 0)) > 0 {}
        for number in 0..<count where number % 4 == 0 || number < 40 {
            let found = Self.get(number, in: &store)?.value
            #expect(found == (corrupted.contains(number) ? nil : Self.value(number, 1)))
        }
        #expect(store.takeCorruptPartitions().count + reported == corrupted.count)
    }

    @Test("writes are rejected when memory is full and spilling fails")
    func rejected() {
        let log = FakeSegmentLog()
        log.canSpill = false
        var store = Self.store(log)
        var number = 0
        while Self.put(number, 1, Self.value(number, 1), in: &store) == .accepted { number += 1 }
        #expect(number > 500 && store.statistics.allocatedBytes <= Self.limit + 32 << 10)
        log.canSpill = true
        for _ in 0..<100 { store.evict(budget: 1 << 20, now: GrepvineTime(milliseconds: 0)) }
        #expect(Self.put(number, 1, Self.value(number, 1), in: &store) == .accepted)
    }
}
