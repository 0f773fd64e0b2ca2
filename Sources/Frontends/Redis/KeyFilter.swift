import GrepvineDataTypes
import GrepvineDistCore

/// Which keys a SCAN answers: Redis's glob of `*`, `?`, `[…]` and `\`, a type, and a database.
struct KeyFilter {
    var pattern: [UInt8]?
    /// What `ContentType.kind` says; nil for all.
    var kind: UInt8?
    /// Nil for all keys under the names that nodes know them by.
    var database: Int?
    /// Scripts are told these names as well.
    var isForScript = false

    /// The name that a client is told; nil for a key that is not wanted.
    func name(of key: [UInt8]) -> [UInt8]? {
        let known = database.map { Database.name(of: key, in: $0) } ?? key
        guard let known else { return nil }
        if let pattern, !RedisGlob.matches(pattern[...], known[...]) { return nil }
        return isForScript ? key : known
    }
}
