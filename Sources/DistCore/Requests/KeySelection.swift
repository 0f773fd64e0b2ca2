/// The keys that a transaction or FLUSHDB has to list before it can access them.
package enum KeySelection: Hashable, Sendable {
    /// The keys of a database that match a Redis glob pattern. In cluster mode they are limited to
    /// the slots of the client's node, like the reply to KEYS.
    case matching([UInt8], database: Int)
    /// The keys of a database, or of all databases if it is nil, in all slots.
    case all(database: Int?)

    package var database: Int? {
        switch self {
        case .matching(_, let database): database
        case .all(let database): database
        }
    }

    package var pattern: [UInt8]? {
        if case .matching(let pattern, _) = self { pattern } else { nil }
    }
}
