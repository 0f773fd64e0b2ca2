import CLinux
import Dispatch
import GrepvineDistCore
import GrepvineEngine
import GrepvineStorage
import GrepvineTransport

#if canImport(Darwin)
    import Darwin
#else
    import Glibc
#endif

/// The write-ahead log (WAL): one file per store segment, in the data directory's `records/`. The
/// node's thread writes appended records before it sends anything that depends on them.
/// `DiskThread` does the fsyncs, except that with the `always` policy the node's thread may sync
/// directly.
final class WriteAheadLog: SegmentLog, @unchecked Sendable {
    // Sendable: after startup only the node's thread uses this object.
    let directory: String
    let policy: FsyncPolicy
    /// The node ID written to file headers. It changes if the node replaces another member, which
    /// happens before it has any records.
    var owner: NodeID
    /// Descriptors of the files that are open for writing, by serial number.
    private var descriptors: [UInt64: Int32] = [:]
    /// Serial numbers of the files that have been written since their last fsync.
    private var unsynced: Set<UInt64> = []
    /// Serial numbers of sealed log files (those that take no more appends), which stay open until
    /// they are synced. Their descriptors then move to `pendingClose`.
    private var sealed: [UInt64] = []
    private var pendingClose: [Int32] = []
    /// Descriptor of the directory, which must be synced after a file is created.
    private let directoryDescriptor: Int32
    private var hasNewFiles = false
    /// Set while a new log file cannot be allocated: the reason, the requested size in bytes, and
    /// when to try again for that size or larger.
    private(set) var allocationFailure: (reason: String, size: Int, retryAt: Instant)?
    /// The most recent allocation failure, retained for status reports.
    private var lastAllocationFailure: (reason: String, size: Int, time: Instant)?
    /// Size of each log file in bytes, by the file's serial number.
    private var sizes: [UInt64: Int] = [:]
    /// Offset up to which each log file has been written or zero-filled. An fsync of data below
    /// that offset is a third faster, because no file system metadata changes.
    private var zeroFilledEnd: [UInt64: Int] = [:]
    private static let zeroes = [UInt8](repeating: 0, count: 1 << 20)
    private var bytesWritten: UInt64 = 0
    private var syncs: UInt64 = 0
    private var syncTime = Duration.zero
    /// Exponentially weighted moving average of the fsync latency (weight 1/2).
    private var averageSyncTime = Duration.zero

    static let checkpointFileName = "checkpoint"
    private static let maxCheckpointSize = 1 << 30

    init(directory: String, owner: NodeID, policy: FsyncPolicy) throws(DataDirectoryError) {
        self.directory = directory + "/records"
        self.owner = owner
        self.policy = policy
        if mkdir(self.directory, 0o755) != 0, errno != EEXIST {
            throw DataDirectoryError.system("create", self.directory)
        }
        directoryDescriptor = open(self.directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard directoryDescriptor >= 0 else {
            throw DataDirectoryError.system("open", self.directory)
        }
    }

    deinit { for descriptor in [directoryDescriptor] + descriptors.values { close(descriptor) } }

    private func path(_ serial: UInt64) -> String {
        "\(directory)/\(SegmentFileFormat.name(serial))"
    }

    /// Creates the file for a new segment and preallocates its full size. Returns false on failure.
    func begin(_ serial: UInt64, _ segment: MemorySegment) -> Bool {
        let now = SystemClock.now().instant
        if let allocationFailure, now < allocationFailure.retryAt,
            segment.capacity >= allocationFailure.size
        {
            return false
        }
        let path = path(serial)
        let descriptor = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o644)
        guard descriptor >= 0 else {
            return recordAllocationFailure("create", path, segment.capacity, now)
        }
        let size = SegmentFileFormat.headerSize + segment.footprint
        let code = posix_fallocate(descriptor, 0, off_t(size))
        // On file systems without fallocate, a full disk is detected only by a later write.
        guard
            code == 0
                || (code == EOPNOTSUPP || code == EINVAL)
                    && ftruncate(descriptor, off_t(size)) == 0,
            write(
                RecordFile.header(serial, owner, segment.capacity), to: descriptor, at: 0)
        else {
            if code != 0 { errno = code }
            let result = recordAllocationFailure(
                "allocate disk space for", path, segment.capacity, now)
            close(descriptor)
            unlink(path)
            return result
        }
        allocationFailure = nil
        if size >= lastAllocationFailure?.size ?? 0 { lastAllocationFailure = nil }
        hasNewFiles = true
        descriptors[serial] = descriptor
        unsynced.insert(serial)
        sizes[serial] = size
        return true
    }

