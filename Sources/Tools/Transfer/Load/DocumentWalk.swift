import Glibc
import GrepvineDistCore

/// A regular file that `load` will store as a document.
struct DocumentFile: Hashable, Sendable {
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

    /// A path that has been discovered but not yet visited.
    private struct PendingPath {
        var path: [UInt8]
        var isExplicit: Bool
    }

    /// Walks `paths`. Files larger than `maxFileSize` bytes are recorded in `failed`.
    init(_ paths: [[UInt8]], maxFileSize: Int) {
        self.maxFileSize = maxFileSize
        for path in paths { visit(path) }
    }

    var totalBytes: Int { files.reduce(0) { $0 + $1.size } }

    private mutating func visit(_ start: [UInt8]) {
        var pending = [PendingPath(path: start, isExplicit: true)]
        while let next = pending.popLast() {
            var fileInfo = stat()
            let code = next.path.withPath {
                next.isExplicit ? stat($0, &fileInfo) : lstat($0, &fileInfo)
            }
            guard code == 0 else {
                let rejected = RejectedPath(path: next.path, reason: systemError)
                if next.isExplicit { missing.append(rejected) } else { failed.append(rejected) }
                continue
            }
            switch fileInfo.st_mode & S_IFMT {
            case S_IFDIR:
                // Pushed in reverse, so that the stack pops them in order.
                pending += names(in: next.path).reversed().map {
                    PendingPath(path: Self.join(next.path, $0), isExplicit: false)
                }
            case S_IFREG: addFile(next.path, size: Int(fileInfo.st_size))
            case S_IFLNK: skip(next, "a symbolic link")
            default: skip(next, "not a regular file")
            }
        }
    }

    private mutating func addFile(_ path: [UInt8], size: Int) {
        if size > maxFileSize {
            let reason =
                "file is \(size.grouped) bytes, the limit is"
                + " \(ByteSizeFormat.text(maxFileSize)) (max-value-size)"
            failed.append(RejectedPath(path: path, reason: reason))
        } else {
            files.append(DocumentFile(path: path, size: size))
        }
    }

    private mutating func skip(_ entry: PendingPath, _ reason: String) {
        let rejected = RejectedPath(path: entry.path, reason: reason)
        if entry.isExplicit { failed.append(rejected) } else { skipped.append(rejected) }
    }

    private mutating func names(in path: [UInt8]) -> [[UInt8]] {
        do {
            return try FileReader.names(in: path)
        } catch {
            failed.append(RejectedPath(path: path, reason: error.reason))
            return []
        }
    }

    private static func join(_ folder: [UInt8], _ name: [UInt8]) -> [UInt8] {
        folder.last == UInt8(ascii: "/") ? folder + name : folder + [UInt8(ascii: "/")] + name
    }
}
