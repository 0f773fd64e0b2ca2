import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineStorage

@Suite("A log that has lost unsynced records ends at the first of them (D2)")
struct LogPrefixTests {
    /// A store, its files in memory, and the contents that it has had after each write.
    private final class History: WriteAheadLogStorage, @unchecked Sendable {
        // Sendable: each test uses its own on one thread.
        var store = LogPrefixTests.store()
        var files: [UInt64: [UInt8]] = [:]
        var states: [[GrepvineKey: GrepvineVersion]] = [[:]]
        var random: SeededGenerator
        var checkpoint: (end: LogPosition, dead: [UInt64: DeadRecordBitmap])

        init(seed: Int) {
            random = SeededGenerator(testSeed: UInt64(seed))
            checkpoint = (store.logEnd, [:])
            store.persist(with: self)
        }

        var isOutOfSpace: Bool { false }
        func begin(_ serial: UInt64, _ segment: MemorySegment) -> Bool { true }
        func spill(_ serial: UInt64, _ segment: MemorySegment) -> Bool { false }

        func patch(_ serial: UInt64, _ offset: Int, with bytes: [UInt8]) -> Bool {
            files[serial]?.replaceSubrange(offset..<offset + bytes.count, with: bytes)
            return true
        }

        /// Writes batches of one to three keys. Some need a file of their own, and some keys are so
        /// rarely written that compaction moves them.
        func write(_ count: Int) {
            for _ in 0..<count {
                let version = GrepvineVersion(
                    clock: HybridTimestamp(rawValue: UInt64(states.count)), origin: 1)
                let size = [8, 8, 100, 600].randomElement(using: &random) ?? 0
                let first = Int.random(
                    in: 0..<(Bool.random(using: &random) ? 3 : 40), using: &random)
                let records = (first...first + Int.random(in: 0...2, using: &random)).map {
                    Record(
                        key: GrepvineKey("k\($0)"), version: version,
                        value: Array(repeating: 7, count: size))
                }
                let outcome = store.merge(batch: records)
                #expect(outcome == .accepted)
                _ = store.compact(budget: 1 << 10, now: GrepvineTime(milliseconds: 0))
                store.drainUnpersisted { serial, _, bytes in files[serial, default: []] += bytes }
                states.append(LogPrefixTests.contents(store))
            }
        }

        func takeCheckpoint() {
            checkpoint = (store.logEnd, store.deadRecords)
            for serial in store.takeFreed() { files[serial] = nil }
        }

        /// Restarts without taking a checkpoint. Returns the number of writes that it finds, or nil
        /// if the store never had its contents.
        func restart() -> Int? {
            let segments = files.sorted { $0.key < $1.key }.map { serial, bytes in
                let segment = MemorySegment(bytes: bytes.count + 128)!
                segment.buffer.copyBytes(from: bytes)
                return PersistedSegment(serial: serial, segment: segment)
            }
            let prefix = LogPrefix(of: segments, after: checkpoint.end)
            var next = LogPrefixTests.store()
            next.persist(with: self)
            for segment in segments {
                let dead = checkpoint.dead[segment.serial] ?? DeadRecordBitmap()
                _ = next.adopt(segment, dead: prefix.addingRest(of: segment, to: dead))
            }
            return states.firstIndex(of: LogPrefixTests.contents(next))
        }
    }

    private static func store() -> RecordStore {
        RecordStore(
            configuration: StoreConfiguration(segmentSize: 4096, firstSegmentSize: 4096, seed: 5))
    }

    private static func contents(_ store: borrowing RecordStore) -> [GrepvineKey: GrepvineVersion] {
        var versions: [GrepvineKey: GrepvineVersion] = [:]
        for number in 0..<42 {
            versions[GrepvineKey("k\(number)")] = store.find(GrepvineKey("k\(number)"))?.version
        }
        return versions
    }

    @Test(
        "a restart finds a state that the store has had, whatever was lost", .long,
        arguments: 0..<60)
    func anyLoss(_ seed: Int) throws {
        let history = History(seed: seed)
        history.write(seed % 3 * 20)
        history.takeCheckpoint()
        let synced = history.files.mapValues(\.count)
        history.write(60)
        #expect(history.restart() == history.states.count - 1)
        let changed = history.files.filter { $0.value.count > synced[$0.key] ?? 0 }
        let chosen = changed.keys.sorted().randomElement(using: &history.random)
        let serial = try #require(chosen)
        let unsynced = (synced[serial] ?? 0)..<(changed[serial]?.count ?? 0)
        if synced[serial] == nil, seed % 4 == 0 {
            history.files[serial] = nil
        } else {
            let start = Int.random(in: unsynced, using: &history.random)
            let end = seed % 4 == 1 ? unsynced.upperBound : min(unsynced.upperBound, start + 64)
            for offset in start..<end { history.files[serial]?[offset] = 0 }
        }
        let found = try #require(history.restart())
        #expect(found >= seed % 3 * 20)
        // The first restart has overwritten the hole with padding.
        #expect(history.restart() == found)
    }

    @Test(
        "a corrupt record ends the log only if no later sync is marked", arguments: [false, true])
    func corruption(isSynced: Bool) throws {
        let history = History(seed: 1)
        history.write(80)
        if isSynced { history.store.recordSync(upTo: history.store.logEnd) }
        history.write(5)
        // The marker that begins the first file.
        history.files[1]?[20] ^= 1
        #expect(history.restart() == (isSynced ? 85 : 0))
    }
}
