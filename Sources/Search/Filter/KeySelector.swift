package import GrepvineDistCore

/// Selects keys by a query's prefix, database and globs (docs/design/grep.md). A glob is a pattern
/// of KEYS for the name within a database or keyspace, and the last one that matches decides.
package struct KeySelector: Sendable {
    private let prefix: [UInt8]
    private let idOffset: Int
    /// The only database whose keys are selected; nil for all.
    private let database: Int?
    private let globs: [(pattern: ArraySlice<UInt8>, excludes: Bool)]
    /// Whether a key that matches no glob is left out.
    private let needsMatch: Bool

    package init(_ query: GrepQuery) {
        globs = query.filter.globs.map { text in
            let bytes = Array(text.utf8)
            let excludes = bytes.first == UInt8(ascii: "!")
            return (pattern: bytes[(excludes ? 1 : 0)...], excludes: excludes)
        }
        let needsMatch = globs.contains { !$0.excludes }
        // The prefixes `@` and `@d` are meant for names, although all other databases begin so.
        let isNamePrefix = query.keyPrefix == Array("@".utf8) || query.keyPrefix == Array("@d".utf8)
        let implied: Int? =
            needsMatch || isNamePrefix ? DatabaseKeyPrefix.number(of: query.keyPrefix) : nil
        prefix = query.keyPrefix
        idOffset = query.idOffset
        database = query.database ?? implied
        self.needsMatch = needsMatch
    }

    var admitsWholePrefix: Bool { database == nil && globs.isEmpty }

    /// Returns whether a stored key is selected. The key is copied only if that is necessary.
    func admits(inPlace key: UnsafeRawBufferPointer) -> Bool {
        guard unsafe key.hasPrefix(prefix) else { return false }
        guard globs.isEmpty else { return unsafe admits(Array(key)) }
        return unsafe database == nil || database == DatabaseKeyPrefix.split(key.bytes).database
    }

    /// Returns whether a stored key, which includes its database's prefix, is selected.
    package func admits(_ key: [UInt8]) -> Bool {
        let (number, nameStart) = key.withRawSpan { DatabaseKeyPrefix.split($0) }
        guard key.starts(with: prefix), database == nil || database == number else { return false }
        guard !globs.isEmpty else { return true }
        let name = key.dropFirst(max(nameStart, idOffset))
        for glob in globs.reversed() {
            if RedisGlob.matches(glob.pattern, name) { return !glob.excludes }
            // An exclusion may also name keys as listings print them, as `!@db1/*` does.
            if glob.excludes, idOffset == 0, glob.pattern.starts(with: "@db".utf8),
                RedisGlob.matches(glob.pattern, key[...])
            {
                return false
            }
        }
        return !needsMatch
    }
}
