import GrepvineDistCore
import GrepvineEngine
import GrepvineStorage

/// The disk of one machine with the files of its node's records: what was written is there after
/// the end of the process, and what was synced also after that of the machine.
final class SimulatedDisk: SegmentKeeper, @unchecked Sendable {
    // Sendable: a simulation has one thread.
    private struct File {
        let capacity: Int
        var bytes: [UInt8] = []
        var synced = 0
    }

    private var files: [UInt64: File] = [:]
    private var marks: KeptMarks?
    /// Everything is synced before anything leaves.
    let isSynced: Bool
    /// Another one after each time that the power was lost.
    private var start: [UInt8] = [1]

    /// The disk writes what it likes first, in pieces of so many bytes.
    private static let block = 512

    init(isSynced: Bool) { self.isSynced = isSynced }

    func begin(_ serial: UInt64, _ segment: MemorySegment) -> Bool {
        files[serial] = File(capacity: segment.room.count)
        return true
    }

    /// The memory stays, for the store counts it no more, and nobody can tell.
    func cool(_ serial: UInt64, _ segment: MemorySegment) -> Bool { files[serial] != nil }

    var refuses: Bool { false }

    func mend(_ serial: UInt64, _ offset: Int, with bytes: [UInt8]) -> Bool {
        guard let end = files[serial]?.bytes.count else { return false }
        let range = offset..<min(end, offset + bytes.count)
        files[serial]?.bytes.replaceSubrange(range, with: bytes.prefix(range.count))
        return true
    }

    /// As the server's runtime does it before anything leaves.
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

    /// Files go once it is kept which records are dead.
    ///
    /// - Parameter leavesFiles: the process ends before it can delete them.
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

    /// What was not synced is there in part.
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

    /// What the next start of the node finds.
    func read() -> KeptRecords? {
        guard let marks else { return nil }
        files = files.filter { !marks.isLeftOver($0.key) && !$0.value.bytes.isEmpty }
        let segments = files.sorted { $0.key < $1.key }.map { serial, file in
            guard let segment = MemorySegment(bytes: file.capacity + MemorySegment.padding) else {
                preconditionFailure("no memory for a segment of \(file.capacity) bytes")
            }
            segment.room.copyBytes(from: file.bytes)
            return KeptSegment(serial: serial, segment: segment)
        }
        return KeptRecords(segments: segments, marks: marks, isWhole: marks.isWhole(now: start))
    }
}
