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

/// Copies of the store's segments, one file each, in `records/` of the data directory. The node's
/// thread writes what was appended before anything leaves that depends on it; waiting for the disk
/// is left to `DiskThread`, unless the policy is `always`.
final class RecordFiles: SegmentKeeper, @unchecked Sendable {
    // Sendable: only the node's thread uses it once the node has begun.
    let directory: String
    let policy: FsyncPolicy
    /// A node may take the place of another one before it has any records.
    var owner: NodeID
    /// Files that take records, by serial.
    private var descriptors: [UInt64: Int32] = [:]
    /// Serials of the files with bytes that may not be on the disk yet.
    private var unsynced: Set<UInt64> = []
    /// Files that take no more records, and are open until they are on the disk; then their
    /// descriptors.
    private var finished: [UInt64] = []
    private var leaving: [Int32] = []
    /// The directory, whose entries must be there, too.
    private let place: Int32
    private var hasNewFiles = false
    /// Why a segment of some size found no room on the disk, and when to look again for such.
    private(set) var refusal: (reason: String, size: Int, again: Instant)?
    /// The latest such reason, for people, and how much room was missing.
    private var lastRefusal: (reason: String, size: Int, time: Instant)?
    /// Size of each file in bytes, by serial.
    private var sizes: [UInt64: Int] = [:]
    /// How far files hold at least zeroes: there a sync costs a third less, because the file system
    /// has nothing to note.
    private var zeroed: [UInt64: Int] = [:]
    private static let zeroes = [UInt8](repeating: 0, count: 1 << 20)
    private var written: UInt64 = 0
    private var syncs: UInt64 = 0
    private var syncTime = Duration.zero
    /// How long a sync takes at present: the average, in which each one counts half as much as the
    /// one after it.
    private var usualSync = Duration.zero

    static let marks = "marks"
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

