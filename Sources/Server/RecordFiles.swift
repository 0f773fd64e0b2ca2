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
final class RecordFiles: SegmentKeeper, @unchecked Sendable {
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
    /// Serial numbers of sealed files, which stay open until they are synced. Their descriptors
    /// then move to `pendingClose`.
    private var finished: [UInt64] = []
    private var leaving: [Int32] = []
    /// Descriptor of the directory, which must be synced after a file is created.
    private let place: Int32
    private var hasNewFiles = false
    /// The current failure to allocate a file: its reason, the segment size in bytes, and when to
    /// retry segments of that size or larger.
    private(set) var refusal: (reason: String, size: Int, again: Instant)?
    /// The most recent allocation failure, retained for status reports.
    private var lastRefusal: (reason: String, size: Int, time: Instant)?
    /// Size of each file in bytes, by serial.
    private var sizes: [UInt64: Int] = [:]
    /// Offset up to which each file has been written or zero-filled. Syncing a write below it is a
    /// third faster, because no file system metadata changes.
    private var zeroed: [UInt64: Int] = [:]
    private static let zeroes = [UInt8](repeating: 0, count: 1 << 20)
    private var written: UInt64 = 0
    private var syncs: UInt64 = 0
    private var syncTime = Duration.zero
    /// Exponentially weighted moving average of the fsync latency (weight 1/2).
    private var usualSync = Duration.zero

    static let marks = "checkpoint"
    private static let longestMarks = 1 << 30

    init(directory: String, owner: NodeID, policy: FsyncPolicy) throws(StateError) {
        self.directory = directory + "/records"
        self.owner = owner
        self.policy = policy
        if mkdir(self.directory, 0o755) != 0, errno != EEXIST {
            throw StateError.system("create", self.directory)
        }
        place = open(self.directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard place >= 0 else { throw StateError.system("open", self.directory) }
    }

    deinit { for descriptor in [place] + descriptors.values { close(descriptor) } }

    private func path(_ serial: UInt64) -> String { "\(directory)/\(KeptFile.name(serial))" }

    /// Creates the file for a new segment and preallocates its full size. Returns false on failure.
    func begin(_ serial: UInt64, _ segment: MemorySegment) -> Bool {
        let now = SystemClock.now().instant
        if let refusal, now < refusal.again, segment.capacity >= refusal.size { return false }
        let path = path(serial)
        let descriptor = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o644)
        guard descriptor >= 0 else { return refuse("create", path, segment.capacity, now) }
        let size = KeptFile.headSize + segment.footprint
        let code = posix_fallocate(descriptor, 0, off_t(size))
        // On file systems without fallocate, a full disk is detected only by a later write.
        guard
            code == 0
                || (code == EOPNOTSUPP || code == EINVAL)
                    && ftruncate(descriptor, off_t(size)) == 0,
            write(
                RecordFile.head(serial, owner, segment.capacity), to: descriptor, at: 0)
        else {
            if code != 0 { errno = code }
            let isRefused = refuse("allocate disk space for", path, segment.capacity, now)
            close(descriptor)
            unlink(path)
            return isRefused
        }
        refusal = nil
        if size >= lastRefusal?.size ?? 0 { lastRefusal = nil }
        hasNewFiles = true
        descriptors[serial] = descriptor
        unsynced.insert(serial)
        sizes[serial] = size
        return true
    }

    func cool(_ serial: UInt64, _ segment: MemorySegment) -> Bool {
        let file = open(path(serial), O_RDONLY | O_CLOEXEC)
        guard file >= 0 else { return false }
        defer { close(file) }
        guard segment.move(to: file, at: KeptFile.headSize) else { return false }
        finished.append(serial)
        return true
    }

    var refuses: Bool { refusal != nil }

    func mend(_ serial: UInt64, _ offset: Int, with bytes: [UInt8]) -> Bool {
        let file = open(path(serial), O_WRONLY | O_CLOEXEC)
        guard file >= 0 else { return false }
        defer { close(file) }
        return write(bytes, to: file, at: KeptFile.headSize + offset) && fdatasync(file) == 0
    }

