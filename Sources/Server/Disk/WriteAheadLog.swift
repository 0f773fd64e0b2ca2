import CPOSIX
import Dispatch
import Glibc
import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineStorage
import GrepvineTransport

/// The write-ahead log (WAL): one file per store segment, in the data directory's `records/`. The
/// node's thread writes appended records before it sends anything that depends on them.
/// After startup, a `DiskThread` does the fsyncs.
final class WriteAheadLog: WriteAheadLogStorage, @unchecked Sendable {
    // Sendable: after startup only the node's thread uses this object.
    let directory: String
    let policy: NodeSyncPolicy
    /// The node ID written to file headers. It changes if the node replaces another member, which
    /// happens before it has any records.
    var owner: NodeID
    /// Descriptors of the files that are open for writing, by serial number.
    private var descriptors: [UInt64: Int32] = [:]
    /// Serial numbers of the files that have been written since their last fsync.
    private var unsynced: Set<UInt64> = []
    /// Descriptors of complete files, which stay open until the running sync has ended.
    private var pendingClose: [Int32] = []
    /// Descriptor of the directory, which must be synced after a file is created.
    private let directoryDescriptor: Int32
    private var hasNewFiles = false
    let newFiles: NewFileList
    private let reserve: DiskReserve
    var checkpointReserve: CheckpointReserve
    var mappings = MappingBudget.current
    /// When to retry a checkpoint that found no space; nil if the last one was written.
    private(set) var checkpointRetry: Instant?
    /// Set while a new log file cannot be allocated: the reason, the requested size in bytes, and
    /// when to try again for that size or larger.
    private(set) var allocationFailure: (reason: DataDirectoryError, size: Int, retryAt: Instant)?
    /// The most recent allocation failure, retained for status reports.
    private var lastAllocationFailure: (reason: DataDirectoryError, size: Int, time: Instant)?
    private var sizes = LogFileSizes()
    /// Bytes of records in each log file. A checkpoint keeps them, so that a restart can tell a
    /// damaged last record from a torn write.
    private(set) var lengths: [UInt64: Int] = [:]
    /// The files that `read` has found without a header or truncated, and whether any was missing.
    private var faults: (empty: [UInt64], truncated: [UInt64], isAnyMissing: Bool) = ([], [], false)
    /// Offset up to which each log file has been written or zero-filled. An fsync of data below
    /// that offset is a third faster, because no file system metadata changes.
    private var zeroFilledEnd: [UInt64: Int] = [:]
    private static let zeroes = [UInt8](repeating: 0, count: 1 << 20)
    /// Where the log ended after the last write, and when the last sync began.
    private var writtenEnd: LogPosition?
    private var syncingEnd: LogPosition?
    /// The end of the last completed sync, until the next write has passed it to the node.
    private var syncedEnd: LogPosition?
    private var bytesWritten: UInt64 = 0
    private var syncs = LatencyHistogram()

    static let checkpointFileName = "checkpoint"

