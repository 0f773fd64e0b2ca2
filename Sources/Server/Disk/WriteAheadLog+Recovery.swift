import Dispatch
import Glibc
import GrepvineDistCore
import GrepvineReplication
import GrepvineStorage
import GrepvineTransport

/// Crash recovery: loads the log and the checkpoint of the previous boot.
extension WriteAheadLog {
    /// Loads all log files and the checkpoint. Returns nil if there are no log files.
    ///
    /// - Parameters:
    ///   - memory: Budget in bytes for loading the newest files into memory. Older files are mapped
    ///     and read on demand. Nil loads all files.
    ///   - log: Receives errors and, during a long recovery, progress events.
    func read(
        memory: Int?, _ log: (LogEvent) -> Void
    ) throws(DataDirectoryError) -> PersistedLogContents? {
        var serials = try DurableFile.names(in: directory).compactMap(SegmentFileFormat.serial)
        guard !serials.isEmpty else { return nil }
        let checkpoint = try readCheckpoint(log)
        // The previous boot may have stopped before the checkpoint's rename was durable.
        try Self.sync(directoryDescriptor, in: directory)
        for serial in serials where checkpoint?.isObsolete(serial) == true { unlink(path(serial)) }
        serials.removeAll { checkpoint?.isObsolete($0) == true }
        let expected = try expectedFiles(checkpoint, log)
        // A clean shutdown synced its files. Any other file is from a startup that did not finish.
        let isClean = checkpoint?.wasCleanShutdown == true
        for serial in serials where !isClean || expected?.contains(serial) != true {
            try syncInheritedFile(serial, dropsCache: isClean || expected == nil)
        }
        var segments: [PersistedSegment] = []
        var lastProgressLog = SystemClock.now().instant
        var memoryBudget = memory ?? .max
        var isTruncated = false
        serials.sort(by: >)
        for start in stride(from: 0, to: serials.count, by: Self.readBatchSize) {
            let batch = serials[start..<min(start + Self.readBatchSize, serials.count)]
            let files = batch.map { serial in
                defer { memoryBudget -= size(serial) }
                return (path: path(serial), isCold: memoryBudget <= 0)
            }
            for (serial, result) in zip(batch, Self.read(files)) {
                guard let file = try result.get() else {
                    // The file was never written, or it was emptied and counts as missing below.
                    unlink(path(serial))
                    continue
                }
                try register(file, serial)
                segments.append(file.records)
                guard file.missingBytes > 0 else { continue }
                isTruncated = true
                log(
                    LogEvent(
                        .error, "records-missing",
                        [
                            "file": .text(SegmentFileFormat.name(serial)),
                            "bytes": .count(file.missingBytes),
                            "hint": .text(
                                "the file is truncated; its records will be recovered"
                                    + " from other replicas"),
                        ]))
            }
            let now = SystemClock.now().instant
            if now - lastProgressLog > .seconds(1) {
                lastProgressLog = now
                log(
                    LogEvent(
                        .info, "loading-wal",
                        ["files": .count(segments.count), "total": .count(serials.count)]))
            }
        }
        let found = Set(segments.map(\.serial))
        let missing = expected?.subtracting(found).sorted() ?? []
        if let first = missing.first {
            // A new file may reuse the serial number before the startup checkpoint is written.
            newFiles.invalidate()
            log(
                LogEvent(
                    .error, "records-missing",
                    [
                        "files": .count(missing.count),
                        "first": .text(SegmentFileFormat.name(first)),
                        "hint": .text(
                            "files are missing; their records will be recovered from"
                                + " other replicas"),
                    ]))
        }
        let isIntact = checkpoint?.isIntact(currentBootID: Self.machineBootID) ?? false
        let hasRebooted =
            Self.machineBootID.isEmpty || checkpoint?.machineBootID != Self.machineBootID
        return PersistedLogContents(
            segments: segments, checkpoint: checkpoint,
            isIntact: isIntact && expected != nil && missing.isEmpty && !isTruncated,
            mayLackUnsyncedRecords: !isClean && (expected == nil || hasRebooted))
    }

