import Glibc
import GrepvineDistCore

/// Reads entire files into memory, up to a size limit.
enum FileReader {
    /// The default size limit, 512 MiB: larger than any configuration file or value.
    static let maxFileSize = 512 << 20

    static func read(_ path: RawArgument) throws(CommandError) -> [UInt8] {
        do { return try read(path.bytes, limit: maxFileSize) } catch {
            throw CommandError("\(path): \(error.message)")
        }
    }

    /// Reads until end of file rather than trusting the reported size, because the file may be
    /// growing. The errors of this function and of `names` do not name the path.
    static func read(_ path: [UInt8], limit: Int) throws(CommandError) -> [UInt8] {
        let file = path.withPath { open($0, O_RDONLY | O_CLOEXEC) }
        guard file >= 0 else { throw CommandError(systemError) }
        defer { close(file) }
        var fileInfo = stat()
        fstat(file, &fileInfo)
        var bytes: [UInt8] = []
        bytes.reserveCapacity(min(max(0, Int(fileInfo.st_size)), limit) + 1)
        var chunk = [UInt8](repeating: 0, count: 64 << 10)
        while true {
            let count = Glibc.read(file, &chunk, chunk.count)
            if count < 0, errno == EINTR { continue }
            guard count >= 0 else { throw CommandError(systemError) }
            if count == 0 { return bytes }
            bytes += chunk[..<count]
            try require(
                bytes.count <= limit, "file size exceeds the limit of \(ByteSizeFormat.text(limit))"
            )
        }
    }

    /// Returns the names in a directory in bytewise order, without `.` and `..`.
    static func names(in path: [UInt8]) throws(CommandError) -> [[UInt8]] {
        guard let directory = path.withPath({ opendir($0) }) else {
            throw CommandError(systemError)
        }
        defer { closedir(directory) }
        var names: [[UInt8]] = []
        // Only `errno` distinguishes a failure from the end of the directory.
        errno = 0
        while let entry = readdir(directory) {
            let name = withUnsafeBytes(of: &entry.pointee.d_name) { Array($0.prefix { $0 != 0 }) }
            if name != [46], name != [46, 46] { names.append(name) }
            errno = 0
        }
        guard errno == 0 else { throw CommandError(systemError) }
        return names.sorted { $0.lexicographicallyPrecedes($1) }
    }
}

extension [UInt8] {
    /// Calls `body` with these bytes as a NUL-terminated C path. File names need not be UTF-8.
    func withPath<Value>(_ body: (UnsafePointer<CChar>) -> Value) -> Value {
        (self + [0]).withUnsafeBytes { body($0.assumingMemoryBound(to: CChar.self).baseAddress!) }
    }
}