    init(directory: String, owner: NodeID, policy: NodeSyncPolicy) throws(DataDirectoryError) {
        self.directory = directory + "/records"
        self.owner = owner
        self.policy = policy
        newFiles = NewFileList(directory: self.directory)
        try DurableFile.createDirectory(self.directory)
        reserve = DiskReserve(directory: self.directory)
        checkpointReserve = CheckpointReserve(directory: self.directory)
        directoryDescriptor = open(self.directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard directoryDescriptor >= 0 else { throw .system("open", self.directory) }
    }

    deinit {
        closeSealedFiles()
        for descriptor in [directoryDescriptor] + descriptors.values { close(descriptor) }
    }

    func path(_ serial: UInt64) -> String {
        "\(directory)/\(SegmentFileFormat.name(serial))"
    }

    /// Creates the file for a new segment if there is space for it beside a complete reserve.
    func begin(_ serial: UInt64, _ segment: MemorySegment) -> Bool {
        let now = SystemClock.now().instant
        if let allocationFailure, now < allocationFailure.retryAt,
            segment.capacity >= allocationFailure.size
        {
            return false
        }
        guard mappings.allows(.write) else {
            return record(.outOfMappings(directory, limit: mappings.limit), segment, now)
        }
        let size = SegmentFileFormat.headerSize + segment.footprint
        let target = max(reserveTarget, DiskReserve.targetSize(largestFile: size))
        checkpointReserve.refill(logBytes: sizes.total)
        errno = ENOSPC
        guard reserve.room(leaving: headroom) >= size + max(0, target - reserve.size),
            reserve.grow(to: target, leaving: headroom)
        else {
            return recordAllocationFailure("allocate disk space for", path(serial), segment, now)
        }
        guard createFile(serial, segment, now) else { return false }
        reserve.shrink(to: target)
        allocationFailure = nil
        if size >= lastAllocationFailure?.size ?? 0 { lastAllocationFailure = nil }
        return true
    }

    func beginFromReserve(_ serial: UInt64, _ segment: MemorySegment) -> Bool {
        let size = SegmentFileFormat.headerSize + segment.footprint
        guard mappings.allows(.removal), reserve.room(leaving: headroom) >= size - reserve.size
        else { return false }
        let rest = reserve.size - size
        reserve.shrink(to: rest - DiskReserve.slack)
        defer { _ = reserve.grow(to: rest, leaving: checkpointReserve.claimedBytes) }
        return createFile(serial, segment, SystemClock.now().instant)
    }

    func refillReserve() -> Bool {
        reserve.shrink(to: reserveTarget)
        checkpointReserve.refill(logBytes: sizes.total)
        return reserve.grow(to: reserveTarget, leaving: checkpointReserve.claimedBytes)
            && mappings.allows(.write)
    }

    /// Refills the reserve after an allocation has failed, and forgets the failure if the file
    /// would fit now. Transactions are rejected while it is remembered, so they never retry it.
    func recheckFreeSpace() {
        guard let size = allocationFailure?.size, refillReserve(),
            reserve.room(leaving: headroom) >= size
        else { return }
        allocationFailure = nil
    }

    var isReserveLow: Bool {
        guard allocationFailure != nil else { return false }
        guard mappings.allows(.repair) else { return true }
        let missing = reserveTarget * 2 / 3 - reserve.size
        return missing > 0 && reserve.room(leaving: headroom) < missing
    }

    var freeBytes: Int {
        let room = min(reserve.room(leaving: headroom), .max / 2)
        return max(0, room + reserve.size - reserveTarget / 3)
    }

    private var reserveTarget: Int { DiskReserve.targetSize(largestFile: sizes.largest) }

    private var headroom: Int { checkpointReserve.headroom }

    func reserveCheckpointSpace(promiseBytes: Int) -> Bool {
        checkpointReserve.cover(promises: promiseBytes)
    }

    /// Makes room for a checkpoint until `endCheckpoint`.
    func beginCheckpoint(_ checkpoint: Checkpoint) {
        checkpointReserve.beginWrite(
            size: checkpoint.maxEncodedSize,
            isForced: checkpointRetry != nil || checkpoint.wasCleanShutdown, fallback: reserve)
    }

    /// Refills the reserves. The first retry of a checkpoint is due at once, because it frees more.
    func endCheckpoint(isWritten: Bool, now: Instant) {
        let delay: Duration = checkpointRetry == nil ? .zero : .seconds(1)
        checkpointRetry = isWritten ? nil : now + delay
        checkpointReserve.endWrite(isWritten: isWritten)
        checkpointReserve.refill(logBytes: sizes.total)
        guard !sizes.isEmpty else { return }
        _ = reserve.grow(to: reserveTarget, leaving: checkpointReserve.claimedBytes)
    }

    /// Creates the file for a new segment and preallocates its full size. Returns false on failure.
    private func createFile(_ serial: UInt64, _ segment: MemorySegment, _ now: Instant) -> Bool {
        let path = path(serial)
        let descriptor = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o644)
        guard descriptor >= 0 else { return recordAllocationFailure("create", path, segment, now) }
        let size = SegmentFileFormat.headerSize + segment.footprint
        let code = posix_fallocate(descriptor, 0, off_t(size))
        // On file systems without fallocate, a full disk is detected only by a later write.
        guard
            code == 0
                || (code == EOPNOTSUPP || code == EINVAL)
                    && ftruncate(descriptor, off_t(size)) == 0,
            write(
                RecordFile.header(serial, owner, segment.capacity), to: descriptor, at: 0),
            newFiles.add(serial)
        else {
            if code != 0 { errno = code }
            let result = recordAllocationFailure("allocate disk space for", path, segment, now)
            close(descriptor)
            unlink(path)
            return result
        }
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
        return segment.remap(to: file, at: SegmentFileFormat.headerSize)
    }

    var isOutOfSpace: Bool { allocationFailure != nil }

    var shortage: Shortage? { allocationFailure.map { $0.reason.shortage ?? .diskSpace } }

    /// Syncs on the calling thread, because only the loading of the log patches files.
    func patch(_ serial: UInt64, _ offset: Int, with bytes: [UInt8]) -> Bool {
        let file = open(path(serial), O_WRONLY | O_CLOEXEC)
        guard file >= 0 else { return false }
        defer { close(file) }
        return write(bytes, to: file, at: SegmentFileFormat.headerSize + offset)
            && fdatasync(file) == 0
    }

