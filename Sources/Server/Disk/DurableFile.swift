import Glibc
import GrepvineStorage
import GrepvineTransport

/// Reads and atomically replaces small files. A replacement writes a temporary file, renames it and
/// syncs the directory.
enum DurableFile {
    /// Reads an entire file. Returns nil if it does not exist, and throws if it exceeds `limit`
    /// bytes.
    static func read(_ path: String, atMost limit: Int) throws(DataDirectoryError) -> [UInt8]? {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else {
            if errno == ENOENT { return nil }
            throw DataDirectoryError.system("open", path)
        }
        defer { close(descriptor) }
        var bytes: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 65_536)
        while true {
            let count = Glibc.read(descriptor, &chunk, chunk.count)
            guard count >= 0 else { throw DataDirectoryError.system("read", path) }
            guard count > 0 else { return bytes }
            bytes += chunk[..<count]
            guard bytes.count <= limit else {
                throw DataDirectoryError(
                    description: "\(path) has more than the \(limit) bytes that this release reads,"
                        + " and was not changed; restore it, or use the release that wrote it")
            }
        }
    }

    /// Returns the bytes that follow `magic` and their own SHA-256; nil if the file is corrupt.
    static func verifiedBody(of bytes: [UInt8], magic: [UInt8]) -> [UInt8]? {
        let body = Array(bytes.dropFirst(magic.count + 32))
        return !body.isEmpty && bytes.starts(with: magic + SHA256.digest(of: body)) ? body : nil
    }

    /// Returns the error for an unreadable file with a SHA-256 that is valid, or with another number
    /// in its magic, since that format may have another checksum. Nil means that it is corrupt.
    static func otherFormat(of bytes: [UInt8], at path: String, known: [[UInt8]])
        -> DataDirectoryError?
    {
        let magic = Array(bytes.prefix(known[0].count))
        let hasOtherNumber =
            magic.dropLast() == known[0].dropLast() && !known.contains(magic)
            && "123456789".utf8.contains(magic.last ?? 0)
        guard hasOtherNumber || verifiedBody(of: bytes, magic: magic) != nil else { return nil }
        return .otherFormat(path, magic)
    }

    /// Reads at an offset until the buffer is full or the file ends, and returns the number of bytes.
    /// A single call of pread may return fewer.
    static func read(
        into buffer: UnsafeMutableRawBufferPointer, from descriptor: Int32, at offset: Int,
        _ path: String
    ) throws(DataDirectoryError) -> Int {
        var done = 0
        while done < buffer.count {
            let count = pread(
                descriptor, buffer.baseAddress! + done, buffer.count - done, off_t(offset + done))
            if count < 0, errno == EINTR { continue }
            guard count >= 0 else { throw DataDirectoryError.system("read", path) }
            guard count > 0 else { break }
            done += count
        }
        return done
    }

    /// Creates a directory that only its owner can use, unless it exists, and syncs its entry.
    static func createDirectory(_ path: String) throws(DataDirectoryError) {
        let isNew = mkdir(path, 0o700) == 0
        guard isNew || errno == EEXIST else { throw .system("create", path) }
        // Whoever created an existing directory may not have synced it. A parent that this process
        // cannot read or write may be on a file system that cannot sync.
        let parent = path + "/.."
        if access(parent, R_OK | W_OK) == 0 { try sync(parent) } else if isNew { Glibc.sync() }
    }

    /// Returns the names of a directory's entries, unsorted.
    static func names(in directory: String) throws(DataDirectoryError) -> [String] {
        guard let entries = opendir(directory) else { throw .system("open", directory) }
        defer { closedir(entries) }
        var names: [String] = []
        errno = 0
        while let entry = readdir(entries) {
            let name = withUnsafeBytes(of: entry.pointee.d_name) { bytes in
                String(decoding: bytes.prefix { $0 != 0 }, as: UTF8.self)
            }
            if name != ".", name != ".." { names.append(name) }
            errno = 0
        }
        guard errno == 0 else { throw DataDirectoryError.system("read", directory) }
        return names
    }

    /// Returns whether a directory exists. Throws unless this process can write to it, or could
    /// create it.
    static func checkDirectory(_ path: String) throws(DataDirectoryError) -> Bool {
        if access(path + "/.", R_OK | W_OK | X_OK) == 0 { return true }
        guard errno == ENOENT else { throw DataDirectoryError.system("write to", path) }
        var status = stat()
        guard lstat(path, &status) != 0 else {
            throw DataDirectoryError(description: "\(path) is a link to a missing directory")
        }
        let names = path.split(separator: "/").dropLast()
        let parent = (path.hasPrefix("/") ? "/" : "./") + names.joined(separator: "/")
        guard access(parent, W_OK | X_OK) == 0 else { throw .system("create", path) }
        return false
    }

    /// Throws if a file exists and this process cannot open it.
    static func checkAccess(_ path: String, isWritten: Bool) throws(DataDirectoryError) {
        guard access(path, isWritten ? R_OK | W_OK : R_OK) == 0 || errno == ENOENT else {
            throw DataDirectoryError.system("open", path)
        }
    }

    /// Like a synced `replace`, but also works on a full disk, with space that it borrows from the
    /// preallocated file `reserve`.
    static func replaceUsingReserve(
        _ directory: String, _ name: String, with bytes: [UInt8], mode: mode_t = 0o644,
        progress: () -> Void
    ) throws(DataDirectoryError) -> UInt64 {
        let reserve = DiskReserve(directory: directory, fileName: "reserve")
        defer { reserve.reclaim(upTo: 2 * (bytes.count + 64 << 10)) }
        // Another program may take what is released, so the first loan is as small as possible.
        var loans: [() -> Void] = [
            reserve.lendFile, { reserve.lend(bytes.count + DiskReserve.slack) },
        ]
        while true {
            do throws(DataDirectoryError) {
                return try replace(directory, name, with: bytes, mode: mode, progress: progress)
            } catch {
                guard error.isOutOfSpace, let lend = loans.popLast() else { throw error }
                lend()
            }
        }
    }

    /// Atomically replaces a file and returns the number of fsync calls made.
    ///
    /// - Parameter progress: Called between the steps that wait for the disk.
    @discardableResult
    static func replace(
        _ directory: String, _ name: String, with bytes: [UInt8], mode: mode_t = 0o644,
        isSynced: Bool = true, progress: () -> Void = {}
    ) throws(DataDirectoryError) -> UInt64 {
        let path = "\(directory)/\(name)"
        let temporary = path + ".tmp"
        // A temporary file left by an earlier attempt may have different permissions.
        unlink(temporary)
        let descriptor = open(temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode)
        guard descriptor >= 0 else { throw DataDirectoryError.system("create", temporary) }
        let isWritten = write(bytes, to: descriptor)
        if isWritten, isSynced { progress() }
        guard isWritten, !isSynced || fsync(descriptor) == 0 else {
            let error = DataDirectoryError.system(isWritten ? "sync" : "write", temporary)
            close(descriptor)
            unlink(temporary)
            throw error
        }
        close(descriptor)
        guard rename(temporary, path) == 0 else { throw .system("rename", temporary) }
        guard isSynced else { return 0 }
        progress()
        try sync(directory)
        progress()
        return 2
    }

    static func write(_ bytes: [UInt8], to descriptor: Int32) -> Bool {
        var written = 0
        while written < bytes.count {
            let count = bytes[written...].withUnsafeBytes {
                Glibc.write(descriptor, $0.baseAddress, $0.count)
            }
            guard count > 0 else { return false }
            written += count
        }
        return true
    }

    private static func sync(_ directory: String) throws(DataDirectoryError) {
        let descriptor = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard descriptor >= 0 else { throw DataDirectoryError.system("open", directory) }
        defer { close(descriptor) }
        guard fsync(descriptor) == 0 else {
            // Other entries may be lost too, so this error must not lead to a retry.
            var error = DataDirectoryError.system("sync", directory)
            error.shortage = nil
            throw error
        }
    }
}

