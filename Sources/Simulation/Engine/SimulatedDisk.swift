import GrepvineDistCore
import GrepvineEngine
import GrepvineStorage

/// A simulated disk with a node's write-ahead log and checkpoint. Written data survives a process
/// crash, but only synced data is sure to survive a power failure.
final class SimulatedDisk: SegmentKeeper, @unchecked Sendable {
    // Sendable: a simulation is single-threaded.
    /// The contents of one log file and the length of its synced prefix.
    private struct File {
        let capacity: Int
        var bytes: [UInt8] = []
        var synced = 0
    }

    private var files: [UInt64: File] = [:]
    private var marks: KeptMarks?
    /// Whether every write is synced before output is sent, as with `--fsync always`.
    let isSynced: Bool
    /// The machine's boot ID, which changes after each power failure.
    private var start: [UInt8] = [1]

    /// Bytes per sector. Unsynced sectors reach the disk in any order.
    private static let block = 512

    init(isSynced: Bool) { self.isSynced = isSynced }

    func begin(_ serial: UInt64, _ segment: MemorySegment) -> Bool {
        files[serial] = File(capacity: segment.room.count)
        return true
    }

    /// Simulates spilling a segment. The bytes stay in memory, which the store cannot observe
    /// because it stops counting them.
    func cool(_ serial: UInt64, _ segment: MemorySegment) -> Bool { files[serial] != nil }

    var refuses: Bool { false }

    func mend(_ serial: UInt64, _ offset: Int, with bytes: [UInt8]) -> Bool {
        guard let end = files[serial]?.bytes.count else { return false }
        let range = offset..<min(end, offset + bytes.count)
        files[serial]?.bytes.replaceSubrange(range, with: bytes.prefix(range.count))
        return true
    }

    /// Writes appended records to the log, as the server does before it sends output.
    func write(_ node: inout Node) {
        guard node.hasUnkept else { return }
        node.keepAll { serial, offset, bytes in
            precondition(files[serial]?.bytes.count == offset, "a gap in file \(serial)")
            files[serial]?.bytes += bytes
        }
        if isSynced { sync() }
    }

    func sync() {
        files = files.mapValues { file in
            var file = file
            file.synced = file.bytes.count
            return file
        }
    }

    /// Syncs the log, writes a checkpoint and deletes the files that it makes obsolete.
    ///
    /// - Parameter leavesFiles: Simulates a crash between the checkpoint and the deletion.
    func keepMarks(of node: inout Node, leavesFiles: Bool, now: Moment) {
        write(&node)
        sync()
        var (taken, freed) = node.takeMarks()
        taken.wasSynced = isSynced
        taken.machineStart = start
        marks = taken
        if !leavesFiles { for serial in freed { files[serial] = nil } }
        node.marksWereKept(taken.noted)
    }

    /// Simulates a power failure by zeroing a random half of the unsynced sectors.
    func losePower(_ dice: inout SeededGenerator) {
        start[0] &+= 1
        for serial in files.keys.sorted() {
            guard var file = files[serial] else { continue }
            for start in stride(from: file.synced, to: file.bytes.count, by: Self.block) {
                guard Bool.random(using: &dice) else { continue }
                let end = min(start + Self.block, file.bytes.count)
                for index in start..<end { file.bytes[index] = 0 }
            }
            files[serial] = file
        }
    }

    /// Returns the persisted state that a restarting node loads.
    func read() -> KeptRecords? {
        guard let marks else { return nil }
        files = files.filter { !marks.isLeftOver($0.key) && !$0.value.bytes.isEmpty }
        let segments = files.sorted { $0.key < $1.key }.map { serial, file in
            guard let segment = MemorySegment(bytes: file.capacity + MemorySegment.padding) else {
                preconditionFailure("cannot allocate a segment of \(file.capacity) bytes")
            }
            segment.room.copyBytes(from: file.bytes)
            return KeptSegment(serial: serial, segment: segment)
        }
        return KeptRecords(segments: segments, marks: marks, isWhole: marks.isWhole(now: start))
    }
}