    private func recordAllocationFailure(
        _ action: String, _ path: String, _ segment: MemorySegment, _ now: Instant
    ) -> Bool {
        record(.system(action, path), segment, now)
    }

    private func record(_ reason: DataDirectoryError, _ segment: MemorySegment, _ now: Instant)
        -> Bool
    {
        allocationFailure = (reason, segment.capacity, now + .seconds(1))
        lastAllocationFailure = (reason, segment.capacity, now)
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
    func write(_ node: Node) throws(DataDirectoryError) {
        if let position = syncedEnd.take() { node.replica.recordSync(upTo: position) }
        var failed: DataDirectoryError?
        node.replica.drainLog { serial, offset, bytes in
            costlyInvariant(
                descriptors[serial] != nil
                    && SegmentFileFormat.headerSize + offset + bytes.count <= sizes[serial] ?? 0,
                rule: "D1",
                "file \(serial) is open, and has space for \(bytes.count) bytes at \(offset)")
            guard failed == nil, let descriptor = descriptors[serial] else { return }
            unsynced.insert(serial)
            bytesWritten += UInt64(bytes.count)
            lengths[serial] = max(lengths[serial] ?? 0, offset + bytes.count)
            let start = SegmentFileFormat.headerSize + offset
            guard write(bytes, to: descriptor, at: start),
                policy != .always || zeroFill(serial, descriptor, after: start + bytes.count)
            else {
                failed = DataDirectoryError.system("write", path(serial))
                return
            }
        }
        if let failed { throw failed }
        writtenEnd = node.store.logEnd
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
            unsynced = []
            hasNewFiles = false
            syncingEnd = writtenEnd
            let complete = descriptors.keys.filter { writtenEnd?.isPastFile($0) == true }
            pendingClose += complete.compactMap { descriptors.removeValue(forKey: $0) }
        }
        return unsynced.sorted().compactMap { descriptors[$0] }
            + (hasNewFiles ? listDescriptors : [])
    }

    /// The descriptors to sync after a change to the list of new files.
    var listDescriptors: [Int32] { [newFiles.descriptor, directoryDescriptor].compactMap { $0 } }

    /// Whether so many log files are open that the complete ones should be synced and closed now.
    ///
    /// Every large value has a file of its own.
    var hasTooManyOpenFiles: Bool { descriptors.count > 64 }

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
        syncedEnd = syncingEnd
        syncs.record(time)
    }

    var metrics: DiskMetrics {
        let free = reserve.freeBytes ?? 0
        // A failure to allocate a log file is reported for ten seconds, and after that for as long
        // as the file would still not fit, because no allocation may have been attempted since.
        let allocationFailure = lastAllocationFailure.flatMap { last -> DataDirectoryError? in
            let isRecent = SystemClock.now().instant < last.time + .seconds(10)
            let needed = last.size + headroom + max(0, reserveTarget - reserve.size)
            let persists =
                last.reason.shortage == .mappings ? !mappings.allows(.write) : free < needed
            return isRecent || persists ? last.reason : nil
        }
        var metrics = DiskMetrics()
        metrics.bytes = sizes.total
        metrics.free = free
        switch allocationFailure?.shortage {
        case .descriptors?: metrics.isOutOfDescriptors = true
        case .mappings?: metrics.isOutOfMappings = true
        case .diskSpace?, nil: metrics.fullReason = allocationFailure?.description
        }
        metrics.written = bytesWritten
        metrics.syncs = syncs
        metrics.largestFile = sizes.largest
        return metrics
    }

    static func sync(_ descriptor: Int32, in directory: String) throws(DataDirectoryError) {
        while fdatasync(descriptor) != 0 {
            guard errno == EINTR else { throw .system("sync a file in", directory) }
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
        lengths[serial] = nil
        zeroFilledEnd[serial] = nil
        return descriptors.removeValue(forKey: serial)
    }
}

