import Glibc
import GrepvineDistCore

/// A regular file that `load` will store as a document.
struct DocumentFile: Sendable {
    /// The path as given, joined with any subdirectories. It is raw bytes, since file names need
    /// not be UTF-8.
    let path: [UInt8]
    let size: Int
}

/// A path that `load` skipped or failed to store, with the reason.
struct RejectedPath: Hashable, Sendable {
    let path: [UInt8]
    let reason: String
}

/// Collects the regular files under a set of paths, with each directory sorted bytewise by name.
/// Symbolic links are followed only if given explicitly, which rules out cycles.
struct DocumentWalk: Sendable {
    private(set) var files: [DocumentFile] = []
    /// Explicitly given paths that do not exist or cannot be accessed.
    private(set) var missing: [RejectedPath] = []
    /// Paths that should have been loaded but are unreadable, too large, or explicitly given
    /// special files.
    private(set) var failed: [RejectedPath] = []
    /// Symbolic links and special files found in directories. Skipping them is not an error.
    private(set) var skipped: [RejectedPath] = []
    private let maxFileSize: Int

    /// Walks `paths`. Files larger than `maxFileSize` bytes are recorded in `failed`.
    init(_ paths: [[UInt8]], maxFileSize: Int) {
        self.maxFileSize = maxFileSize
        for path in paths { visit(path, isExplicit: true) }
    }

    var totalBytes: Int { files.reduce(0) { $0 + $1.size } }

    private mutating func visit(_ path: [UInt8], isExplicit: Bool) {
        func rejection(_ reason: String) -> RejectedPath {
            RejectedPath(path: path, reason: reason)
        }
        var fileInfo = stat()
        guard path.withPath({ isExplicit ? stat($0, &fileInfo) : lstat($0, &fileInfo) }) == 0 else {
            let rejected = rejection(systemError)
            return isExplicit ? missing.append(rejected) : failed.append(rejected)
        }
        let size = Int(fileInfo.st_size)
        switch fileInfo.st_mode & S_IFMT {
        case S_IFDIR:
            do {
                for name in try Self.names(in: path) {
                    visit(Self.join(path, name), isExplicit: false)
                }
            } catch {
                failed.append(rejection(error.message))
            }
        case S_IFREG where size > maxFileSize:
            let limit = ByteSizeFormat.text(maxFileSize)
            failed.append(
                rejection("file is \(size.grouped) bytes, the limit is \(limit) (max-value-size)"))
        case S_IFREG: files.append(DocumentFile(path: path, size: size))
        case let kind:
            let rejected = rejection(kind == S_IFLNK ? "a symbolic link" : "not a regular file")
            if isExplicit { failed.append(rejected) } else { skipped.append(rejected) }
        }
    }

    /// Returns the names in a directory in bytewise order, without `.` and `..`.
    private static func names(in path: [UInt8]) throws(CommandError) -> [[UInt8]] {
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

    private static func join(_ folder: [UInt8], _ name: [UInt8]) -> [UInt8] {
        folder.last == UInt8(ascii: "/") ? folder + name : folder + [UInt8(ascii: "/")] + name
    }
}
