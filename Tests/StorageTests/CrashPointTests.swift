import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineStorage

@Suite("Crash recovery after every disk operation (D1, D2)", .long)
struct CrashPointTests {
    /// An in-memory disk that crashes after a given number of steps. A write at the crash is torn.
    private final class CrashingDisk: WriteAheadLogStorage, @unchecked Sendable {
        struct Crash: Error {}

        var files: [UInt64: [UInt8]] = [:]
        /// The dead records of each segment, and the next unused serial at the time of the
        /// checkpoint.
        var checkpoint: (dead: [UInt64: DeadRecordBitmap], next: UInt64) = ([:], 0)
        private(set) var steps = 0
        private(set) var spillCount = 0
        private let lastStep: Int

        init(steps lastStep: Int) { self.lastStep = lastStep }

        var hasCrashed: Bool { steps > lastStep }

        /// Counts one disk operation. Returns false from the crash onwards.
        private func step() -> Bool {
            steps += 1
            return !hasCrashed
        }

        func begin(_ serial: UInt64, _ segment: MemorySegment) -> Bool {
            if step() { files[serial] = [] }
            return true
        }

        var isOutOfSpace: Bool { false }

        func patch(_ serial: UInt64, _ offset: Int, with bytes: [UInt8]) -> Bool { false }

        func spill(_ serial: UInt64, _ segment: MemorySegment) -> Bool {
            spillCount += 1
            return step()
        }

        func write(_ store: inout RecordStore) throws {
            store.drainUnpersisted { serial, _, bytes in
                let hadCrashed = hasCrashed
                let isComplete = step()
                if !hadCrashed { files[serial]? += bytes.prefix(isComplete ? bytes.count : 30) }
            }
            if hasCrashed { throw Crash() }
        }

        /// Persists the dead-record bitmaps first, then deletes the files of freed segments.
        func writeCheckpoint(_ store: inout RecordStore) throws {
            try write(&store)
            let pending = (store.deadRecords, store.nextSerial)
            let freed = store.takeFreed()
            guard step() else { throw Crash() }
            checkpoint = pending
            for serial in freed {
                guard step() else { throw Crash() }
                files[serial] = nil
            }
        }

        /// Restores the surviving files into `store`, as the next boot does.
        func read(into store: inout RecordStore) {
            // Skip older files that the checkpoint does not list: they were about to be deleted.
            for (serial, bytes) in files.sorted(by: { $0.key < $1.key })
            where !bytes.isEmpty && (checkpoint.dead[serial] != nil || serial >= checkpoint.next) {
                let segment = MemorySegment(bytes: bytes.count + 5000)!
                segment.buffer.copyBytes(from: bytes)
                _ = store.adopt(
                    PersistedSegment(serial: serial, segment: segment, isCold: serial % 2 == 0),
                    dead: checkpoint.dead[serial] ?? DeadRecordBitmap())
            }
        }
    }

    private static func store() -> RecordStore {
        RecordStore(
            configuration: StoreConfiguration(
                segmentSize: 4096, firstSegmentSize: 4096, memoryLimit: 1 << 18, spills: true,
                seed: 5, pageLines: 2))
    }

    private static func key(_ number: Int) -> GrepvineKey {
        GrepvineKey(Array("key \(number)".utf8))
    }

    /// Writes, deletes, purges and compacts until the disk crashes. Returns the acknowledged writes
    /// and the write in progress at the crash, if any.
    private static func runWorkload(
        _ disk: CrashingDisk, keys: Int, oneDeleteIn: Int
    ) -> (acknowledged: [Int: Int?], last: (key: Int, clock: Int?)?) {
        var store = store()
        store.persist(with: disk)
        var generator = SeededGenerator(testSeed: 11)
        var acknowledged: [Int: Int?] = [:]
        for clock in 1...600 {
            let number = Int.random(in: 0..<keys, using: &generator)
            let value = clock.isMultiple(of: oneDeleteIn) ? nil : clock
            let key = key(number)
            let bytes: [UInt8] = value == nil ? [] : Array(repeating: 46, count: 470)
            let outcome = key.bytes.withUnsafeBytes { key in
                bytes.withUnsafeBytes { value in
                    store.merge(
                        key: key,
                        hash: store.hash(
                            of: key, partition: Partition(of: GrepvineKey(Array(key)))),
                        version: GrepvineVersion(
                            clock: HybridTimestamp(rawValue: UInt64(clock)), origin: 2),
                        kind: value.isEmpty ? .tombstone : .value, value: value)
                }
            }
            guard outcome == .accepted else {
                // A write may fail only after the disk has crashed.
                #expect(disk.hasCrashed, "\(outcome)")
                return (acknowledged, (number, value))
            }
            do {
                try disk.write(&store)
                acknowledged[number] = .some(value)
                guard clock.isMultiple(of: 60) else { continue }
                for partition in Partition.all {
                    _ = store.purge(partition, behind: HybridTimestamp(rawValue: UInt64(clock)))
                }
                _ = store.compact(budget: 1 << 20, now: GrepvineTime(milliseconds: 0))
                _ = store.evict(budget: 1 << 20, now: GrepvineTime(milliseconds: 0))
                try disk.writeCheckpoint(&store)
            } catch {
                return (acknowledged, (number, value))
            }
        }
        return (acknowledged, nil)
    }

    /// Runs with many keys, so that values spill, and with few, so that files with tombstones are
    /// deleted.
    @Test(
        "no acknowledged write is lost and no deleted key reappears",
        arguments: [(500, 9), (60, 2)])
    func everyStep(keys: Int, oneDeleteIn: Int) {
        var step = 0
        var isComplete = false
        while !isComplete {
            step += 1
            let disk = CrashingDisk(steps: step)
            let (acknowledged, last) = Self.runWorkload(disk, keys: keys, oneDeleteIn: oneDeleteIn)
            isComplete = last == nil
            if isComplete { #expect(disk.spillCount > 10 || keys < 100, "\(disk.spillCount)") }
            var next = Self.store()
            disk.read(into: &next)
            for (number, value) in acknowledged {
                let found = Self.key(number).bytes.withUnsafeBytes { key in
                    next.load(
                        key, next.hash(of: key, partition: Partition(of: GrepvineKey(Array(key)))))?
                        .record
                }
                let clock = found.flatMap {
                    $0.kind == .value ? Int($0.version.clock.rawValue) : nil
                }
                let isLast = last.map { $0.key == number && $0.clock == clock } ?? false
                #expect(clock == value || isLast, "key \(number) after step \(step)")
            }
        }
        #expect(step > 300, "\(step) steps")
    }
}
