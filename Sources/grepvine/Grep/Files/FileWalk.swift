import Glibc
import GrepvineSearch

/// A depth-first iterator over the regular files under a set of paths, with each directory sorted
/// bytewise by name. Symbolic links and pipes are read only if given explicitly, and `-` means
/// standard input.
struct FileWalk {
    /// A file to search, and whether it was given explicitly or found in a directory.
    struct Entry {
        var path: [UInt8]
        var isNamed: Bool
        var facts: stat
    }

    /// A path that has been discovered but not yet visited.
    private struct Waiting {
        var path: [UInt8]
        var depth: Int
        /// The name that `--glob` patterns are matched against.
        var key: [UInt8]
    }

    private let selection: FileSelection
    private let globs: KeyGlobs
    private var waiting: [Waiting] = []
    /// The paths that could not be read, each with the reason.
    private(set) var failures: [(path: [UInt8], reason: String)] = []

    init(_ selection: FileSelection, globs: KeyGlobs) {
        self.selection = selection
        self.globs = globs
        let paths = selection.paths.isEmpty ? [[]] : selection.paths
        waiting = paths.reversed().map { path in
            Waiting(path: path == [45] ? Array("/dev/stdin".utf8) : path, depth: 0, key: path)
        }
    }

    mutating func next() -> Entry? {
        while let entry = waiting.popLast() {
            var facts = stat()
            let name = entry.path.isEmpty ? [46] : entry.path
            let code = name.withPath {
                entry.depth == 0 ? stat($0, &facts) : lstat($0, &facts)
            }
            if code != 0 {
                failures.append((entry.path, systemError))
            } else if facts.st_mode & S_IFMT == S_IFDIR {
                if entry.depth == 0 || !globs.excludes(folder: entry.key) { open(entry) }
            } else if entry.depth == 0 || facts.st_mode & S_IFMT == S_IFREG,
                isWanted(entry, Int(facts.st_size))
            {
                return Entry(path: entry.path, isNamed: entry.depth == 0, facts: facts)
            }
        }
        return nil
    }

    private func isWanted(_ entry: Waiting, _ size: Int) -> Bool {
        if let largest = selection.largest, size > largest { return false }
        return entry.depth == 0 || globs.admits(entry.key)
    }

    private mutating func open(_ folder: Waiting) {
        if let most = selection.mostDepth, folder.depth >= most { return }
        let name = folder.path.isEmpty ? [46] : folder.path
        guard let directory = name.withPath({ opendir($0) }) else {
            failures.append((folder.path, systemError))
            return
        }
        defer { closedir(directory) }
        var names: [[UInt8]] = []
        while let entry = readdir(directory) {
            let name = withUnsafeBytes(of: &entry.pointee.d_name) { Array($0.prefix { $0 != 0 }) }
            if name != [46], name != [46, 46] { names.append(name) }
        }
        names.sort { $1.lexicographicallyPrecedes($0) }
        waiting += names.map { name in
            Waiting(
                path: Self.join(folder.path, name), depth: folder.depth + 1,
                key: Self.join(folder.key, name))
        }
    }

    private static func join(_ folder: [UInt8], _ name: [UInt8]) -> [UInt8] {
        folder.isEmpty || folder.last == 47 ? folder + name : folder + [47] + name
    }
}
