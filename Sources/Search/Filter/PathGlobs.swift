/// A list of globs that filters local files, as ripgrep's `-g` does. The last matching glob
/// decides. If any glob is not negated, a path that matches no glob is excluded. Excluding a
/// directory excludes everything below it.
package struct PathGlobs: Sendable {
    private let globs: [GlobPattern]
    private let needsMatch: Bool

    package init(_ texts: [String]) throws(PatternError) {
        var globs: [GlobPattern] = []
        // An empty glob excludes nothing, as in ripgrep.
        for text in texts where !text.isEmpty { globs.append(try GlobPattern(text)) }
        self.globs = globs
        needsMatch = globs.contains { !$0.isNegated }
    }

    package func admits(_ key: some Sequence<UInt8>) -> Bool {
        guard !globs.isEmpty else { return true }
        var path = Self.scalars(of: key)[...]
        // Strip a leading `/` or `./` from the key, because anchored globs match from just after
        // it.
        while path.starts(with: [46, 47]) { path = path.dropFirst(2) }
        if path.first == 47 { path = path.dropFirst() }
        for end in path.indices where path[end] == 47 {
            if excludesDirectory(path[path.startIndex..<end]) { return false }
        }
        guard let decisive = globs.last(where: { $0.matches(path, isDirectory: false) }) else {
            return !needsMatch
        }
        return !decisive.isNegated
    }

    /// Returns whether the globs exclude everything below a directory, so that the caller can skip
    /// it.
    package func excludes(directory: some Sequence<UInt8>) -> Bool {
        var path = Self.scalars(of: directory)[...]
        while path.starts(with: [46, 47]) { path = path.dropFirst(2) }
        if path.first == 47 { path = path.dropFirst() }
        return excludesDirectory(path)
    }

    private func excludesDirectory(_ path: ArraySlice<UInt32>) -> Bool {
        globs.last { $0.matches(path, isDirectory: true) }?.isNegated ?? false
    }

    private static func scalars(of key: some Sequence<UInt8>) -> [UInt32] {
        var decoder = UTF8()
        var bytes = key.makeIterator()
        var scalars: [UInt32] = []
        while true {
            switch decoder.decode(&bytes) {
            case .scalarValue(let scalar): scalars.append(scalar.value)
            case .error: scalars.append(0xfffd)
            case .emptyInput: return scalars
            }
        }
    }
}
