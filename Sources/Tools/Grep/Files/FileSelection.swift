import Glibc

/// The files that `grep --files` searches: the given paths and, recursively, the contents of
/// directories. Hidden and ignored files are included, as with `rg -uu`.
struct FileSelection: Hashable, Sendable {
    /// The paths as raw bytes, since file names need not be UTF-8.
    let paths: [[UInt8]]
    let maxDepth: Int?
    let maxFileSize: Int?

    init(_ values: ResolvedSettings, paths: [[UInt8]]) {
        self.paths = paths
        maxDepth = values.optionalInteger("max-depth")
        maxFileSize = values.optionalByteCount("max-filesize")
    }

    /// Whether exactly one file is searched, in which case the output omits its name by default.
    var isOneFile: Bool {
        guard paths.count == 1 else { return false }
        var fileInfo = stat()
        return paths[0].withPath({ stat($0, &fileInfo) }) != 0
            || fileInfo.st_mode & S_IFMT != S_IFDIR
    }
}