    func spill(_ serial: UInt64, _ segment: MemorySegment) -> Bool {
        let file = open(path(serial), O_RDONLY | O_CLOEXEC)
        guard file >= 0 else { return false }
        defer { close(file) }
        guard segment.remap(to: file, at: SegmentFileFormat.headerSize) else { return false }
        sealed.append(serial)
        return true
    }

    var isOutOfSpace: Bool { allocationFailure != nil }

    func patch(_ serial: UInt64, _ offset: Int, with bytes: [UInt8]) -> Bool {
        let file = open(path(serial), O_WRONLY | O_CLOEXEC)
        guard file >= 0 else { return false }
        defer { close(file) }
        return write(bytes, to: file, at: SegmentFileFormat.headerSize + offset)
            && fdatasync(file) == 0
    }

    private func recordAllocationFailure(
        _ action: String, _ path: String, _ size: Int, _ now: Instant
    ) -> Bool {
        let reason = DataDirectoryError.system(action, path).description
        allocationFailure = (reason, size, now + .seconds(1))
        lastAllocationFailure = (reason, size, now)
        return false
    }

    static func checksum(_ bytes: [UInt8]) -> UInt32 {
        bytes.withUnsafeBytes { grepvine_crc32c(0, $0.baseAddress, $0.count) }
    }

    private func write(_ bytes: [UInt8], to descriptor: Int32, at offset: Int) -> Bool {
        bytes.withUnsafeBytes { write($0, to: descriptor, at: offset) }
    }

    private func write(
        _ bytes: UnsafeRawBufferPointer, to descriptor: Int32, at offset: Int
    ) -> Bool {
        var written = 0
        while written < bytes.count {
            let count = pwrite(
                descriptor, bytes.baseAddress! + written, bytes.count - written,
                off_t(offset + written))
            if count < 0, errno == EINTR { continue }
            guard count > 0 else { return false }
            written += count
        }
        return true
    }

    /// Writes newly appended records to their files. An error is fatal: the pending replies must
    /// not be sent.
    func write(_ node: inout Node) throws(DataDirectoryError) {
        var failed: DataDirectoryError?
        node.drainLog { serial, offset, bytes in
            guard failed == nil, let descriptor = descriptors[serial] else { return }
            unsynced.insert(serial)
            bytesWritten += UInt64(bytes.count)
            let start = SegmentFileFormat.headerSize + offset
            guard write(bytes, to: descriptor, at: start),
                policy != .always || zeroFill(serial, descriptor, after: start + bytes.count)
            else {
                failed = DataDirectoryError.system("write", path(serial))
                return
            }
        }
        if let failed { throw failed }
    }

    /// Writes up to 1 MiB of zeroes after offset `end` of a log file. Later records overwrite them,
    /// and sync faster because no file system metadata changes.
    private func zeroFill(_ serial: UInt64, _ descriptor: Int32, after end: Int) -> Bool {
        guard end >= zeroFilledEnd[serial] ?? 0, let size = sizes[serial] else { return true }
        let count = min(Self.zeroes.count, size - end)
        zeroFilledEnd[serial] = end + count
        return Self.zeroes.withUnsafeBytes {
            write(UnsafeRawBufferPointer(rebasing: $0[..<count]), to: descriptor, at: end)
        }
    }

    var hasUnsynced: Bool { !unsynced.isEmpty }

    /// Returns the descriptors that need an fsync. The caller becomes responsible for syncing them.
    func takeUnsyncedFiles() -> [Int32] {
        defer {
            (unsynced, hasNewFiles) = ([], false)
            pendingClose += sealed.compactMap { descriptors.removeValue(forKey: $0) }
            sealed = []
        }
        return unsynced.sorted().compactMap { descriptors[$0] }
            + (hasNewFiles ? [directoryDescriptor] : [])
    }

    /// Whether so many sealed log files (those that take no more appends) are still open that they
    /// should be synced and closed now.
    var hasTooManySealedFiles: Bool { sealed.count > 64 }

