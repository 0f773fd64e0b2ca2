package import GrepvineDistCore

/// Selects the documents to search by their metadata: the user's scope, key prefix, key globs,
/// content type and write time.
package struct DocumentSelector: Sendable {
    private let keys: KeySelector
    private let scope: KeyScope?
    private let contentType: GrepvineContentType?
    private let notBefore: GrepvineTime?
    private let before: GrepvineTime?
    private let findsHiddenNames: Bool

    package init(_ query: GrepQuery) {
        keys = KeySelector(query)
        scope = query.scope
        findsHiddenNames = query.findsHiddenNames
        contentType = query.filter.contentType
        // The bounds of a time field can be tested only with the value.
        (notBefore, before) =
            query.timeField == nil ? (query.filter.notBefore, query.filter.before) : (nil, nil)
    }

    package var hasTimeBounds: Bool { notBefore != nil || before != nil }

    /// Whether a document with the query's prefix passes all filters.
    package var admitsWholePrefix: Bool {
        !hasTimeBounds && scope == nil && contentType == nil && keys.admitsWholePrefix
    }

    /// Returns whether any time from `oldest` to `newest` is within the query's bounds.
    @inline(__always)
    package func admitsTimes(from oldest: GrepvineTime, to newest: GrepvineTime) -> Bool {
        if let notBefore, newest < notBefore { return false }
        return before.map { oldest < $0 } ?? true
    }

    /// Returns whether a document passes all filters. The globs are the most expensive and are
    /// tested last.
    package func admits(
        key: UnsafeRawBufferPointer, contentType type: GrepvineContentType, written: GrepvineTime
    ) -> Bool {
        if type.isHidden, findsHiddenNames {
            guard admitsTimes(from: written, to: written) else { return false }
            if type == .tag { return unsafe admits(name: TagKey.authorizedName(of: key)) }
            // The name of a lease is in the value, and may be too short for a scope to judge.
            return unsafe type == .system && scope == nil && InternalKey.isLock(Array(key))
        }
        if type.isHidden {
            // `grepvine leases` asks for the type of system records, and gets only those of locks.
            guard contentType == .system, scope == nil, unsafe InternalKey.isLock(Array(key))
            else { return false }
        }
        if let contentType, contentType != type.unchunked {
            guard contentType == .anyCollection, type.isCollection else { return false }
        }
        guard admitsTimes(from: written, to: written) else { return false }
        return unsafe admits(name: key)
    }

    /// Returns whether a key or a `HiddenName` passes the scope, the prefix and the globs.
    @inline(__always)
    package func admits(name: UnsafeRawBufferPointer) -> Bool {
        if let scope, unsafe !scope.contains(name.bytes) { return false }
        return unsafe keys.admits(inPlace: name)
    }
}
