import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineStorage

@Suite("Persisted records survive a restart (D2)")
struct PersistenceTests {
    private static func store(_ log: InMemorySegmentLog) -> RecordStore {
        var store = RecordStore(
            configuration: StoreConfiguration(
                segmentSize: 8192, firstSegmentSize: 4096, seed: 5, pageLines: 2))
        store.persist(with: log)
        return store
    }

    private static func put(
        _ number: Int, _ clock: Int, _ value: String?, in store: inout RecordStore
    ) -> MergeOutcome {
        let key = GrepvineKey(Array("key \(number)".utf8))
        let version = GrepvineVersion(clock: HybridTimestamp(rawValue: UInt64(clock)), origin: 2)
        let partition = Partition(of: key)
        return key.bytes.withUnsafeBytes { bytes in
            Array((value ?? "").utf8).withUnsafeBytes { value in
                store.merge(
                    key: bytes, hash: store.hash(of: bytes, partition: partition),
                    version: version, kind: value.isEmpty ? .tombstone : .value, value: value)
            }
        }
    }

    /// Returns all records of `store` by key.
    private static func contents(_ store: borrowing RecordStore) -> [GrepvineKey: Record] {
        var found: [GrepvineKey: Record] = [:]
        _ = store.scan { record in
            found[record.record.key] = record.record
            return true
        }
        return found
    }

    private static func adopt(
        _ log: InMemorySegmentLog, dead: [UInt64: DeadRecordBitmap] = [:],
        into store: inout RecordStore
    ) -> [SegmentRestoreResult] {
        log.segments().map {
            store.adopt($0, dead: dead[$0.serial] ?? DeadRecordBitmap())
        }
    }

    /// Writes, overwrites and deletes until several segments have been allocated and freed.
    private static func fill(_ store: inout RecordStore, _ log: InMemorySegmentLog) {
        var generator = SeededGenerator(testSeed: 11)
        for clock in 1...3_000 {
            let number = Int.random(in: 0..<200, using: &generator)
            let isDelete = clock.isMultiple(of: 7)
            _ = put(number, clock, isDelete ? nil : "value \(clock)", in: &store)
            if clock.isMultiple(of: 50) { log.write(&store) }
        }
        log.write(&store)
    }

    @Test(
        "a record of 0.2.0 that lacks its value is no damage, and hides only older versions",
        arguments: [(1, false), (2, true), (3, true)])
    func valuelessRecord(clock: Int, isKept: Bool) throws {
        let log = InMemorySegmentLog()
        var store = Self.store(log)
        _ = Self.put(0, clock, "value", in: &store)
        log.write(&store)
        let version = GrepvineVersion(clock: HybridTimestamp(rawValue: 2), origin: 2)
        var bytes = Record(key: "key 0", version: version, value: Array(repeating: 7, count: 12))
            .encoded()
        bytes[RecordLayout.flags + 1] |= UInt8(RecordLayout.lacksValue >> 8)
        let old = try #require(log.segments().last)
        bytes.withUnsafeMutableBytes { bytes in
            let start = bytes.baseAddress!
            let checksum = RecordWriter.checksum(start, RecordView(start: start).valueStart + 12)
            bytes.storeBytes(of: checksum.littleEndian, as: UInt32.self)
            (old.segment.base + old.tail).copyMemory(from: start, byteCount: bytes.count)
        }
        var next = Self.store(InMemorySegmentLog())
        let result = next.adopt(
            PersistedSegment(serial: old.serial, segment: old.segment), dead: DeadRecordBitmap())
        next.removeVersions(before: result.valueless)
        #expect(result.corrupt.isEmpty && result.tornBytes == 0 && result.valueless.count == 1)
        #expect(next.find("key 0").map { Array($0.value) } == (isKept ? Array("value".utf8) : nil))
    }

    @Test("a restored store has the newest record of each key and the same counts and digests")
    func survives() {
        let log = InMemorySegmentLog()
        var store = Self.store(log)
        Self.fill(&store, log)
        let contents = Self.contents(store)
        let hasFreed = store.hasFreed
        #expect(contents.count > 150 && hasFreed)
        var next = Self.store(InMemorySegmentLog())
        let outcomes = Self.adopt(log, into: &next)
        #expect(outcomes.allSatisfy { $0.corrupt.isEmpty && $0.tornBytes == 0 })
        #expect(Self.contents(next) == contents)
        for partition in Partition.all {
            #expect(next.digest(of: partition) == store.digest(of: partition))
        }
        let keys = next.liveKeys
        let tombstones = next.statistics.tombstones
        #expect(keys == store.liveKeys && tombstones == store.statistics.tombstones)
        // The restored store continues to work normally.
        Self.fill(&next, InMemorySegmentLog())
        #expect(Self.contents(next) == contents)
    }

