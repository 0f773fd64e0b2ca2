import Glibc

/// A sequence of bytes to import, read in blocks of bounded size.
protocol ImportSource {
    /// Returns the next bytes, which are empty if none are available yet, or nil at the end.
    mutating func read() throws(CommandError) -> ArraySlice<UInt8>?
}

/// The open file, pipe or standard input of an import.
final class ImportInput {
    let name: String
    /// The number of bytes that `readAvailable` has returned.
    private(set) var bytesRead = 0
    private let descriptor: Int32
    private let isStandardInput: Bool

    /// - Parameter path: The name of a file, or `-` for standard input.
    init(_ path: RawArgument) throws(CommandError) {
        isStandardInput = path == "-"
        name = isStandardInput ? "standard input" : "\(path)"
        descriptor =
            isStandardInput ? STDIN_FILENO : path.bytes.withPath { open($0, O_RDONLY | O_CLOEXEC) }
        guard descriptor >= 0 else { throw CommandError("\(path): \(systemError)") }
    }

    /// Throws if a file is missing, unreadable or a directory. It opens nothing, because opening a
    /// pipe waits for a writer.
    static func checkReadable(_ path: RawArgument) throws(CommandError) {
        guard path != "-" else { return }
        var info = stat()
        guard path.bytes.withPath({ stat($0, &info) == 0 && access($0, R_OK) == 0 }) else {
            throw CommandError("\(path): \(systemError)")
        }
        try require(info.st_mode & S_IFMT != S_IFDIR, "\(path): is a directory")
    }

    deinit { if !isStandardInput, descriptor >= 0 { close(descriptor) } }

    /// The current size of a named regular file; nil for an input that can only be streamed.
    var regularFileSize: Int? {
        var info = stat()
        guard !isStandardInput, fstat(descriptor, &info) == 0, info.st_mode & S_IFMT == S_IFREG
        else { return nil }
        return Int(info.st_size)
    }

    /// The time of the last change, in milliseconds since the Unix epoch.
    var modificationTime: Int64 {
        var info = stat()
        fstat(descriptor, &info)
        return Int64(info.st_mtim.tv_sec) &* 1000 &+ Int64(info.st_mtim.tv_nsec / 1_000_000)
    }

    var changedError: CommandError {
        CommandError("\(name) has changed during the import; another run imports it as a new file")
    }

    /// Throws if the first bytes of the content are those of an RDB file: nine bytes of name and
    /// version, and an opcode that cannot occur in UTF-8.
    func refuseRDB(head: ArraySlice<UInt8>) throws(CommandError) {
        let hasName = head.starts(with: "REDIS".utf8) || head.starts(with: "VALKEY".utf8)
        guard hasName, let opcode = head.dropFirst(9).first, opcode >= 0xf5 else { return }
        throw CommandError(
            "\(name) is an RDB file, which Grepvine cannot read; load it into Redis or Valkey with"
                + " `valkey-server --bind 127.0.0.1 --port 6390 --dir DIR --dbfilename FILE`,"
                + " and copy the keys with `grepvine import --from redis://127.0.0.1:6390`")
    }

    func read(_ range: Range<Int>) throws(CommandError) -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: range.count)
        var done = 0
        while done < range.count {
            let count = bytes.withUnsafeMutableBytes {
                pread(descriptor, $0.baseAddress! + done, $0.count - done, range.lowerBound + done)
            }
            if count < 0, errno == EINTR { continue }
            guard count >= 0 else { throw CommandError("\(name): \(systemError)") }
            guard count > 0 else { throw changedError }
            done += count
        }
        return bytes
    }

    /// Reads the next bytes of a stream. They are empty if none arrive within 50 milliseconds, and
    /// nil at the end.
    func readAvailable() throws(CommandError) -> [UInt8]? {
        var entry = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
        guard poll(&entry, 1, 50) > 0 else { return [] }
        var bytes = [UInt8](repeating: 0, count: 64 << 10)
        let count = Glibc.read(descriptor, &bytes, bytes.count)
        if count < 0, errno == EINTR || errno == EAGAIN { return [] }
        guard count >= 0 else { throw CommandError("\(name): \(systemError)") }
        bytes.removeLast(bytes.count - count)
        bytesRead += count
        return count == 0 ? nil : bytes
    }
}