/// Crash recovery: loads the log and the checkpoint of the previous boot.
extension WriteAheadLog {
    /// Loads all log files and the checkpoint. Returns nil if there is none of them. Damaged files
    /// stay as they are until `repair`.
    ///
    /// - Parameters:
    ///   - memory: Budget in bytes for loading the newest files into memory. Older files are mapped
    ///     and read on demand. Nil loads all files.
    ///   - repairsHeaders: Whether to replace corrupt headers of files, instead of throwing.
    ///   - log: Receives errors and, during a long recovery, progress events.
    func read(
        memory: Int?, repairsHeaders: Bool = false, _ log: (LogEvent) -> Void
    ) throws(DataDirectoryError) -> PersistedLogContents? {
        var serials = try DurableFile.names(in: directory).compactMap(SegmentFileFormat.serial)
        let checkpointPath = "\(directory)/\(Self.checkpointFileName)"
        let checkpoint = try Self.checkpoint(at: checkpointPath, of: owner)
        guard checkpoint != nil || !serials.isEmpty else { return nil }
        if checkpoint == nil {
            // The node still loads its log files, but must recover from other replicas before it
            // counts towards quorums.
            log(
                LogEvent(
                    .error, "checkpoint-corrupt", ["file": .text(checkpointPath)],
                    hint: "\(checkpointFault); deleted keys may reappear if no other replica has"
                        + " their tombstones"))
        }
        let expected = try expectedFiles(checkpoint, log)
        // The previous boot may have stopped before the checkpoint's rename was durable.
        try Self.sync(directoryDescriptor, in: directory)
        for serial in serials where checkpoint?.isObsolete(serial) == true { unlink(path(serial)) }
        serials.removeAll { checkpoint?.isObsolete($0) == true }
        guard serials.count < mappings.maxSegments(for: .restart) else {
            throw .outOfMappings(directory, limit: mappings.limit)
        }
        for serial in serials where repairsHeaders {
            try RecordFile.repairHeader(path(serial), serial, owner)
        }
        // A clean shutdown synced its files. Any other file is from a startup that did not finish.
        let isClean = checkpoint?.wasCleanShutdown == true
        for serial in serials where !isClean || expected?.contains(serial) != true {
            try syncInheritedFile(serial, dropsCache: isClean || expected == nil)
        }
        var segments: [PersistedSegment] = []
        var lastProgressLog = SystemClock.now().instant
        var memoryBudget = memory ?? .max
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
                    faults.empty.append(serial)
                    continue
                }
                try register(file, serial)
                segments.append(file.records)
                guard file.missingBytes > 0 else { continue }
                faults.truncated.append(serial)
                log(
                    LogEvent(
                        .error, "records-missing",
                        [
                            "file": .text(SegmentFileFormat.name(serial)),
                            "bytes": .count(file.missingBytes),
                        ],
                        hint: "the file is truncated; its records are lost unless another replica"
                            + " has them"))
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
            faults.isAnyMissing = true
            log(
                LogEvent(
                    .error, "records-missing",
                    [
                        "files": .count(missing.count),
                        "first": .text(SegmentFileFormat.name(first)),
                    ],
                    hint:
                        "files are missing; their records are lost unless another replica has them"
                ))
        }
        let isIntact = checkpoint?.isIntact(currentBootID: Self.machineBootID) ?? false
        let hasRebooted =
            Self.machineBootID.isEmpty || checkpoint?.machineBootID != Self.machineBootID
        var contents = PersistedLogContents(
            segments: segments, checkpoint: checkpoint,
            isIntact: isIntact && expected != nil && missing.isEmpty && faults.truncated.isEmpty,
            mayLackUnsyncedRecords: !isClean && (expected == nil || hasRebooted))
        contents.damage = damage(in: contents, expected: expected ?? [])
        return contents
    }

    /// Says why `read` has found no checkpoint.
    var checkpointFault: String {
        let path = "\(directory)/\(Self.checkpointFileName)"
        let other = (try? Self.checkpoint(at: path)).map { "belongs to node \($0.owner)" }
        let reason = access(path, F_OK) == 0 ? other ?? "is corrupt" : "is missing"
        return "records/\(Self.checkpointFileName) \(reason)"
    }

    /// Describes the records that are corrupt or missing; nil if there are none.
    private func damage(in contents: PersistedLogContents, expected: Set<UInt64>) -> String? {
        guard let checkpoint = contents.checkpoint else { return checkpointFault }
        let durable = checkpoint.durableLog(
            contents.segments,
            keepsUnsyncedWrites: !checkpoint.wasCleanShutdown && !contents.mayLackUnsyncedRecords)
        var findings: [UInt64: String] = [:]
        for file in contents.segments {
            findings[file.serial] = durable.firstDamage(in: file).map {
                "is corrupt at offset \(SegmentFileFormat.headerSize + $0)"
            }
        }
        for serial in faults.truncated where durable.requires(serial) {
            findings[serial] = "is truncated"
        }
        let named = expected.union(checkpoint.deadRecords.keys).union(durable.newFiles)
        for serial in named.subtracting(contents.segments.map(\.serial))
        where durable.requires(serial) {
            findings[serial] = faults.empty.contains(serial) ? "has no header" : "is missing"
        }
        guard !findings.isEmpty else { return checkpoint.damage }
        let listed = findings.sorted { $0.key < $1.key }.prefix(Self.maxListedFiles)
            .map { "records/\(SegmentFileFormat.name($0.key)) \($0.value)" }
        let others = findings.count - listed.count
        return listed.joined(separator: ", ") + (others > 0 ? ", and \(others) more files" : "")
    }

    private static let maxListedFiles = 8

    /// Prepares the files from `read` for a node that will recover, or that accepts its loss.
    /// Loading erases the traces of damage, so the checkpoint has to record it first.
    func repair(_ contents: PersistedLogContents, acceptsLoss: Bool) throws(DataDirectoryError) {
        if let damage = contents.damage, var checkpoint = contents.checkpoint {
            checkpoint.recordLoss(acceptsLoss ? nil : damage)
            beginCheckpoint(checkpoint)
            try DiskThread.replaceCheckpoint(checkpoint, in: directory, progress: {})
            endCheckpoint(isWritten: true, now: SystemClock.now().instant)
        }
        // A new file may reuse a serial number before the startup checkpoint is written.
        if faults.isAnyMissing { newFiles.invalidate() }
        for serial in faults.empty { unlink(path(serial)) }
        for serial in faults.truncated {
            guard let size = sizes[serial], truncate(path(serial), off_t(size)) == 0 else {
                throw DataDirectoryError.system("extend", path(serial))
            }
            try syncInheritedFile(serial, dropsCache: false)
        }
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
                .error, "records-missing", ["file": .text(NewFileList.fileName)],
                hint: "the disk failed, or the list of log files is missing or corrupt;"
                    + " unsynced records are lost unless another replica has them"))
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
        lengths[serial] = file.records.tail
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