    private static func batch(clock: UInt64, valueSize: Int) -> [Record] {
        (0..<4).map { number in
            Record(
                key: GrepvineKey(Array("key \(number)".utf8)),
                version: GrepvineVersion(clock: HybridTimestamp(rawValue: clock), origin: 2),
                value: [UInt8](repeating: 7, count: valueSize))
        }
    }

    @Test("a batch changes nothing if the disk is full or one of its keys has a newer version")
    func rejectedBatch() {
        let log = InMemorySegmentLog()
        var store = Self.store(log)
        _ = Self.put(3, 5, "newer", in: &store)
        let before = Self.contents(store)
        let stale = store.merge(batch: Self.batch(clock: 4, valueSize: 10))
        #expect(stale != .accepted && Self.contents(store) == before)
        log.isFull = true
        // The open segment has space for three of the four records.
        let large = store.merge(batch: Self.batch(clock: 6, valueSize: 960))
        #expect(large == .overloaded && Self.contents(store) == before)
    }

    /// Counter-example: A, a single node, has logged the first of the two keys of an `MSET` when it
    /// is killed. No peer has the second. If the restart loaded the first, half of the command
    /// would stay applied for ever.
    @Test(
        "a kill at any byte of the log leaves the state after a whole number of writes",
        arguments: [10, 400])
    func killedBatch(valueSize: Int) {
        let log = InMemorySegmentLog()
        var store = Self.store(log)
        var states = [Self.contents(store)]
        // Larger batches get segments of their own, which the next batch frees.
        for round in [1, 2, 3] {
            _ = Self.put(round, 2 * round, "single", in: &store)
            states.append(Self.contents(store))
            _ = store.merge(batch: Self.batch(clock: UInt64(2 * round + 1), valueSize: valueSize))
            states.append(Self.contents(store))
        }
        var writes: [(serial: UInt64, bytes: [UInt8])] = []
        store.drainUnpersisted { serial, _, bytes in writes.append((serial, Array(bytes))) }
        var seen: Set<Int?> = []
        for (serial, bytes) in writes {
            for start in stride(from: 0, to: bytes.count, by: 40) {
                log.files[serial]? += bytes[start...].prefix(40)
                var next = Self.store(InMemorySegmentLog())
                _ = Self.adopt(log, into: &next)
                seen.insert(states.firstIndex(of: Self.contents(next)))
            }
        }
        #expect(!seen.contains(nil) && seen.isSuperset(of: [2, 4, 6]))
    }

    @Test("a batch that is damaged after a checkpoint keeps its other records")
    func damagedBatch() {
        let log = InMemorySegmentLog()
        var store = Self.store(log)
        _ = store.merge(batch: Self.batch(clock: 1, valueSize: 10))
        log.write(&store)
        log.files = log.files.mapValues { Array($0.dropLast(16)) }
        var next = Self.store(InMemorySegmentLog())
        _ = Self.adopt(log, dead: store.deadRecords, into: &next)
        #expect(Self.contents(next).count == 3)
    }

