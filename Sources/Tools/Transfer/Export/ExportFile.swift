import Glibc

/// The destination of an export or a cursor. A regular file is written as `FILE.partial` and
/// renamed when it is complete, so that `FILE` never holds a part of an export. A pipe, a device
/// or an open descriptor, such as `/dev/stdout`, is written in place.
final class ExportFile {
    let output: BufferedOutput
    /// The file that is being written; nil if the destination is written in place.
    let partialPath: RawArgument?
    private let path: RawArgument
    private let descriptor: Int32

    init(_ name: RawArgument) throws(CommandError) {
        var info = stat()
        let exists = name.bytes.withPath { stat($0, &info) } == 0
        // A symbolic link can lead to the file behind standard output, too.
        var standard = stat()
        let isStandardOutput =
            exists && fstat(STDOUT_FILENO, &standard) == 0 && standard.st_dev == info.st_dev
            && standard.st_ino == info.st_ino
        if let number = name.descriptor ?? (isStandardOutput ? STDOUT_FILENO : nil) {
            path = name
            partialPath = nil
            descriptor = fcntl(number, F_DUPFD_CLOEXEC, 0)
            guard descriptor >= 0 else { throw CommandError("\(name): \(systemError)") }
        } else if exists, info.st_mode & S_IFMT != S_IFREG {
            path = name
            partialPath = nil
            descriptor = name.bytes.withPath { open($0, O_WRONLY | O_CLOEXEC) }
            guard descriptor >= 0 else { throw CommandError("\(name): \(systemError)") }
        } else {
            // Renaming onto a symbolic link would replace the link instead of its target.
            let resolved = name.bytes.withPath { realpath($0, nil) }
            defer { free(resolved) }
            path = resolved.map { RawArgument(pointer: $0) } ?? name
            let partial = RawArgument(path.bytes + ".partial".utf8)
            partialPath = partial
            descriptor = try Self.create(partial, mode: exists ? info.st_mode & 0o777 : 0o600)
        }
        output = BufferedOutput(descriptor: descriptor)
    }

    deinit { close(descriptor) }

    /// Makes the file durable and gives it its final name. The output must have been flushed.
    func commit() throws(CommandError) {
        guard let partialPath else { return }
        guard fsync(descriptor) == 0,
            partialPath.bytes.withPath({ old in path.bytes.withPath { rename(old, $0) } }) == 0
        else { throw CommandError("\(path): \(systemError)") }
        let end = path.bytes.lastIndex(of: UInt8(ascii: "/")).map { $0 + 1 } ?? 0
        let parent = Array(path.bytes[..<end]) + ".".utf8
        let directory = parent.withPath { open($0, O_RDONLY | O_DIRECTORY | O_CLOEXEC) }
        // A directory that can be written but not read cannot be synced by itself.
        if directory < 0, errno == EACCES { return sync() }
        defer { close(directory) }
        guard directory >= 0, fsync(directory) == 0 else {
            throw CommandError("cannot sync the directory of \(path): \(systemError)")
        }
    }

    func discard() { _ = partialPath?.bytes.withPath { unlink($0) } }

    /// Creates and locks a file, replacing one that an earlier export has left.
    private static func create(_ path: RawArgument, mode: mode_t) throws(CommandError) -> Int32 {
        let old = path.bytes.withPath { open($0, O_RDONLY | O_NONBLOCK | O_CLOEXEC) }
        if old >= 0 {
            defer { close(old) }
            try require(
                flock(old, LOCK_EX | LOCK_NB) == 0, "\(path): another process is writing this file")
            _ = path.bytes.withPath { unlink($0) }
        }
        let file = path.bytes.withPath { open($0, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode) }
        guard file >= 0 else { throw CommandError("\(path): \(systemError)") }
        _ = flock(file, LOCK_EX | LOCK_NB)
        return file
    }
}
