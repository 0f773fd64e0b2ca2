package import GrepvineDistCore
import GrepvineStorage

/// Selects the keys that SCAN and KEYS return, by Redis glob pattern (`*`, `?`, `[…]`, `\`), type
/// and database.
package struct KeyFilter {
    package var pattern: [UInt8]? { didSet { pattern = pattern.map(RedisGlob.simplified) } }
    /// The required `GrepvineContentType.kind`; nil for any type.
    package var kind: UInt8?
    /// The database to list. Nil selects all databases and keeps the database prefix in key names.
    package let database: Int?
    /// If true, matching keys keep their database prefix, as transactions need.
    private var keepsPrefix = false
    /// The keys that the client may see; nil for all keys.
    package var scope: KeyScope?

    package init(pattern: [UInt8]? = nil, database: Int? = nil, scope: KeyScope? = nil) {
        self.pattern = pattern.map(RedisGlob.simplified)
        self.database = database
        self.scope = scope
    }

    init(_ selection: KeySelection) {
        self.init(pattern: selection.pattern, database: selection.database)
        keepsPrefix = true
    }

    /// The prefixes of all stored keys that can pass the filter; nil if no prefix restricts them.
    var prefixes: KeyPrefixes? {
        let start = DatabaseKeyPrefix.prefix(database ?? 0)
        let literal = RedisGlob.literalPrefix(of: pattern ?? [])
        guard let scope, let database else { return KeyPrefixes([start + literal]) }
        let permitted = scope.entries.filter { $0.databases.contains(database: database) }
            .map { RedisGlob.literalPrefix(of: $0.pattern.glob) }
            .filter { $0.starts(with: literal) || literal.starts(with: $0) }
            .map { start + ($0.count > literal.count ? $0 : literal) }
        return KeyPrefixes(permitted) ?? KeyPrefixes([start + literal])
    }

    /// Returns the name to report for a stored key, or nil if the key is out of scope, is in
    /// another database or does not match the pattern.
    package func name(of key: [UInt8]) -> [UInt8]? {
        let unprefixed = database.map { DatabaseKeyPrefix.name(of: key, in: $0) } ?? key
        guard let unprefixed, scope?.contains(key) ?? true else { return nil }
        if let pattern, !RedisGlob.matches(pattern[...], unprefixed[...]) { return nil }
        return keepsPrefix ? key : unprefixed
    }
}