extension DataDirectoryError {
    static func system(_ action: String, _ path: String) -> DataDirectoryError {
        let code = errno
        let shortage: Shortage? =
            switch code {
            case ENOSPC, EDQUOT: .diskSpace
            case EMFILE, ENFILE: .descriptors
            default: nil
            }
        return DataDirectoryError(
            description: "cannot \(action) \(path): \(String(cString: strerror(code)))",
            shortage: shortage)
    }

    static func outOfMappings(_ directory: String, limit: Int) -> DataDirectoryError {
        DataDirectoryError(
            description: "the files in \(directory) need more memory mappings than Linux allows"
                + " (\(limit)); raise vm.max_map_count",
            shortage: .mappings)
    }

    /// The error for a file that is intact, but that this release cannot decode. After a downgrade,
    /// the advice for a corrupt file would make an operator delete good data.
    static func otherFormat(_ path: String, _ magic: some Sequence<UInt8>) -> DataDirectoryError {
        let name = String(decoding: magic.filter { $0 >= 0x20 && $0 < 0x7f }, as: UTF8.self)
        return DataDirectoryError(
            description: "\(path) has the format \(name) of another release, and was not changed;"
                + " use that release or a later one, or run `grepvine backup create` with that"
                + " release and `grepvine restore` into a new cluster",
            isPermanent: true)
    }

    /// The error for corrupt or missing records that no other owner has.
    static func recordsLost(_ damage: String, in directory: String) -> DataDirectoryError {
        DataDirectoryError(
            description: "\(directory) is damaged, and no other replica has its records: \(damage);"
                + " restore the directory or a backup, or start once with --recover to accept the"
                + " loss, after which keys may be missing or have older values",
            isPermanent: true)
    }

    static func corrupt(_ path: String) -> DataDirectoryError {
        DataDirectoryError(
            description: "\(path) is corrupt; restore it, or remove the data directory to start as"
                + " a new node")
    }
}