    /// Makes the file of a new segment, with all the room that it will ever need.
    func begin(_ serial: UInt64, _ segment: MemorySegment) -> Bool {
        let now = SystemClock.now().instant
        if let refusal, now < refusal.again, segment.capacity >= refusal.size { return false }
        let path = path(serial)
        let descriptor = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o644)
        guard descriptor >= 0 else { return refuse("create", path, segment.capacity, now) }
        let size = KeptFile.headSize + segment.footprint
        let code = posix_fallocate(descriptor, 0, off_t(size))
        // Some file systems cannot; then writing tells.
        guard
            code == 0
                || (code == EOPNOTSUPP || code == EINVAL)
                    && ftruncate(descriptor, off_t(size)) == 0,
            write(
                RecordFile.head(serial, owner, segment.capacity), to: descriptor, at: 0)
        else {
            if code != 0 { errno = code }
            let isRefused = refuse("make room for", path, segment.capacity, now)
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

    /// Writes what was appended. An error is final: what was to be answered must not be.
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

    /// Writes zeroes behind what is there, for many syncs to come.
    private func prepare(_ serial: UInt64, _ descriptor: Int32, after end: Int) -> Bool {
        guard end >= zeroed[serial] ?? 0, let size = sizes[serial] else { return true }
        let count = min(Self.zeroes.count, size - end)
        zeroed[serial] = end + count
        return Self.zeroes.withUnsafeBytes {
            write(UnsafeRawBufferPointer(rebasing: $0[..<count]), to: descriptor, at: end)
        }
    }

    var hasUnsynced: Bool { !unsynced.isEmpty }

    /// Files that are to be synced by whoever takes them.
    func takeUnsynced() -> [Int32] {
        defer {
            (unsynced, hasNewFiles) = ([], false)
            leaving += finished.compactMap { descriptors.removeValue(forKey: $0) }
            finished = []
        }
        return unsynced.sorted().compactMap { descriptors[$0] } + (hasNewFiles ? [place] : [])
    }

    /// Too many files wait to be closed.
    var hasManyFinished: Bool { finished.count > 64 }

    /// What was taken is on the disk.
    func closeFinished() {
        for descriptor in leaving { close(descriptor) }
        leaving = []
    }

    /// Waits for the disk.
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

    /// The disk is as fast as another thread would take over.
    var isQuick: Bool { usualSync < .microseconds(500) }

    var metrics: DiskMetrics {
        let free = freeBytes
        // Perhaps nobody has tried since.
        let refusal = lastRefusal.flatMap { refusal in
            let isRecent = SystemClock.now().instant < refusal.time + .seconds(10)
            return isRecent || free < refusal.size ? refusal.reason : nil
        }
        return DiskMetrics(
            files: sizes.count, bytes: sizes.values.reduce(0, +), free: free,
            largest: sizes.values.max() ?? 0, written: written,
            syncs: syncs, syncTime: syncTime, refusal: refusal)
    }

    /// That the file system has for processes such as this one.
    private var freeBytes: Int {
        var status = statvfs()
        guard statvfs(directory, &status) == 0 else { return 0 }
        return Int(clamping: UInt64(status.f_bavail) * UInt64(status.f_frsize))
    }

    static func sync(_ descriptor: Int32, in directory: String) throws(StateError) {
        while fdatasync(descriptor) != 0 {
            guard errno == EINTR else { throw StateError.system("sync a file of", directory) }
        }
    }

    func delete(_ serial: UInt64) {
        if let descriptor = release(serial) { close(descriptor) }
        unlink(path(serial))
    }

    /// The file takes no more records, and is to go. Nil when it is not open.
    func release(_ serial: UInt64) -> Int32? {
        unsynced.remove(serial)
        sizes[serial] = nil
        zeroed[serial] = nil
        return descriptors.removeValue(forKey: serial)
    }
}

/// What an earlier start left behind.
extension RecordFiles {
    /// - Parameters:
    ///   - memory: files with so many bytes, the latest ones, come into memory, and the others are
    ///     read as they are needed; nil for all.
    ///   - log: told how far it is when there is much to read.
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
                    // It was made, and nothing was written to it.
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
                                "the file was cut short; the other owners give back what was in it"),
                        ]))
            }
            let now = SystemClock.now().instant
            if now - said > .seconds(1) {
                said = now
                log(
                    LogEvent(
                        .info, "reading-records",
                        ["files": .count(segments.count), "of": .count(serials.count)]))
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
                        "hint": "the other owners give back what was in them",
                    ]))
        }
        let isWhole = marks?.isWhole(now: Self.start) ?? false
        return KeptRecords(
            segments: segments, marks: marks, isWhole: isWhole && missing.isEmpty && !isCut)
    }

    /// Without marks a node goes on with its records, and is filled by the others before it votes.
    private func readMarks(_ log: (LogEvent) -> Void) throws(StateError) -> KeptMarks? {
        let path = "\(directory)/\(Self.marks)"
        guard let bytes = try DurableFile.read(path, atMost: Self.longestMarks),
            let marks = KeptMarks(decoding: bytes, checksum: Self.checksum), marks.owner == owner
        else {
            log(
                LogEvent(
                    .error, "marks-damaged",
                    [
                        "file": .text(path),
                        "hint": "if no other owner is there, some deleted keys may be back",
                    ]))
            return nil
        }
        return marks
    }

    private static let readAtOnce = 16

    /// Reads files on all cores: checking their records takes longer than the disk.
    private static func read(
        _ files: [(path: String, isCold: Bool)]
    ) -> [Result<RecordFile?, StateError>] {
        let none = Result<RecordFile?, StateError>.success(nil)
        var results = Array(repeating: none, count: files.count)
        results.withUnsafeMutableBufferPointer {
            // Each file has its own place.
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
                description: "\(path) belongs to node \(file.owner), and this is \(owner); a data"
                    + " directory belongs to one node")
        }
        guard file.records.serial == serial else { throw RecordFile.damagedHead(path) }
        sizes[serial] = KeptFile.headSize + file.records.segment.footprint
    }

    private func size(_ serial: UInt64) -> Int {
        var status = stat()
        return stat(path(serial), &status) == 0 ? Int(status.st_size) : 0
    }

    /// Something that is another one after each start of the machine; empty when nobody tells.
    static let start: [UInt8] = {
        let text = try? DurableFile.read("/proc/sys/kernel/random/boot_id", atMost: 64)
        return (text ?? []).filter { $0 > 0x20 }
    }()
}
