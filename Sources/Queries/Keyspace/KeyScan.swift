package import GrepvineDistCore

/// The arguments of KEYS, SCAN, RANDOMKEY or DBSIZE.
package struct KeyScan {
    package enum Kind: Equatable {
        case count, allKeys, randomKey
        /// About `limit` keys from the cursor on. Unless the filter has a scope, the page can contain
        /// keys that do not pass it, and the front end applies it.
        case page(cursor: UInt64, limit: Int)
    }

    let kind: Kind
    let filter: KeyFilter
    /// The client's read consistency; nil for the cluster's.
    let level: GrepvineConsistency?

    package init(_ kind: Kind, _ filter: KeyFilter, at level: GrepvineConsistency?) {
        self.kind = kind
        self.filter = filter
        self.level = level
    }
}
