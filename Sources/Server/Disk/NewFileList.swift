import Glibc
import GrepvineDistCore

/// The list of log files that are newer than the checkpoint, stored in `records/new-files`. The
/// checkpoint and this list together name every file that a restarting node must find
/// (docs/design/storage.md). Without a valid list, a node that did not shut down cleanly recovers
/// first.
final class NewFileList {
    static let fileName = "new-files"
    static let magic = Array("GRVNEWF1".utf8)
    private static let maxSize = 64 << 20

    private let directory: String
    private var serials: [UInt64] = []
    /// Descriptor of the list's file. Nil until `start`, because the startup checkpoint names all
    /// files that are created before it.
    private(set) var descriptor: Int32?
    private(set) var isValid = true

    init(directory: String) { self.directory = directory }

    deinit { if let descriptor { close(descriptor) } }

    private var path: String { "\(directory)/\(Self.fileName)" }

    /// Whether a checkpoint should shorten the list. Within one page, a write of the list is atomic
    /// and needs no new disk space.
    var isLong: Bool { serials.count > 256 }

    /// The magic bytes, a count, the serial numbers and a checksum.
    var encoded: [UInt8] {
        var bytes = ByteWriter(capacity: 16 + 8 * serials.count)
        bytes.write(raw: Self.magic)
        serials.write(to: &bytes)
        bytes.write(WriteAheadLog.checksum(bytes.bytes))
        return bytes.bytes
    }

    /// Reads the list of the previous boot. Returns nil if it is missing or corrupt.
    func read() throws(DataDirectoryError) -> [UInt64]? {
        guard let bytes = try DurableFile.read(path, atMost: Self.maxSize) else { return nil }
        var rest = bytes.span.bytes.extracting(droppingFirst: Self.magic.count)
        guard let serials = try? rest.read([UInt64].self) else { return nil }
        let checksum = WriteAheadLog.checksum(Array(bytes.dropLast(rest.byteCount)))
        guard (try? rest.read(UInt32.self)) == checksum else { return nil }
        guard bytes.starts(with: Self.magic) else { throw .otherFormat(path, bytes.prefix(8)) }
        return serials
    }

    /// Replaces the list of the previous boot, or an invalidated one, once a checkpoint is durable.
    func start(isSynced: Bool = true) throws(DataDirectoryError) {
        try DurableFile.replace(directory, Self.fileName, with: encoded, isSynced: isSynced)
        let file = open(path, O_WRONLY | O_CLOEXEC)
        // A list that `add` cannot extend must not stay.
        defer { if !isValid { unlink(path) } }
        guard file >= 0 else { throw DataDirectoryError.system("open", path) }
        if let descriptor {
            // The number must stay valid, because a disk thread may be about to sync it.
            defer { close(file) }
            guard dup2(file, descriptor) >= 0 else { throw DataDirectoryError.system("open", path) }
            _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC)
        }
        descriptor = descriptor ?? file
        isValid = true
    }

    /// Adds a file and overwrites the list in place, without syncing it. Returns false on failure.
    func add(_ serial: UInt64) -> Bool {
        guard let descriptor else { return true }
        serials.append(serial)
        let bytes = encoded
        if pwrite(descriptor, bytes, bytes.count, 0) == bytes.count { return true }
        serials.removeLast()
        return false
    }

    /// Forgets the files that a durable checkpoint covers.
    func removeFiles(before nextSerial: UInt64) { serials.removeAll { $0 < nextSerial } }

    /// Deletes the list, so that the next boot does not trust the log. Deleting needs no disk space
    /// and no sync, so it is the operation most likely to succeed on a failing disk.
    func invalidate() {
        unlink(path)
        isValid = false
    }
}
