/// The point at which a change feed or a followed grep begins.
@nonexhaustive public enum GrepvineFeedStart: Hashable, Sendable {
    /// Delivers the changes that are made from now on.
    case now
    /// Delivers the existing keys or matches, read at QUORUM, and then the later changes.
    case existing
    /// Resumes after a cursor, which any node of the same cluster may have issued.
    case cursor(String)
}

/// The selection of changes that a stream delivers.
package struct ChangeQuery: Hashable, Sendable {
    package var start = GrepvineFeedStart.now
    /// Selects the keys that begin with these bytes. A followed grep uses its own prefix instead.
    package var prefix: [UInt8] = []
    package var includesValues = false
    package var includesExpiries = false
    /// Whether the stream has the moves to the selected keys instead of their changes.
    package var selectsMoves = false
    /// Whether the write of a value with the stamp of an earlier client is delivered as a delete.
    package var hidesStampedValues: Bool = false
    /// The query of a followed grep, whose stream has hits instead of changes.
    package var grep: GrepQuery?
    /// The maximum number of changes or hits in a batch.
    package var maxBatchEvents = 1000
    /// The size of keys, values and lines at which a batch ends. A batch can exceed it by one
    /// event.
    package var maxBatchBytes = 1 << 20
    /// The limits of the user who sent the query; nil if there are none.
    package var restriction: GrepRestriction?

    package init() {}
}

/// One element of a stream of changes.
package enum ChangeEvent: Hashable, Sendable {
    case change(GrepvineChange)
    /// A version of a document that matches the followed grep.
    case hit(PackedHit)
    /// FLUSHALL removed every key whose version is at most this one.
    case flush(GrepvineVersion)
    /// A move, once from each journal that has it.
    case move(KeyMove)
    case gap(FeedGap)
    /// The end of the existing keys or matches of a stream that began with them.
    case endOfExisting
}

/// One batch of a stream of changes.
package struct ChangeBatch: Hashable, Sendable {
    package var stream: UInt64
    package var events: [ChangeEvent]
    /// The cursor that resumes after this batch; nil until `ChangeEvent.endOfExisting`.
    package var cursor: String?
    /// Whether every reachable owner has been read to the end of its history, as of some moment
    /// after the stream was opened, and nothing that was read is left to deliver.
    package var isCaughtUp: Bool
    /// The number of partitions for which the node cannot read the history of a quorum of owners.
    /// Their changes are delayed.
    package var missingPartitions: Int

    package init(
        stream: UInt64, events: [ChangeEvent], cursor: String?, isCaughtUp: Bool,
        missingPartitions: Int
    ) {
        self.stream = stream
        self.events = events
        self.cursor = cursor
        self.isCaughtUp = isCaughtUp
        self.missingPartitions = missingPartitions
    }
}
