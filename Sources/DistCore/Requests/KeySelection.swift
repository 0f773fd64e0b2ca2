/// The keys that a transaction or FLUSHDB has to list before it can access them.
package enum KeySelection: Hashable, Sendable {
    /// The keys of a database that match a Redis glob pattern. In cluster mode they are limited to
    /// the slots of the client's node, like the reply to KEYS.
    case matching([UInt8], database: Int, Window? = nil)
    /// The keys of a database, or of all databases if it is nil, in all slots.
    case all(database: Int?)

    /// The consecutive partitions from which SCAN takes its pages.
    package struct Window: Hashable, Sendable {
        package let first: Partition
        /// The window ends with a partition at which it has more keys than this that the caller may
        /// see. Those of `first` do not count, because the cursor may have passed them.
        package let minKeys: Int

        package init(from first: Partition, minKeys: Int) {
            self.first = first
            self.minKeys = minKeys
        }
    }

    package var database: Int? {
        switch self {
        case .matching(_, let database, _): database
        case .all(let database): database
        }
    }

    package var pattern: [UInt8]? {
        if case .matching(let pattern, _, _) = self { pattern } else { nil }
    }

    /// The part of the keyspace to list; nil for all of it.
    package var window: Window? {
        if case .matching(_, _, let window) = self { window } else { nil }
    }
}

/// The keys that were found for a `KeySelection`.
package struct KeyListing: Hashable, Sendable {
    package let keys: [GrepvineKey]
    /// The first partition after a window; nil if the listing has reached the end of the keyspace.
    package let end: Partition?

    package init(_ keys: [GrepvineKey], before end: Partition? = nil) {
        self.keys = keys
        self.end = end
    }
}
