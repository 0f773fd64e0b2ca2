import Glibc
import GrepvineDistCore
import Synchronization

/// An open file, pipe or standard input. Commands read every file that a user names through it.
final class InputFile {
    /// The name of the input in messages.
    let name: String
    /// The number of bytes that `readAvailable` has returned.
    private(set) var bytesRead = 0
    private let descriptor: Int32
    private let isStandardInput: Bool
    private var hasBegun = false

    /// A second reader of standard input would take its end for an empty file.
    private static let isStandardInputTaken = Atomic(false)

    /// Opens a file, or takes descriptor 0 from its current position if `path` is `-`.
    init(_ path: RawArgument) throws(CommandError) {
        isStandardInput = path.isStandardInput
        name = path.inputName
        descriptor =
            isStandardInput ? STDIN_FILENO : path.bytes.withPath { open($0, O_RDONLY | O_CLOEXEC) }
        guard descriptor >= 0 else { throw CommandError("\(path): \(systemError)") }
    }

    deinit { if !isStandardInput, descriptor >= 0 { close(descriptor) } }

    /// Throws if a file is missing, unreadable or a directory. It opens nothing, because opening a
    /// pipe waits for a writer.
    static func checkReadable(_ path: RawArgument) throws(CommandError) {
        guard !path.isStandardInput else { return }
        var info = stat()
        guard path.bytes.withPath({ stat($0, &info) == 0 && access($0, R_OK) == 0 }) else {
            throw CommandError("\(path): \(systemError)")
        }
        try require(info.st_mode & S_IFMT != S_IFDIR, "\(path): is a directory")
    }

    /// The current size of a named regular file; nil for an input that can only be streamed.
    var regularFileSize: Int? { isStandardInput ? nil : size }

    /// The time of the last change, in milliseconds since the Unix epoch.
    var modificationTime: Int64 {
        var info = stat()
        fstat(descriptor, &info)
        return Int64(info.st_mtim.tv_sec) &* 1000 &+ Int64(info.st_mtim.tv_nsec / 1_000_000)
    }

    /// Returns a range of a regular file; nil if the file ends before the range does.
    func read(_ range: Range<Int>) throws(CommandError) -> [UInt8]? {
        var bytes = [UInt8](repeating: 0, count: range.count)
        var done = 0
        while done < range.count {
            let count = bytes.withUnsafeMutableBytes {
                pread(descriptor, $0.baseAddress! + done, $0.count - done, range.lowerBound + done)
            }
            if count < 0, errno == EINTR { continue }
            guard count >= 0 else { throw CommandError("\(name): \(systemError)") }
            guard count > 0 else { return nil }
            done += count
        }
        return bytes
    }

    /// Reads the next bytes of a stream. They are empty if none arrive within 50 milliseconds, and
    /// nil at the end.
    func readAvailable() throws(CommandError) -> [UInt8]? {
        if isStandardInput, !hasBegun {
            let isTaken = Self.isStandardInputTaken.exchange(true, ordering: .relaxed)
            try require(!isTaken, "\(name): only one argument can read it")
        }
        hasBegun = true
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

    /// Reads to the end. A regular file above `limit` is refused unread, and any other input, such
    /// as a pipe or a growing file, when it passes the limit.
    func readAll(limit: Int) throws(CommandError) -> [UInt8] {
        let expected = size.map { max(0, $0 - Int(lseek(descriptor, 0, SEEK_CUR))) } ?? 0
        var excess: String {
            "\(name): file size exceeds the limit of \(ByteSizeFormat.text(limit))"
        }
        try require(expected <= limit, excess)
        var bytes: [UInt8] = []
        bytes.reserveCapacity(expected)
        while let more = try readAvailable() {
            try require(bytes.count + more.count <= limit, excess)
            bytes += more
        }
        return bytes
    }

    private var size: Int? {
        var info = stat()
        guard fstat(descriptor, &info) == 0, info.st_mode & S_IFMT == S_IFREG else { return nil }
        return Int(info.st_size)
    }
}

extension RawArgument {
    /// Whether the path means descriptor 0. Opening `/dev/stdin` instead would fail for a socket,
    /// and would read a file again from its start.
    var isStandardInput: Bool { self == "-" || descriptor == STDIN_FILENO }

    /// The descriptor that a path such as `/dev/stdout` or `/dev/fd/3` names.
    var descriptor: Int32? {
        let streams: [RawArgument] = ["/dev/stdin", "/dev/stdout", "/dev/stderr"]
        if let number = streams.firstIndex(of: self) { return Int32(number) }
        guard let folder = ["/dev/fd/", "/proc/self/fd/"].first(where: hasPrefix) else {
            return nil
        }
        return Int32(dropFirst(folder.utf8.count).description)
    }

    /// The name of the input at this path in messages.
    package var inputName: String { isStandardInput ? "standard input" : description }
}

extension CommandError {
    /// The message of an error of the input at `path`, without the name of the input.
    func reason(about path: RawArgument) -> String {
        String(decoding: message.utf8.dropFirst("\(path.inputName): ".utf8.count), as: UTF8.self)
    }
}

extension [UInt8] {
    /// Calls `body` with these bytes as a NUL-terminated C path. File names need not be UTF-8.
    func withPath<Value>(_ body: (UnsafePointer<CChar>) -> Value) -> Value {
        (self + [0]).withUnsafeBytes { body($0.assumingMemoryBound(to: CChar.self).baseAddress!) }
    }
}