    /// Closes the log files that take no more appends. Call this only after the descriptors from
    /// `takeUnsyncedFiles` have been synced.
    func closeSealedFiles() {
        for descriptor in pendingClose { close(descriptor) }
        pendingClose = []
    }

    /// Syncs all unsynced files on the calling thread.
    func sync() throws(DataDirectoryError) {
        let start = SystemClock.now().instant
        for descriptor in takeUnsyncedFiles() { try Self.sync(descriptor, in: directory) }
        closeSealedFiles()
        recordSync(SystemClock.now().instant - start)
    }

    func recordSync(_ time: Duration) {
        syncs += 1
        syncTime += time
        averageSyncTime = (averageSyncTime + time) / 2
    }

    /// Whether an fsync currently takes no longer than passing the job to the disk thread would.
    var isSyncFast: Bool { averageSyncTime < .microseconds(500) }

    var metrics: DiskMetrics {
        let free = freeBytes
        // A failure to allocate a log file is reported for ten seconds, and after that for as long
        // as the file would still not fit, because no allocation may have been attempted since.
        let allocationFailure = lastAllocationFailure.flatMap { allocationFailure in
            let isRecent = SystemClock.now().instant < allocationFailure.time + .seconds(10)
            return isRecent || free < allocationFailure.size ? allocationFailure.reason : nil
        }
        return DiskMetrics(
            files: sizes.count, bytes: sizes.values.reduce(0, +), free: free,
            largestFile: sizes.values.max() ?? 0, written: bytesWritten,
            syncs: syncs, syncTime: syncTime, fullReason: allocationFailure)
    }

    /// Free bytes on the file system that are available to unprivileged processes.
    private var freeBytes: Int {
        var status = statvfs()
        guard statvfs(directory, &status) == 0 else { return 0 }
        return Int(clamping: UInt64(status.f_bavail) * UInt64(status.f_frsize))
    }

    static func sync(_ descriptor: Int32, in directory: String) throws(DataDirectoryError) {
        while fdatasync(descriptor) != 0 {
            guard errno == EINTR else {
                throw DataDirectoryError.system("sync a file in", directory)
            }
        }
    }

    func delete(_ serial: UInt64) {
        if let descriptor = release(serial) { close(descriptor) }
        unlink(path(serial))
    }

    /// Stops tracking a file that is about to be deleted. Returns its descriptor, or nil if it is
    /// not open.
    func release(_ serial: UInt64) -> Int32? {
        unsynced.remove(serial)
        sizes[serial] = nil
        zeroFilledEnd[serial] = nil
        return descriptors.removeValue(forKey: serial)
    }
}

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
    ) throws(DataDirectoryError) -> PersistedRecords? {
        var serials = try DurableFile.names(in: directory).compactMap(SegmentFileFormat.serial)
        guard !serials.isEmpty else { return nil }
        let checkpoint = try readCheckpoint(log)
        for serial in serials where checkpoint?.isObsolete(serial) == true { unlink(path(serial)) }
        serials.removeAll { checkpoint?.isObsolete($0) == true }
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
                    // The file was created but never written.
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
        let missing = checkpoint?.deadRecords.keys.filter { !found.contains($0) }.sorted() ?? []
        if let first = missing.first {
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
        return PersistedRecords(
            segments: segments, checkpoint: checkpoint,
            isIntact: isIntact && missing.isEmpty && !isTruncated)
    }

    /// Reads the checkpoint, or returns nil if it is missing or invalid. Without a checkpoint the
    /// node still loads its log files, but must recover from other replicas before it counts
    /// towards quorums.
    private func readCheckpoint(_ log: (LogEvent) -> Void) throws(DataDirectoryError) -> Checkpoint?
    {
        let path = "\(directory)/\(Self.checkpointFileName)"
        guard let bytes = try DurableFile.read(path, atMost: Self.maxCheckpointSize),
            let checkpoint = Checkpoint(decoding: bytes, checksum: Self.checksum),
            checkpoint.owner == owner
        else {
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
        let path = path(serial)
        guard file.owner == owner else {
            throw DataDirectoryError(
                description: "\(path) belongs to node \(file.owner), but this node is \(owner);"
                    + " each node needs its own data directory")
        }
        guard file.records.serial == serial else { throw RecordFile.corruptHeader(path) }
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