    @Test("a purged key does not reappear from a value in an older segment")
    func purged() {
        let log = InMemorySegmentLog()
        var store = Self.store(log)
        Self.fill(&store, log)
        let before = Self.contents(store)
        for partition in Partition.all {
            _ = store.purge(partition, behind: HybridTimestamp(rawValue: 1 << 40))
        }
        log.write(&store)
        // Persist the dead-record bitmaps first, then delete the files of freed segments.
        let dead = store.deadRecords
        for serial in store.takeFreed() { log.files[serial] = nil }
        var next = Self.store(InMemorySegmentLog())
        _ = Self.adopt(log, dead: dead, into: &next)
        #expect(Self.contents(next) == before.filter { $0.value.kind == .value })
        var withoutCheckpoint = Self.store(InMemorySegmentLog())
        _ = Self.adopt(log, into: &withoutCheckpoint)
        let count = Self.contents(withoutCheckpoint).count
        #expect(
            count > Self.contents(next).count,
            "without the checkpoint some purged keys would reappear")
    }

    @Test("corruption is reported and loses only the affected record")
    func corruption() {
        var generator = SeededGenerator(testSeed: 3)
        for _ in 0..<50 {
            let log = InMemorySegmentLog()
            var store = Self.store(log)
            for number in 0..<40 { _ = Self.put(number, number + 1, "value", in: &store) }
            log.write(&store)
            let serial = log.files.keys.max {
                log.files[$0]!.count < log.files[$1]!.count
            }!
            // The file begins with a marker, which is no record of a key.
            let recordBytes = LogMarker.linkSize..<log.files[serial]!.count
            let offset = Int.random(in: recordBytes, using: &generator)
            log.files[serial]![offset] ^= 1 << UInt8.random(in: 0..<8, using: &generator)
            // Restore once without and once with write access to the files.
            for nextLog in [InMemorySegmentLog(), log] {
                var next = Self.store(nextLog)
                let outcomes = Self.adopt(log, into: &next)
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
            // Corruption that was patched is not reported again.
            var later = Self.store(log)
            let outcomes = Self.adopt(log, into: &later)
            #expect(outcomes.allSatisfy { $0.corrupt.isEmpty })
        }
    }

    @Test("a torn tail is truncated")
    func torn() {
        let log = InMemorySegmentLog()
        var store = Self.store(log)
        for number in 0..<10 { _ = Self.put(number, number + 1, "value", in: &store) }
        log.write(&store)
        let intact = log.files[1]!
        for count in stride(from: intact.count, to: 0, by: -5) {
            log.files[1] = Array(intact.prefix(count))
            var next = Self.store(InMemorySegmentLog())
            let outcomes = Self.adopt(log, into: &next)
            let contents = Self.contents(next)
            #expect(contents.count == outcomes[0].records)
            #expect(contents.count >= count / (intact.count / 10 + 8) - 1)
            #expect(outcomes[0].corrupt.isEmpty)
        }
    }

    @Test("on a full disk only deletes use the reserve, and compaction then frees a file")
    func reserve() {
        let log = InMemorySegmentLog()
        var store = Self.store(log)
        var count = 0
        while Self.put(count, 1, "value", in: &store) == .accepted {
            count += 1
            log.isFull = count >= 500
        }
        for number in stride(from: 0, to: count, by: 5) {
            #expect(Self.put(number, 2, nil, in: &store) == .accepted)
        }
        #expect(Self.put(count, 1, "value", in: &store) == .overloaded)
        #expect(store.takeFreed().isEmpty)
        store.compactForLogSpace(minDeadBytes: 1)
        #expect(store.takeFreed().count == 1)
        log.isFull = false
        #expect(Self.put(count, 1, "value", in: &store) == .accepted)
    }

    @Test("metadata records use the reserve of a full disk, and their files are freed")
    func metadataOnFullDisk() {
        let log = InMemorySegmentLog()
        var store = Self.store(log)
        log.isFull = true
        for number: UInt64 in 1...1000 {
            let isLogged = store.persist(metadata: [1, 2, 3], number: number)
            #expect(isLogged)
        }
        let freed = store.takeFreed().count
        #expect(freed > 0 && freed == log.files.count - 1)
    }

    @Test("a missing key can be deleted on a full disk")
    func missingKey() {
        let log = InMemorySegmentLog()
        var store = Self.store(log)
        log.isFull = true
        #expect(Self.put(0, 1, "value", in: &store) == .overloaded)
        #expect(Self.put(0, 2, nil, in: &store) == .accepted)
    }

    @Test("writes are rejected while the disk is full, and stored records are unaffected")
    func full() {
        let log = InMemorySegmentLog()
        var store = Self.store(log)
        var number = 0
        log.isFull = true
        #expect(Self.put(0, 1, "value", in: &store) == .overloaded)
        log.isFull = false
        while number < 30 {
            #expect(Self.put(number, 1, "value", in: &store) == .accepted)
            number += 1
        }
        log.isFull = true
        while Self.put(number, 1, "value", in: &store) == .accepted { number += 1 }
        let count = Self.contents(store).count
        #expect(count == number)
        log.isFull = false
        #expect(Self.put(number, 1, "value", in: &store) == .accepted)
    }
}
