import Glibc
import GrepvineSearch

/// A depth-first iterator over the regular files under a set of paths, with each directory sorted
/// bytewise by name. Symbolic links and pipes are read only if given explicitly, and `-` means
/// standard input.
struct FileWalk {
    /// A file to search, and whether it was given explicitly or found in a directory.
    struct Entry {
        var path: [UInt8]
        var isExplicit: Bool
        var fileInfo: stat
    }

    /// A path that has been discovered but not yet visited.
    private struct PendingPath {
        var path: [UInt8]
        var depth: Int
        /// The file's path in the form that `--glob` patterns are matched against.
        var key: [UInt8]
    }

    private let selection: FileSelection
    private let globs: PathGlobs
    private var pending: [PendingPath] = []
    /// The paths that could not be read, each with the reason.
    private(set) var failures: [(path: [UInt8], reason: String)] = []

    init(_ selection: FileSelection, globs: PathGlobs) {
        self.selection = selection
        self.globs = globs
        let paths = selection.paths.isEmpty ? [[]] : selection.paths
        pending = paths.reversed().map { path in
            PendingPath(path: path == [45] ? Array("/dev/stdin".utf8) : path, depth: 0, key: path)
        }
    }

    mutating func next() -> Entry? {
        while let entry = pending.popLast() {
            var fileInfo = stat()
            let name = entry.path.isEmpty ? [46] : entry.path
            let code = name.withPath {
                entry.depth == 0 ? stat($0, &fileInfo) : lstat($0, &fileInfo)
            }
            if code != 0 {
                failures.append((entry.path, systemError))
            } else if fileInfo.st_mode & S_IFMT == S_IFDIR {
                if entry.depth == 0 || !globs.excludes(directory: entry.key) { pushChildren(entry) }
            } else if entry.depth == 0 || fileInfo.st_mode & S_IFMT == S_IFREG,
                passesFilters(entry, Int(fileInfo.st_size))
            {
                return Entry(path: entry.path, isExplicit: entry.depth == 0, fileInfo: fileInfo)
            }
        }
        return nil
    }

    private func passesFilters(_ entry: PendingPath, _ size: Int) -> Bool {
        if let maxFileSize = selection.maxFileSize, size > maxFileSize { return false }
        return entry.depth == 0 || globs.admits(entry.key)
    }

    private mutating func pushChildren(_ parent: PendingPath) {
        if let maxDepth = selection.maxDepth, parent.depth >= maxDepth { return }
        var names: [[UInt8]] = []
        do {
            names = try FileReader.names(in: parent.path.isEmpty ? [46] : parent.path)
        } catch {
            failures.append((parent.path, error.reason))
        }
        names.reverse()
        pending += names.map { name in
            PendingPath(
                path: Self.join(parent.path, name), depth: parent.depth + 1,
                key: Self.join(parent.key, name))
        }
    }

    private static func join(_ parent: [UInt8], _ name: [UInt8]) -> [UInt8] {
        parent.isEmpty || parent.last == 47 ? parent + name : parent + [47] + name
    }
}
