import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineStorage

/// A simulated disk with a node's write-ahead log and checkpoint. Written data survives a process
/// crash, but only synced data is sure to survive a power failure.
final class SimulatedDisk: WriteAheadLogStorage, @unchecked Sendable {
    // Sendable: a simulation is single-threaded.
    /// The contents of one log file and the length of its synced prefix.
    private struct File {
        let capacity: Int
        var bytes: [UInt8] = []
        var synced = 0
    }

    private var files: [UInt64: File] = [:]
    private var checkpoint: Checkpoint?
    /// Whether every write is synced before output is sent, as with `--fsync always`.
    var isSynced: Bool
    /// Whether the disk syncs only on request, as with `--fsync off`.
    var defersSyncs = false
    /// Whether the sync of the next write fails.
    var failsNextSync = false
    /// The machine's boot ID, which changes after each power failure.
    private var machineBootID: [UInt8] = [1]
    /// Whether a sync has failed or the power has been lost since the last checkpoint.
    private var mayLackUnsyncedRecords = false
    /// Where the log ended after the last write, and at a sync that the node has not been told of.
    private var writtenEnd: LogPosition?
    private var syncedEnd: LogPosition?

    /// Bytes per sector. Unsynced sectors reach the disk in any order.
    private static let sectorSize = 512

    init(isSynced: Bool) { self.isSynced = isSynced }

    func begin(_ serial: UInt64, _ segment: MemorySegment) -> Bool {
        files[serial] = File(capacity: segment.buffer.count)
        return true
    }

    /// Simulates spilling a segment to disk. The bytes actually stay in memory, but the store no
    /// longer counts them towards its memory use.
    func spill(_ serial: UInt64, _ segment: MemorySegment) -> Bool { files[serial] != nil }

    var isOutOfSpace: Bool { false }

    func patch(_ serial: UInt64, _ offset: Int, with bytes: [UInt8]) -> Bool {
        guard let end = files[serial]?.bytes.count else { return false }
        let range = offset..<min(end, offset + bytes.count)
        files[serial]?.bytes.replaceSubrange(range, with: bytes.prefix(range.count))
        return true
    }

    /// Writes appended records to the log, as the server does before it sends output.
    func write(_ node: Node) {
        guard node.replica.hasUnpersisted else { return }
        append(node)
        if isSynced { sync() }
    }

    /// Writes appended records to the log, and loses them in a sync that fails.
    ///
    /// - Parameter writesCheckpoint: Whether the node wrongly writes a checkpoint afterwards.
    func failSync(of node: Node, writesCheckpoint: Bool) {
        failsNextSync = false
        append(node)
        if writesCheckpoint { replaceCheckpoint(of: node, leavesFiles: false) }
        mayLackUnsyncedRecords = true
        for (serial, file) in files {
            files[serial]?.bytes.removeLast(file.bytes.count - file.synced)
        }
    }

    private func append(_ node: Node) {
        if let position = syncedEnd.take() { node.replica.recordSync(upTo: position) }
        defer { writtenEnd = node.store.logEnd }
        node.replica.drainLog { serial, offset, bytes in
            precondition(files[serial]?.bytes.count == offset, "a gap in file \(serial)")
            files[serial]?.bytes += bytes
        }
    }

    func sync() {
        syncedEnd = writtenEnd
        files = files.mapValues { file in
            var file = file
            file.synced = file.bytes.count
            return file
        }
    }

    /// Syncs the log, writes a checkpoint and deletes the files that it makes obsolete.
    ///
    /// - Parameter leavesFiles: Simulates a crash between the checkpoint and the deletion.
    func writeCheckpoint(of node: Node, leavesFiles: Bool) {
        write(node)
        sync()
        replaceCheckpoint(of: node, leavesFiles: leavesFiles)
    }

    private func replaceCheckpoint(of node: Node, leavesFiles: Bool) {
        var (newCheckpoint, freed) = node.replica.makeCheckpoint(node.context)
        newCheckpoint.wasSynced = isSynced
        newCheckpoint.machineBootID = machineBootID
        checkpoint = newCheckpoint
        mayLackUnsyncedRecords = false
        if !leavesFiles { for serial in freed { files[serial] = nil } }
        node.checkpointWasWritten(newCheckpoint.metadataSequence)
    }

    /// Simulates a power failure by zeroing a random half of the unsynced sectors.
    func losePower(_ random: inout SeededGenerator) {
        machineBootID[0] &+= 1
        mayLackUnsyncedRecords = true
        for serial in files.keys.sorted() {
            guard var file = files[serial] else { continue }
            for start in stride(from: file.synced, to: file.bytes.count, by: Self.sectorSize) {
                guard Bool.random(using: &random) else { continue }
                let end = min(start + Self.sectorSize, file.bytes.count)
                for index in start..<end { file.bytes[index] = 0 }
            }
            files[serial] = file
        }
    }

    /// Returns the persisted state that a restarting node loads.
    func read(bugs: PlantedBugs) -> PersistedLogContents? {
        writtenEnd = nil
        syncedEnd = nil
        guard let checkpoint else { return nil }
        files = files.filter { !checkpoint.isObsolete($0.key) && !$0.value.bytes.isEmpty }
        var segments = files.sorted { $0.key < $1.key }.map { serial, file in
            guard let segment = MemorySegment(bytes: file.capacity + MemorySegment.padding) else {
                preconditionFailure("cannot allocate a segment of \(file.capacity) bytes")
            }
            segment.buffer.copyBytes(from: file.bytes)
            return PersistedSegment(serial: serial, segment: segment)
        }
        if bugs.contains(.unsyncedDictionaries), mayLackUnsyncedRecords {
            segments.removeAll { $0.dictionary != nil }
        }
        return PersistedLogContents(
            segments: segments, checkpoint: checkpoint,
            isIntact: checkpoint.isIntact(currentBootID: machineBootID),
            mayLackUnsyncedRecords: mayLackUnsyncedRecords)
    }
}
