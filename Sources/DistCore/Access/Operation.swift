/// What a command does with a key. It is empty for a command that reads only metadata, which
/// either right allows.
package struct KeyAccess: OptionSet, Hashable, Sendable {
    package let rawValue: UInt8

    package init(rawValue: UInt8) { self.rawValue = rawValue }

    package static let read = KeyAccess(rawValue: 1)
    package static let write = KeyAccess(rawValue: 2)
    package static let readWrite: KeyAccess = [.read, .write]
}

/// A command and everything that it touches, as the input of the authorisation check.
package struct Operation: Sendable {
    package var rule: CommandRule
    /// The database that the command selects, lists or counts; nil if it only names keys, or uses
    /// no database.
    package var database: Int?
    /// The keys as they are stored, with their database prefix.
    package var keys: [(key: [UInt8], access: KeyAccess)]
    /// The databases in which the command can reach any key, as FLUSHDB and SORT with a pattern do.
    package var wholeDatabases: [(databases: DatabaseSet, access: KeyAccess)] = []
    package var channels: [[UInt8]] = []
    /// The patterns of PSUBSCRIBE, each of which must equal the pattern of a rule.
    package var channelPatterns: [[UInt8]] = []

    package init(
        _ rule: CommandRule, database: Int? = nil, keys: [(key: [UInt8], access: KeyAccess)] = []
    ) {
        self.rule = rule
        self.database = database
        self.keys = keys
    }
}

/// The reason why an operation is refused.
package enum AccessDenial: Error, Hashable, Sendable {
    case unauthenticated
    case command(String)
    case database
    /// A stored key; `*` if the command needs all keys.
    case key([UInt8])
    case channel([UInt8])
    /// The user's limit in requests per second.
    case rateLimited(Int)

    /// Returns the error reply of Redis, which starts with its code.
    package func redisError(user: String) -> String {
        switch self {
        case .unauthenticated: "NOAUTH Authentication required."
        case .rateLimited: "ERR " + message(user: user)
        default: "NOPERM " + message(user: user)
        }
    }

    /// Returns the failure for the Swift client and for HTTP.
    package func failure(user: String) -> GrepvineError {
        switch self {
        case .unauthenticated: GrepvineError.notApplied(.unauthenticated, message(user: user))
        case .rateLimited: GrepvineError.notApplied(.rateLimited, message(user: user))
        case .key(let key):
            GrepvineError.notApplied(
                .permissionDenied,
                "User \(user) has no permissions to access the '\(GrepvineKey(key))' key"
            )
        default: GrepvineError.notApplied(.permissionDenied, message(user: user))
        }
    }

    package func message(user: String) -> String {
        switch self {
        case .unauthenticated:
            "authentication is required; present a token, a password or a client certificate"
        case .command(let name): "User \(user) has no permissions to run the '\(name)' command"
        case .database: "No permissions to access database"
        case .key: "No permissions to access a key"
        case .channel: "No permissions to access a channel"
        case .rateLimited(let limit):
            "user \(user) is limited to \(limit.counted("request")) per second;"
                + " nothing was executed"
        }
    }
}
