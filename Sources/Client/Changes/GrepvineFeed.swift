public import GrepvineDistCore

/// An element of a `GrepvineFeed`.
public enum GrepvineFeedEvent<Update: Hashable & Sendable>: Hashable, Sendable {
    /// A new state of a key: a `GrepvineChange`, or the `GrepHit` of a followed grep.
    case update(Update)
    /// FLUSHALL removed every key whose version is at most this one. Keys with a higher version
    /// remain, even if they were delivered before this event.
    case flush(GrepvineVersion)
    /// Updates may have been left out. The feed continues after the gap.
    case gap(GrepvineGap)
    /// The end of the existing keys or matches, in a feed that began with them.
    case endOfExisting
    /// A position from which the feed can be resumed. One follows each batch of events, and an
    /// idle feed has one about every second. There is none before `endOfExisting`.
    case checkpoint(GrepvineCheckpoint)
}

/// A position in a feed, and the feed's state at that position.
public struct GrepvineCheckpoint: Hashable, Sendable {
    /// An opaque cursor that resumes after all earlier events, at any node of the cluster. Store it
    /// once those events have been processed.
    public var cursor: String
    /// Whether the feed had delivered every change that the reachable nodes had recorded.
    public var isCaughtUp: Bool
    /// The number of partitions, out of 1,024, whose updates are delayed because too few of their
    /// owners are reachable. It is 1,024 while no node serves the feed.
    public var missingPartitions: Int
}

/// An endless asynchronous sequence of changes, or of the hits of a followed grep.
///
/// The feed delivers the latest version of each changed key at least once, or else reports a gap.
/// It may skip intermediate versions. If its node fails, it continues at another one, and drops
/// versions that the iterator has recently delivered. It holds one batch and requests the next one
/// on demand; writers never wait for it.
public struct GrepvineFeed<Update: Hashable & Sendable>: AsyncSequence, Sendable {
    /// An update, a notice or a checkpoint.
    public typealias Element = GrepvineFeedEvent<Update>

    let client: GrepvineClient
    let query: ChangeQuery
    let retryFor: Duration
    /// Returns the update of a change or hit, or nil if the event is of the other kind.
    let update: @Sendable (ChangeEvent) -> Update?

    /// Creates an iterator. Each iterator reads the feed from its start.
    public func makeAsyncIterator() -> Iterator { Iterator(self) }

    /// An iterator over a feed. Discarding it closes the stream on the node.
    public struct Iterator: AsyncIteratorProtocol {
        private let update: @Sendable (ChangeEvent) -> Update?
        /// The source of batches; nil after an error.
        private var reader: FeedReader?
        private var pending: ArraySlice<Element> = []

        fileprivate init(_ feed: GrepvineFeed) {
            update = feed.update
            reader = FeedReader(feed.client, feed.query, retryFor: feed.retryFor)
        }

        /// Waits for the next event. Throws a `GrepvineFailure` or `CancellationError`, which ends
        /// the feed. Returns nil only after that.
        public mutating func next() async throws -> Element? { try await advance() }

        /// Waits for the next event, for a caller isolated to `actor`.
        public mutating func next(
            isolation actor: isolated (any Actor)?
        ) async throws -> Element? {
            try await advance()
        }

        private mutating func advance() async throws -> Element? {
            guard let reader else { return nil }
            do {
                while pending.isEmpty { pending = try elements(of: try await reader.next())[...] }
                try Task.checkCancellation()
                return pending.removeFirst()
            } catch {
                (self.reader, pending) = (nil, [])
                throw error
            }
        }

        private func elements(of batch: ChangeBatch) throws -> [Element] {
            var elements = try batch.events.map { event -> Element in
                switch event {
                case .flush(let version): return .flush(version)
                case .gap(let gap): return .gap(gap)
                case .endOfExisting: return .endOfExisting
                case .change, .hit:
                    guard let value = update(event) else {
                        throw GrepvineFailure.unexpectedResponse
                    }
                    return .update(value)
                }
            }
            if let cursor = batch.cursor {
                let checkpoint = GrepvineCheckpoint(
                    cursor: cursor, isCaughtUp: batch.isCaughtUp,
                    missingPartitions: batch.missingPartitions)
                elements.append(.checkpoint(checkpoint))
            }
            return elements
        }
    }
}
