import Glibc

/// A regular file that `load` will store as a document.
struct DocumentFile: Hashable, Sendable {
    /// The path as given, joined with any subdirectories. It is raw bytes, since file names need
    /// not be UTF-8.
    let path: [UInt8]
    let size: Int
}

/// A path that `load` skipped or failed to store, with the reason.
struct LeftPath: Hashable, Sendable {
    let path: [UInt8]
    let reason: String
}

/// Collects the regular files under a set of paths, with each directory sorted bytewise by name.
/// Symbolic links are followed only if given explicitly, which rules out cycles.
struct DocumentWalk: Sendable {
    private(set) var files: [DocumentFile] = []
    /// Explicitly given paths that do not exist or cannot be accessed.
    private(set) var missing: [LeftPath] = []
    /// Paths that should have been loaded but are unreadable, too large, or explicitly given
    /// special files.
    private(set) var failed: [LeftPath] = []
    /// Symbolic links and special files found in directories. Skipping them is not an error.
    private(set) var skipped: [LeftPath] = []
    private let largest: Int

    /// A path that has been discovered but not yet visited.
    private struct Waiting {
        var path: [UInt8]
        var isNamed: Bool
    }

    /// Walks `paths`. Files larger than `maxFileSize` bytes are recorded in `failed`.
    init(_ paths: [[UInt8]], largest: Int) {
        self.largest = largest
        for path in paths { visit(path) }
    }

    var totalBytes: Int { files.reduce(0) { $0 + $1.size } }

    private mutating func visit(_ start: [UInt8]) {
        var waiting = [Waiting(path: start, isNamed: true)]
        while let next = waiting.popLast() {
            switch Self.facts(of: next) {
            case .failure(let refusal):
                let left = LeftPath(path: next.path, reason: refusal.reason)
                if next.isNamed { missing.append(left) } else { failed.append(left) }
            case .success(let facts):
                switch facts.st_mode & S_IFMT {
                case S_IFDIR:
                    // Pushed in reverse, so that the stack pops them in order.
                    waiting += names(in: next.path).reversed().map {
                        Waiting(path: Self.join(next.path, $0), isNamed: false)
                    }
                case S_IFREG: take(next.path, size: Int(facts.st_size))
                case S_IFLNK: skip(next, "a symbolic link")
                default: skip(next, "not a regular file")
                }
            }
        }
    }

    private mutating func take(_ path: [UInt8], size: Int) {
        if size > largest {
            let reason =
                "file is \(ByteText.approximate(size)), the limit is"
                    + " \(ByteText.text(largest)) (max-value-size)"
            failed.append(LeftPath(path: path, reason: reason))
        } else {
            files.append(DocumentFile(path: path, size: size))
        }
    }

    private mutating func skip(_ entry: Waiting, _ reason: String) {
        let left = LeftPath(path: entry.path, reason: reason)
        if entry.isNamed { failed.append(left) } else { skipped.append(left) }
    }

    private mutating func names(in path: [UInt8]) -> [[UInt8]] {
        guard let directory = path.withPath({ opendir($0) }) else {
            failed.append(LeftPath(path: path, reason: systemError))
            return []
        }
        defer { closedir(directory) }
        var names: [[UInt8]] = []
        while let entry = readdir(directory) {
            let name = withUnsafeBytes(of: &entry.pointee.d_name) { Array($0.prefix { $0 != 0 }) }
            if name != Array(".".utf8), name != Array("..".utf8) { names.append(name) }
        }
        return names.sorted { $0.lexicographicallyPrecedes($1) }
    }

    private static func facts(of entry: Waiting) -> Result<stat, FileBytes.Refusal> {
        var facts = stat()
        let code = entry.path.withPath {
            entry.isNamed ? stat($0, &facts) : lstat($0, &facts)
        }
        return code == 0 ? .success(facts) : .failure(FileBytes.Refusal(reason: systemError))
    }

    private static func join(_ folder: [UInt8], _ name: [UInt8]) -> [UInt8] {
        folder.last == UInt8(ascii: "/") ? folder + name : folder + [UInt8(ascii: "/")] + name
    }
}
