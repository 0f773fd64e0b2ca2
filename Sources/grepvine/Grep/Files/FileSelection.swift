import Glibc

/// The files that `grep --files` searches: the given paths and, recursively, the contents of
/// directories. Hidden and ignored files are included, as with `rg -uu`.
struct FileSelection: Hashable, Sendable {
    /// The paths as raw bytes, since file names need not be UTF-8.
    let paths: [[UInt8]]
    let mostDepth: Int?
    let largest: Int?

    init(_ values: Values, paths: [[UInt8]]) {
        self.paths = paths
        mostDepth = values.optionalInteger("max-depth")
        largest = values.optionalByteCount("max-filesize")
    }

    /// Whether exactly one file is searched, in which case the output omits its name by default.
    var isOneFile: Bool {
        guard paths.count == 1 else { return false }
        var facts = stat()
        return paths[0].withPath({ stat($0, &facts) }) != 0 || facts.st_mode & S_IFMT != S_IFDIR
    }
}