    /// Returns the serial numbers of the files that the previous boot left, or nil if they are
    /// unknown or that boot ended with a disk failure.
    private func expectedFiles(
        _ checkpoint: Checkpoint?, _ log: (LogEvent) -> Void
    ) throws(DataDirectoryError) -> Set<UInt64>? {
        guard let checkpoint else { return nil }
        let named = Set(checkpoint.deadRecords.keys)
        if checkpoint.wasCleanShutdown { return named }
        if let listed = try newFiles.read() {
            return named.union(listed.filter { $0 >= checkpoint.nextSerial })
        }
        log(
            LogEvent(
                .error, "records-missing",
                [
                    "file": .text(NewFileList.fileName),
                    "hint": .text(
                        "the disk failed, or the list of log files is missing or corrupt; lost"
                            + " records will be recovered from other replicas"),
                ]))
        return nil
    }

    /// Syncs a file of the previous boot. Records that a killed process left in the page cache must
    /// be durable before the startup checkpoint marks their predecessors as dead.
    ///
    /// - Parameter dropsCache: Whether to evict the file from the page cache. After a failed fsync,
    ///   Linux keeps the unwritten pages there and treats them as written.
    private func syncInheritedFile(_ serial: UInt64, dropsCache: Bool) throws(DataDirectoryError) {
        let descriptor = open(path(serial), O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { throw DataDirectoryError.system("open", path(serial)) }
        defer { close(descriptor) }
        do throws(DataDirectoryError) {
            try Self.sync(descriptor, in: directory)
        } catch {
            newFiles.invalidate()
            throw error
        }
        if dropsCache { _ = posix_fadvise(descriptor, 0, 0, POSIX_FADV_DONTNEED) }
    }

    /// Reads the checkpoint, or returns nil if it is missing or invalid. Without a checkpoint the
    /// node still loads its log files, but must recover from other replicas before it counts
    /// towards quorums.
    private func readCheckpoint(_ log: (LogEvent) -> Void) throws(DataDirectoryError) -> Checkpoint?
    {
        let path = "\(directory)/\(Self.checkpointFileName)"
        guard let checkpoint = try Self.checkpoint(at: path, of: owner) else {
            log(
                LogEvent(
                    .error, "checkpoint-corrupt",
                    [
                        "file": .text(path),
                        "hint": .text(
                            "the checkpoint is missing or corrupt; deleted keys may"
                                + " reappear if no other replica is available"),
                    ]))
            return nil
        }
        return checkpoint
    }

    private static let readBatchSize = 16

    /// Loads files in parallel on all cores, because validating the records is slower than reading
    /// them.
    private static func read(
        _ files: [(path: String, isCold: Bool)]
    ) -> [Result<RecordFile?, DataDirectoryError>] {
        let none = Result<RecordFile?, DataDirectoryError>.success(nil)
        var results = Array(repeating: none, count: files.count)
        results.withUnsafeMutableBufferPointer {
            // Safe because each iteration writes only its own element.
            nonisolated(unsafe) let slots = $0
            DispatchQueue.concurrentPerform(iterations: files.count) { index in
                let (path, isCold) = files[index]
                slots[index] = Result { () throws(DataDirectoryError) in
                    try RecordFile(path, isCold: isCold)
                }
            }
        }
        return results
    }

    private func register(_ file: RecordFile, _ serial: UInt64) throws(DataDirectoryError) {
        try Self.check(
            path(serial), isOwnedBy: file.owner, serial: file.records.serial, (owner, serial))
        sizes[serial] = SegmentFileFormat.headerSize + file.records.segment.footprint
    }

    private func size(_ serial: UInt64) -> Int {
        var status = stat()
        return stat(path(serial), &status) == 0 ? Int(status.st_size) : 0
    }

    /// The kernel's boot ID, which changes when the machine reboots. Empty if unavailable.
    static let machineBootID: [UInt8] = {
        let text = try? DurableFile.read("/proc/sys/kernel/random/boot_id", atMost: 64)
        return (text ?? []).filter { $0 > 0x20 }
    }()
}
