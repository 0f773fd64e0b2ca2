/// A new state of a key, as the change feed delivers it.
public struct GrepvineChange: Hashable, Sendable {
    /// The operation that produced the state.
    @nonexhaustive public enum Kind: Hashable, Sendable, CaseIterable, NumberedCase {
        /// The key was written, or its expiry time was changed.
        case set
        /// The key was deleted. A query without `includesExpiries` also gets this kind for a write
        /// that had expired before it was read from the feed.
        case delete
        /// The value expired. The version is that of the value.
        case expire

        /// The name of the case, without the cost of reflection.
        package var name: String {
            switch self {
            case .set: "set"
            case .delete: "delete"
            case .expire: "expire"
            }
        }
    }

    /// The key that changed.
    public var key: GrepvineKey
    /// The version of the write or the delete.
    public var version: GrepvineVersion
    /// The operation that produced the state.
    public var kind: Kind
    /// The content type of the new value; nil unless the kind is `set`.
    public var contentType: GrepvineContentType?
    /// The time at which the new value expires; nil if it does not.
    public var expiry: GrepvineTime?
    /// The new value, if the query has `includesValues`. It is nil for a Redis collection, and for
    /// a value that was evicted before it was read from the feed.
    public var value: [UInt8]?
    /// Whether the value is valid UTF-8, if the node has checked that once for all its readers.
    package var isText: Bool?
    /// Whether the reader has asked for no values. Only the Swift client sets it.
    package var omitsValue = false

    package init(
        key: GrepvineKey, version: GrepvineVersion, kind: Kind,
        contentType: GrepvineContentType? = nil, expiry: GrepvineTime? = nil, value: [UInt8]? = nil
    ) {
        self.key = key
        self.version = version
        self.kind = kind
        self.contentType = contentType
        self.expiry = expiry
        self.value = value
    }
}

/// A notice that changes may have been left out of a feed. The feed continues after it. A reader
/// that keeps a copy of the keys must discard the copy and start again from the existing keys.
package struct FeedGap: Hashable, Sendable {
    /// The cause of a gap.
    package enum Reason: String, Hashable, Sendable, CaseIterable {
        /// The owners discarded changes that the reader had not read yet, because it was too slow
        /// or stayed away for too long.
        case trimmed
        /// The owners lost their history, because they restarted or left the cluster.
        case lost
        /// The search of the existing keys was incomplete, or a document could not be searched
        /// or decoded.
        case unsearched
    }

    package var reason: Reason
    /// The number of partitions, out of 1,024, whose changes may be missing.
    package var partitions: Int

    package init(reason: Reason, partitions: Int) {
        self.reason = reason
        self.partitions = partitions
    }
}
