import GrepvineDistCore
import Testing

@testable import GrepvineStorage

@Suite("A process may end at any step of its disk (D1, D2)")
struct CrashPointTests {
    /// Files that do what they are told until some step, and of that one only a part.
    private final class Disk: SegmentLog, @unchecked Sendable {
        struct Over: Error {}

        var files: [UInt64: [UInt8]] = [:]
        /// Which records are dead, and the serial that no file had yet by then.
        var marks: (dead: [UInt64: DeadRecordBitmap], next: UInt64) = ([:], 0)
        private(set) var steps = 0
        private(set) var cooled = 0
        private let last: Int

        init(steps last: Int) { self.last = last }

        var isOver: Bool { steps > last }

        /// False from the step on at which the process ends.
        private func step() -> Bool {
            steps += 1
            return !isOver
        }

        func begin(_ serial: UInt64, _ segment: MemorySegment) -> Bool {
            if step() { files[serial] = [] }
            return true
        }

        var isOutOfSpace: Bool { false }

        func patch(_ serial: UInt64, _ offset: Int, with bytes: [UInt8]) -> Bool { false }

        func spill(_ serial: UInt64, _ segment: MemorySegment) -> Bool {
            cooled += 1
            return step()
        }

        func write(_ store: inout RecordStore) throws {
            store.drainUnpersisted { serial, _, bytes in
                let wasOver = isOver
                let isWhole = step()
                if !wasOver { files[serial]? += bytes.prefix(isWhole ? bytes.count : 30) }
            }
            if isOver { throw Over() }
        }

        /// First it is kept which records are dead, then files go.
        func tidy(_ store: inout RecordStore) throws {
            try write(&store)
            let kept = (store.deadRecords, store.nextSerial)
            let freed = store.takeFreed()
            guard step() else { throw Over() }
            marks = kept
            for serial in freed {
                guard step() else { throw Over() }
                files[serial] = nil
            }
        }

        /// What the next life finds.
        func read(into store: inout RecordStore) {
            // Older files that the marks do not know were to go.
            for (serial, bytes) in files.sorted(by: { $0.key < $1.key })
            where !bytes.isEmpty && (marks.dead[serial] != nil || serial >= marks.next) {
                let segment = MemorySegment(bytes: bytes.count + 5000)!
                segment.buffer.copyBytes(from: bytes)
                _ = store.adopt(
                    PersistedSegment(serial: serial, segment: segment, isCold: serial % 2 == 0),
                    dead: marks.dead[serial] ?? DeadRecordBitmap())
            }
        }
    }

    private static func store() -> RecordStore {
        RecordStore(
            configuration: StoreConfiguration(
                segmentSize: 4096, firstSegmentSize: 4096, memoryLimit: 1 << 18, spills: true,
                seed: 5, pageLines: 2))
    }

    private static func key(_ number: Int) -> Key { Key(Array("key \(number)".utf8)) }

    /// Writes, deletes, purges and cleans. Answers what was acknowledged, and the write at which it
    /// ended.
    private static func work(
        _ disk: Disk, keys: Int, oneDeleteIn: Int
    ) -> (acknowledged: [Int: Int?], last: (key: Int, clock: Int?)?) {
        var store = store()
        store.persist(with: disk)
        var dice = SeededGenerator(seed: 11)
        var acknowledged: [Int: Int?] = [:]
        for clock in 1...600 {
            let number = Int.random(in: 0..<keys, using: &dice)
            let value = clock.isMultiple(of: oneDeleteIn) ? nil : clock
            let key = key(number)
            let bytes: [UInt8] = value == nil ? [] : Array(repeating: 46, count: 470)
            let outcome = key.bytes.withUnsafeBytes { key in
                bytes.withUnsafeBytes { value in
                    store.merge(
                        key: key,
                        hash: store.hash(of: key, partition: Partition(of: Key(Array(key)))),
                        version: Version(clock: HybridClock(rawValue: UInt64(clock)), origin: 2),
                        kind: value.isEmpty ? .tombstone : .value, value: value)
                }
            }
            guard outcome == .accepted else {
                // No step of the disk is done any more.
                #expect(disk.isOver, "\(outcome)")
                return (acknowledged, (number, value))
            }
            do {
                try disk.write(&store)
                acknowledged[number] = .some(value)
                guard clock.isMultiple(of: 60) else { continue }
                for partition in Partition.all {
                    _ = store.purge(partition, behind: HybridClock(rawValue: UInt64(clock)))
                }
                _ = store.compact(budget: 1 << 20, now: WallTime(milliseconds: 0))
                _ = store.evict(budget: 1 << 20, now: WallTime(milliseconds: 0))
                try disk.tidy(&store)
            } catch {
                return (acknowledged, (number, value))
            }
        }
        return (acknowledged, nil)
    }

    /// Many keys, so that some leave memory; or few, so that files with deletes go.
    @Test(
        "nothing acknowledged is lost, no deleted key is back, and no file is left over",
        arguments: [(500, 9), (60, 2)])
    func everyStep(keys: Int, oneDeleteIn: Int) {
        var step = 0
        var isWhole = false
        while !isWhole {
            step += 1
            let disk = Disk(steps: step)
            let (acknowledged, last) = Self.work(disk, keys: keys, oneDeleteIn: oneDeleteIn)
            isWhole = last == nil
            if isWhole { #expect(disk.cooled > 10 || keys < 100, "\(disk.cooled)") }
            var next = Self.store()
            disk.read(into: &next)
            for (number, value) in acknowledged {
                let found = Self.key(number).bytes.withUnsafeBytes { key in
                    next.load(key, next.hash(of: key, partition: Partition(of: Key(Array(key)))))?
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
