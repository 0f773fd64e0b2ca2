import GrepvineDistCore
import Testing

@testable import GrepvineStorage

@Suite("Records survive their store (D2)")
struct KeepingTests {
    /// Copies of segments in memory, as a disk has them.
    private final class Copies: SegmentLog, @unchecked Sendable {
        var files: [UInt64: [UInt8]] = [:]
        var isFull = false

        func begin(_ serial: UInt64, _ segment: MemorySegment) -> Bool {
            guard !isFull else { return false }
            files[serial] = []
            return true
        }

        func spill(_ serial: UInt64, _ segment: MemorySegment) -> Bool { files[serial] != nil }

        var isOutOfSpace: Bool { false }

        func patch(_ serial: UInt64, _ offset: Int, with bytes: [UInt8]) -> Bool {
            files[serial]?.replaceSubrange(offset..<offset + bytes.count, with: bytes)
            return files[serial] != nil
        }

        func write(_ store: inout RecordStore) {
            store.drainUnpersisted { serial, offset, bytes in
                #expect(files[serial]?.count == offset)
                files[serial]? += bytes
            }
        }

        func segments() -> [PersistedSegment] {
            files.filter { !$0.value.isEmpty }.sorted { $0.key < $1.key }.map { serial, bytes in
                let segment = MemorySegment(bytes: bytes.count + 5000)!
                segment.buffer.copyBytes(from: bytes)
                return PersistedSegment(serial: serial, segment: segment)
            }
        }
    }

    private static func store(_ copies: Copies) -> RecordStore {
        var store = RecordStore(
            configuration: StoreConfiguration(
                segmentSize: 8192, firstSegmentSize: 4096, seed: 5, pageLines: 2))
        store.persist(with: copies)
        return store
    }

    private static func put(
        _ number: Int, _ clock: Int, _ value: String?, in store: inout RecordStore
    ) -> MergeOutcome {
        let key = Key(Array("key \(number)".utf8))
        let version = Version(clock: HybridClock(rawValue: UInt64(clock)), origin: 2)
        let partition = Partition(of: key)
        return key.bytes.withUnsafeBytes { bytes in
            Array((value ?? "").utf8).withUnsafeBytes { value in
                store.merge(
                    key: bytes, hash: store.hash(of: bytes, partition: partition),
                    version: version, kind: value.isEmpty ? .tombstone : .value, value: value)
            }
        }
    }

    /// Everything that it holds, by key.
    private static func contents(_ store: borrowing RecordStore) -> [Key: Record] {
        var found: [Key: Record] = [:]
        _ = store.scan { record in
            found[record.record.key] = record.record
            return true
        }
        return found
    }

    private static func adopt(
        _ copies: Copies, dead: [UInt64: DeadRecordBitmap] = [:], into store: inout RecordStore
    ) -> [SegmentRestoreResult] {
        copies.segments().map {
            store.adopt($0, dead: dead[$0.serial] ?? DeadRecordBitmap())
        }
    }

    /// Writes, overwrites and deletes until segments have come and gone.
    private static func fill(_ store: inout RecordStore, _ copies: Copies) {
        var dice = SeededGenerator(seed: 11)
        for clock in 1...3_000 {
            let number = Int.random(in: 0..<200, using: &dice)
            let isDelete = clock.isMultiple(of: 7)
            _ = put(number, clock, isDelete ? nil : "value \(clock)", in: &store)
            if clock.isMultiple(of: 50) { copies.write(&store) }
        }
        copies.write(&store)
    }

    @Test("what was written is there again, the newest of each key, and counted as before")
    func survives() {
        let copies = Copies()
        var store = Self.store(copies)
        Self.fill(&store, copies)
        let contents = Self.contents(store)
        let hasFreed = store.hasFreed
        #expect(contents.count > 150 && hasFreed)
        var next = Self.store(Copies())
        let outcomes = Self.adopt(copies, into: &next)
        #expect(outcomes.allSatisfy { $0.corrupt.isEmpty && $0.tornBytes == 0 })
        #expect(Self.contents(next) == contents)
        for partition in Partition.all {
            #expect(next.digest(of: partition) == store.digest(of: partition))
        }
        let (keys, tombstones) = (next.liveKeys, next.statistics.tombstones)
        #expect(keys == store.liveKeys && tombstones == store.statistics.tombstones)
        // It goes on as any store does.
        Self.fill(&next, Copies())
        #expect(Self.contents(next) == contents)
    }

