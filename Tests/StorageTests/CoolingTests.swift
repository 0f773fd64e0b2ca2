import GrepvineDistCore
import Testing

@testable import GrepvineStorage

@Suite("Values that nobody reads leave memory, and nothing else changes (D3)")
struct CoolingTests {
    /// Copies that take the place of memory, as files do.
    private final class Files: SegmentLog, @unchecked Sendable {
        var cooled = 0
        var canCool = true

        func begin(_ serial: UInt64, _ segment: MemorySegment) -> Bool { true }

        var isOutOfSpace: Bool { false }

        func patch(_ serial: UInt64, _ offset: Int, with bytes: [UInt8]) -> Bool { false }

        func spill(_ serial: UInt64, _ segment: MemorySegment) -> Bool {
            if canCool { cooled += 1 }
            return canCool
        }
    }

    private static let limit = 1 << 20

    private static func store(_ files: Files, limit: Int = limit) -> RecordStore {
        var store = RecordStore(
            configuration: StoreConfiguration(
                firstSegmentSize: 4096, memoryLimit: limit, spills: true, seed: 5))
        store.persist(with: files)
        return store
    }

    private static func key(_ number: Int) -> Key { Key(Array("key \(number)".utf8)) }

    private static func value(_ number: Int, _ clock: Int) -> [UInt8] {
        Array("\(number) at \(clock) ".utf8) + Array(repeating: UInt8(number & 0x7f), count: 900)
    }

    private static func put(
        _ number: Int, _ clock: Int, _ value: [UInt8], expiry: WallTime? = nil,
        in store: inout RecordStore
    ) -> MergeOutcome {
        let key = key(number)
        let partition = Partition(of: key)
        let outcome = key.bytes.withUnsafeBytes { bytes in
            value.withUnsafeBytes { value in
                store.merge(
                    key: bytes, hash: store.hash(of: bytes, partition: partition),
                    version: Version(clock: HybridClock(rawValue: UInt64(clock)), origin: 2),
                    kind: value.isEmpty ? .tombstone : .value, expiry: expiry, value: value)
            }
        }
        // The server writes before anything leaves.
        store.drainUnpersisted { _, _, _ in }
        return outcome
    }

    private static func get(_ number: Int, in store: inout RecordStore) -> Record? {
        let key = key(number)
        return key.bytes.withUnsafeBytes {
            store.load($0, store.hash(of: $0, partition: Partition(of: key)))?.record
        }
    }

    @Test("six times the memory limit goes in, and every value comes out")
    func larger() {
        let files = Files()
        var store = Self.store(files)
        let count = 6 * Self.limit / 1000
        for number in 0..<count {
            #expect(Self.put(number, number + 1, Self.value(number, 1), in: &store) == .accepted)
        }
        let statistics = store.statistics
        #expect(files.cooled > 200 && statistics.coldBytes > 5 * Self.limit)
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
        #expect(seen == count, "a search finds each of them once")
    }

    @Test("overwriting, deleting, expiring and cleaning are as with everything in memory")
    func same() {
        var dice = SeededGenerator(seed: 7)
        var cold = Self.store(Files())
        var warm = RecordStore(configuration: StoreConfiguration(seed: 5))
        for clock in 1...30_000 {
            let number = Int.random(in: 0..<3000, using: &dice)
            let isDelete = clock.isMultiple(of: 9)
            let value = isDelete ? [] : Self.value(number, clock)
            let expiry = clock.isMultiple(of: 5) && !isDelete ? WallTime(milliseconds: 1000) : nil
            let outcome = Self.put(number, clock, value, expiry: expiry, in: &cold)
            #expect(outcome == .accepted)
            _ = Self.put(number, clock, value, expiry: expiry, in: &warm)
            if clock.isMultiple(of: 64) {
                let other = Int.random(in: 0..<3000, using: &dice)
                let found = Self.get(other, in: &cold)
                // What has expired may have shrunk here already.
                let expected = Self.get(other, in: &warm)
                #expect(found == expected || found?.expiry != nil)
            }
            if clock.isMultiple(of: 10_000) {
                let now = WallTime(milliseconds: 2000)
                while cold.compact(budget: 1 << 20, now: now) > 0 {}
                cold.expire(budget: .max, now: now)
                warm.expire(budget: .max, now: now)
            }
        }
        #expect(cold.liveKeys == warm.liveKeys)
        for partition in Partition.all {
            #expect(cold.digest(of: partition) == warm.digest(of: partition))
            let outcome = cold.scrub(partition)
            #expect(outcome.corrupt == 0 && !outcome.isMiscounted)
        }
        let (live, dead) = (cold.segments.cold.bytes, cold.segments.cold.dead)
        #expect(dead * 4 <= live, "\(dead) of \(live) bytes on the disk are of no use")
    }