/// The checks that decide whether a node can load a log.
extension WriteAheadLog {
    /// Throws if recovery would refuse the log in a data directory. It reads only file headers, and
    /// tolerates a running node that adds and deletes files.
    static func check(directory: String, owner: NodeID, repairsHeaders: Bool)
        throws(DataDirectoryError)
    {
        let records = directory + "/records"
        guard try DurableFile.checkDirectory(records) else { return }
        let checkpointPath = "\(records)/\(checkpointFileName)"
        try DurableFile.checkAccess(checkpointPath, isWritten: false)
        let serials = try DurableFile.names(in: records).compactMap(SegmentFileFormat.serial)
        for serial in serials.sorted(by: >) {
            let path = "\(records)/\(SegmentFileFormat.name(serial))"
            do throws(DataDirectoryError) {
                guard let header = try RecordFile.Header(path, toleratesCorruption: repairsHeaders),
                    !header.isCorrupt
                else { continue }
                try check(path, isOwnedBy: header.owner, serial: header.serial, (owner, serial))
            } catch {
                // Recovery deletes an obsolete file without reading it.
                let isObsolete = try checkpoint(at: checkpointPath, of: owner)?.isObsolete(serial)
                guard isObsolete == true || access(path, F_OK) != 0 else { throw error }
            }
        }
    }

    /// Throws unless the header of a file has the expected node ID and serial number.
    static func check(
        _ path: String, isOwnedBy owner: NodeID, serial: UInt64,
        _ expected: (owner: NodeID, serial: UInt64)
    ) throws(DataDirectoryError) {
        guard owner == expected.owner else {
            throw DataDirectoryError(
                description: "\(path) belongs to node \(owner), but this node is \(expected.owner);"
                    + " each node needs its own data directory")
        }
        guard serial == expected.serial else {
            throw DataDirectoryError(
                description: "\(path) was written as \(SegmentFileFormat.name(serial)); give it"
                    + " that name again, or move it out of the directory")
        }
    }

    /// Reads a checkpoint. Returns nil if it is missing, corrupt or that of another node.
    static func checkpoint(at path: String, of owner: NodeID) throws(DataDirectoryError)
        -> Checkpoint?
    {
        try checkpoint(at: path).flatMap { $0.owner == owner ? $0 : nil }
    }

    /// Reads a checkpoint. Returns nil if it is missing or corrupt.
    static func checkpoint(at path: String) throws(DataDirectoryError) -> Checkpoint? {
        guard let bytes = try DurableFile.read(path, atMost: 1 << 30) else { return nil }
        if let checkpoint = Checkpoint(decoding: bytes, checksum: checksum) { return checkpoint }
        guard bytes.count > Checkpoint.magic.count,
            bytes.suffix(4).elementsEqual(checksum(bytes.dropLast(4)).wireBytes)
        else { return nil }
        throw .otherFormat(path, bytes.prefix(Checkpoint.magic.count))
    }
}