    @Test("a purged key stays away although an older segment still has a value of it")
    func purged() {
        let copies = Copies()
        var store = Self.store(copies)
        Self.fill(&store, copies)
        let before = Self.contents(store)
        for partition in Partition.all {
            _ = store.purge(partition, behind: HybridClock(rawValue: 1 << 40))
        }
        copies.write(&store)
        // First it is kept which records are dead, then files go.
        let dead = store.deadRecords
        for serial in store.takeFreed() { copies.files[serial] = nil }
        var next = Self.store(Copies())
        _ = Self.adopt(copies, dead: dead, into: &next)
        #expect(Self.contents(next) == before.filter { $0.value.kind == .value })
        var careless = Self.store(Copies())
        _ = Self.adopt(copies, into: &careless)
        let count = Self.contents(careless).count
        #expect(count > Self.contents(next).count, "without the marks some would come back")
    }

    @Test("damage costs the records that it hits, and is told; what follows is read")
    func damage() {
        var dice = SeededGenerator(seed: 3)
        for _ in 0..<50 {
            let copies = Copies()
            var store = Self.store(copies)
            for number in 0..<40 { _ = Self.put(number, number + 1, "value", in: &store) }
            copies.write(&store)
            let serial = copies.files.keys.max {
                copies.files[$0]!.count < copies.files[$1]!.count
            }!
            let place = Int.random(in: copies.files[serial]!.indices, using: &dice)
            copies.files[serial]![place] ^= 1 << UInt8.random(in: 0..<8, using: &dice)
            // With the files at hand and without.
            for keeper in [Copies(), copies] {
                var next = Self.store(keeper)
                let outcomes = Self.adopt(copies, into: &next)
                let lost = 40 - Self.contents(next).count
                #expect(lost == 1)
                let found = outcomes.reduce(0) {
                    $0 + $1.corrupt.count + ($1.tornBytes > 0 ? 1 : 0)
                }
                #expect(found == 1)
                var seen = 0
                for segment in next.snapshot() {
                    segment.forEachRecord { _ in
                        seen += 1
                        return true
                    }
                }
                #expect(seen == 39)
            }
            // What was put right is not told again.
            var later = Self.store(copies)
            let outcomes = Self.adopt(copies, into: &later)
            #expect(outcomes.allSatisfy { $0.corrupt.isEmpty })
        }
    }

    @Test("a torn end is cut")
    func torn() {
        let copies = Copies()
        var store = Self.store(copies)
        for number in 0..<10 { _ = Self.put(number, number + 1, "value", in: &store) }
        copies.write(&store)
        let whole = copies.files[1]!
        for count in stride(from: whole.count, to: 0, by: -5) {
            copies.files[1] = Array(whole.prefix(count))
            var next = Self.store(Copies())
            let outcomes = Self.adopt(copies, into: &next)
            let contents = Self.contents(next)
            #expect(contents.count == outcomes[0].records)
            #expect(contents.count >= count / (whole.count / 10 + 8) - 1)
            #expect(outcomes[0].corrupt.isEmpty)
        }
    }

    @Test("without room for copies nothing is taken, and deletes of nothing are lost")
    func full() {
        let copies = Copies()
        var store = Self.store(copies)
        var number = 0
        copies.isFull = true
        #expect(Self.put(0, 1, "value", in: &store) == .overloaded)
        copies.isFull = false
        while number < 30 {
            #expect(Self.put(number, 1, "value", in: &store) == .accepted)
            number += 1
        }
        copies.isFull = true
        while Self.put(number, 1, "value", in: &store) == .accepted { number += 1 }
        let count = Self.contents(store).count
        #expect(count == number)
        copies.isFull = false
        #expect(Self.put(number, 1, "value", in: &store) == .accepted)
    }
}