    @Test("the cleaner and the walk that cools meet in one segment")
    func meeting() {
        // Segments of 256 KiB, which neither finishes at once.
        var store = Self.store(Files(), limit: 16 << 20)
        let now = WallTime(milliseconds: 0)
        var meetings = 0
        // Where the cleaner has begun.
        var cleaned = 0
        for number in 0..<40_000 {
            #expect(Self.put(number, 1, Self.value(number, 1), in: &store) == .accepted)
            if cleaned != 0, store.evictor.victim == cleaned {
                meetings += 1
                cleaned = 0
            }
            guard number > 12_000, number.isMultiple(of: 100) else { continue }
            // The cleaner is in the segment whose turn to leave memory comes next.
            let next = store.segments.states.indices.filter {
                let state = store.segments.states[$0]
                return state.queue == .new && !state.isFree && !state.isOpen && !state.isCold
                    && $0 != store.evictor.victim
            }.min {
                store.segments.states[$0].queuePosition < store.segments.states[$1].queuePosition
            }
            if let next, store.compactor.victim == 0 {
                (store.compactor.victim, store.compactor.position) = (next, 0)
            }
            _ = store.compact(budget: 8_000, now: now)
            cleaned = store.compactor.victim
            _ = store.evict(budget: 100_000, now: now)
            _ = store.compact(budget: 8_000, now: now)
        }
        #expect(meetings > 2, "\(meetings)")
    }

    @Test("small values that fill memory are left where they are")
    func small() {
        var store = Self.store(Files())
        var number = 0
        while Self.put(number, 1, [1], in: &store) == .accepted { number += 1 }
        #expect(number > 5_000)
        let copied = store.statistics.copiedBytes
        for _ in 0..<50 { _ = store.evict(budget: 1 << 20, now: WallTime(milliseconds: 0)) }
        #expect(store.statistics.copiedBytes - copied < 2 << 20)
    }

    @Test("what the disk has damaged is told, and goes alone")
    func damage() {
        var store = Self.store(Files())
        let count = 4 * Self.limit / 1000
        for number in 0..<count { _ = Self.put(number, 1, Self.value(number, 1), in: &store) }
        var dice = SeededGenerator(seed: 3)
        var damaged: Set<Int> = []
        for number in 0..<40 {
            let key = Self.key(number)
            let head = key.bytes.withUnsafeBytes {
                store.find($0, store.hash(of: $0, partition: Partition(of: key)))
            }
            guard let head, head.isStub else { continue }
            let place = Int.random(in: 0..<head.size - 8, using: &dice)
            let start = UnsafeMutableRawPointer(mutating: head.coldRecord.start)
            start.storeBytes(
                of: start.load(fromByteOffset: place, as: UInt8.self) ^ 4, toByteOffset: place,
                as: UInt8.self)
            damaged.insert(number)
        }
        #expect(damaged.count > 30)
        // A search reads nothing that is not there.
        for segment in store.snapshot() {
            segment.forEachRecord { record in
                !segment.isIntact(record) || record.value.count < 1000
            }
        }
        for number in 0..<10 where damaged.contains(number) {
            let found = Self.get(number, in: &store)
            #expect(found == nil)
        }
        let told = store.takeCorruptPartitions().count
        #expect(told == damaged.filter { $0 < 10 }.count)
        // The cleaner comes across the others.
        for number in 40..<count where number % 4 != 0 {
            _ = Self.put(number, 2, [], in: &store)
        }
        while store.compact(budget: 1 << 20, now: WallTime(milliseconds: 0)) > 0 {}
        for number in 0..<count where number % 4 == 0 || number < 40 {
            let found = Self.get(number, in: &store)?.value
            #expect(found == (damaged.contains(number) ? nil : Self.value(number, 1)))
        }
        #expect(store.takeCorruptPartitions().count + told == damaged.count)
    }

    @Test("when the disk cannot take the place of memory, writes are refused")
    func refused() {
        let files = Files()
        files.canCool = false
        var store = Self.store(files)
        var number = 0
        while Self.put(number, 1, Self.value(number, 1), in: &store) == .accepted { number += 1 }
        #expect(number > 500 && store.statistics.allocatedBytes <= Self.limit + 32 << 10)
        files.canCool = true
        for _ in 0..<100 { store.evict(budget: 1 << 20, now: WallTime(milliseconds: 0)) }
        #expect(Self.put(number, 1, Self.value(number, 1), in: &store) == .accepted)
    }
}