    private func refuse(
        _ what: String, _ path: String, _ size: Int, _ now: Instant
    ) -> Bool {
        let reason = StateError.system(what, path).description
        refusal = (reason, size, now + .seconds(1))
        lastRefusal = (reason, size, now)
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
    func write(_ node: inout Node) throws(StateError) {
        var failed: StateError?
        node.keepAll { serial, offset, bytes in
            guard failed == nil, let descriptor = descriptors[serial] else { return }
            unsynced.insert(serial)
            written += UInt64(bytes.count)
            let start = KeptFile.headSize + offset
            guard write(bytes, to: descriptor, at: start),
                policy != .always || prepare(serial, descriptor, after: start + bytes.count)
            else {
                failed = StateError.system("write", path(serial))
                return
            }
        }
        if let failed { throw failed }
    }

    /// Writes up to 1 MiB of zeroes after `end` to speed up the following fsyncs.
    private func prepare(_ serial: UInt64, _ descriptor: Int32, after end: Int) -> Bool {
        guard end >= zeroed[serial] ?? 0, let size = sizes[serial] else { return true }
        let count = min(Self.zeroes.count, size - end)
        zeroed[serial] = end + count
        return Self.zeroes.withUnsafeBytes {
            write(UnsafeRawBufferPointer(rebasing: $0[..<count]), to: descriptor, at: end)
        }
    }

    var hasUnsynced: Bool { !unsynced.isEmpty }

    /// Returns the descriptors that need an fsync. The caller becomes responsible for syncing them.
    func takeUnsynced() -> [Int32] {
        defer {
            (unsynced, hasNewFiles) = ([], false)
            leaving += finished.compactMap { descriptors.removeValue(forKey: $0) }
            finished = []
        }
        return unsynced.sorted().compactMap { descriptors[$0] } + (hasNewFiles ? [place] : [])
    }

    /// Whether so many sealed files are still open that they should be synced and closed now.
    var hasManyFinished: Bool { finished.count > 64 }

    /// Closes the sealed files. Call this only after the descriptors from `takeUnsyncedFiles` have
    /// been synced.
    func closeFinished() {
        for descriptor in leaving { close(descriptor) }
        leaving = []
    }

    /// Syncs all unsynced files on the calling thread.
    func sync() throws(StateError) {
        let start = SystemClock.now().instant
        for descriptor in takeUnsynced() { try Self.sync(descriptor, in: directory) }
        closeFinished()
        noteSync(SystemClock.now().instant - start)
    }

    func noteSync(_ time: Duration) {
        syncs += 1
        syncTime += time
        usualSync = (usualSync + time) / 2
    }

    /// Whether an fsync currently takes no longer than a handoff to the disk thread.
    var isQuick: Bool { usualSync < .microseconds(500) }

    var metrics: DiskMetrics {
        let free = freeBytes
        // An old failure is still reported if space is still short, because no allocation may have
        // been attempted since.
        let refusal = lastRefusal.flatMap { refusal in
            let isRecent = SystemClock.now().instant < refusal.time + .seconds(10)
            return isRecent || free < refusal.size ? refusal.reason : nil
        }
        return DiskMetrics(
            files: sizes.count, bytes: sizes.values.reduce(0, +), free: free,
            largest: sizes.values.max() ?? 0, written: written,
            syncs: syncs, syncTime: syncTime, refusal: refusal)
    }

    /// Free bytes on the file system that are available to unprivileged processes.
    private var freeBytes: Int {
        var status = statvfs()
        guard statvfs(directory, &status) == 0 else { return 0 }
        return Int(clamping: UInt64(status.f_bavail) * UInt64(status.f_frsize))
    }

    static func sync(_ descriptor: Int32, in directory: String) throws(StateError) {
        while fdatasync(descriptor) != 0 {
            guard errno == EINTR else { throw StateError.system("sync a file in", directory) }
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
        zeroed[serial] = nil
        return descriptors.removeValue(forKey: serial)
    }
}

/// Crash recovery: loads the log and the checkpoint of the previous boot.
extension RecordFiles {
    /// Loads all log files and the checkpoint. Returns nil if there are no log files.
    ///
    /// - Parameters:
    ///   - memory: Budget in bytes for loading the newest files into memory. Older files are mapped
    ///     and read on demand. Nil loads all files.
    ///   - log: Receives errors and, during a long recovery, progress events.
    func read(
        memory: Int?, _ log: (LogEvent) -> Void
    ) throws(StateError) -> KeptRecords? {
        var serials = try DurableFile.names(in: directory).compactMap(KeptFile.serial)
        guard !serials.isEmpty else { return nil }
        let marks = try readMarks(log)
        for serial in serials where marks?.isLeftOver(serial) == true { unlink(path(serial)) }
        serials.removeAll { marks?.isLeftOver($0) == true }
        var segments: [KeptSegment] = []
        var said = SystemClock.now().instant
        var room = memory ?? .max
        var isCut = false
        serials.sort(by: >)
        for start in stride(from: 0, to: serials.count, by: Self.readAtOnce) {
            let some = serials[start..<min(start + Self.readAtOnce, serials.count)]
            let files = some.map { serial in
                defer { room -= size(serial) }
                return (path: path(serial), isCold: room <= 0)
            }
            for (serial, result) in zip(some, Self.read(files)) {
                guard let file = try result.get() else {
                    // The file was created but never written.
                    unlink(path(serial))
                    continue
                }
                try take(file, serial)
                segments.append(file.records)
                guard file.missing > 0 else { continue }
                isCut = true
                log(
                    LogEvent(
                        .error, "records-missing",
                        [
                            "file": .text(KeptFile.name(serial)), "bytes": .count(file.missing),
                            "hint": .text(
                                "the file is truncated; its records will be recovered"
                                    + " from other replicas"),
                        ]))
            }
            let now = SystemClock.now().instant
            if now - said > .seconds(1) {
                said = now
                log(
                    LogEvent(
                        .info, "loading-wal",
                        ["files": .count(segments.count), "total": .count(serials.count)]))
            }
        }
        let found = Set(segments.map(\.serial))
        let missing = marks?.dead.keys.filter { !found.contains($0) }.sorted() ?? []
        if let first = missing.first {
            log(
                LogEvent(
                    .error, "records-missing",
                    [
                        "files": .count(missing.count), "first": .text(KeptFile.name(first)),
                        "hint": .text("files are missing; their records will be recovered from"
                            + " other replicas"),
                    ]))
        }
        let isWhole = marks?.isWhole(now: Self.start) ?? false
        return KeptRecords(
            segments: segments, marks: marks, isWhole: isWhole && missing.isEmpty && !isCut)
    }

    /// Reads the checkpoint, or returns nil if it is missing or invalid. The node then uses its
    /// records anyway, but recovers from other replicas before it counts towards quorums.
    private func readMarks(_ log: (LogEvent) -> Void) throws(StateError) -> KeptMarks? {
        let path = "\(directory)/\(Self.marks)"
        guard let bytes = try DurableFile.read(path, atMost: Self.longestMarks),
            let marks = KeptMarks(decoding: bytes, checksum: Self.checksum), marks.owner == owner
        else {
            log(
                LogEvent(
                    .error, "checkpoint-corrupt",
                    [
                        "file": .text(path),
                        "hint": .text("the checkpoint is missing or corrupt; deleted keys may"
                            + " reappear if no other replica is available"),
                    ]))
            return nil
        }
        return marks
    }

    private static let readAtOnce = 16

    /// Loads files in parallel on all cores, because validating the records is slower than reading
    /// them.
    private static func read(
        _ files: [(path: String, isCold: Bool)]
    ) -> [Result<RecordFile?, StateError>] {
        let none = Result<RecordFile?, StateError>.success(nil)
        var results = Array(repeating: none, count: files.count)
        results.withUnsafeMutableBufferPointer {
            // Safe because each iteration writes only its own element.
            nonisolated(unsafe) let places = $0
            DispatchQueue.concurrentPerform(iterations: files.count) { index in
                let (path, isCold) = files[index]
                places[index] = Result { () throws(StateError) in
                    try RecordFile(path, isCold: isCold)
                }
            }
        }
        return results
    }

    private func take(_ file: RecordFile, _ serial: UInt64) throws(StateError) {
        let path = path(serial)
        guard file.owner == owner else {
            throw StateError(
                description: "\(path) belongs to node \(file.owner), but this node is \(owner);"
                    + " each node needs its own data directory")
        }
        guard file.records.serial == serial else { throw RecordFile.damagedHead(path) }
        sizes[serial] = KeptFile.headSize + file.records.segment.footprint
    }

    private func size(_ serial: UInt64) -> Int {
        var status = stat()
        return stat(path(serial), &status) == 0 ? Int(status.st_size) : 0
    }

    /// The kernel's boot ID, which changes when the machine reboots. Empty if unavailable.
    static let start: [UInt8] = {
        let text = try? DurableFile.read("/proc/sys/kernel/random/boot_id", atMost: 64)
        return (text ?? []).filter { $0 > 0x20 }
    }()
}
