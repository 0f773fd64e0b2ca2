public import GrepvineDistCore
import GrepvineTransport

/// An element of a feed of changes, or of a followed grep.
@nonexhaustive public enum GrepvineFeedEvent<Update: Hashable & Sendable>: Hashable, Sendable {
    /// A new state of a key: a `GrepvineChange`, or the `GrepHit` of a followed grep.
    case update(Update)
    /// FLUSHALL removed every key whose version is at most this one. Keys with a higher version
    /// remain, even if they were delivered before this event.
    case flush(GrepvineVersion)
    /// Updates of this many partitions, out of 1,024, may have been left out. The feed continues, but
    /// a reader that keeps a copy of the keys must discard it and start again from the existing keys.
    /// The reason is `trimmed` if the reader was too slow, `lost` if owners lost their history, or
    /// `unsearched` if existing keys or a document could not be searched.
    case gap(partitions: Int, reason: String)
    /// The end of the existing keys or matches, in a feed that began with them.
    case endOfExisting
    /// A position from which the feed can be resumed. One follows each batch of events, and an
    /// idle feed has one about every second. There is none before `endOfExisting`.
    ///
    /// The opaque cursor resumes after all earlier events, at any node; store it once those have been
    /// processed. `isCaughtUp` says whether the feed had delivered every change that the reachable
    /// nodes had recorded. `missingPartitions` counts the partitions whose updates are delayed because
    /// too few of their owners are reachable, and is 1,024 while no node serves the feed.
    case checkpoint(cursor: String, isCaughtUp: Bool, missingPartitions: Int)
}

/// An endless asynchronous sequence of changes, or of the hits of a followed grep.
struct Feed<Update: Hashable & Sendable>: AsyncSequence, Sendable {
    typealias Element = GrepvineFeedEvent<Update>

    let client: GrepvineClient
    let query: ChangeQuery
    let retryFor: Duration
    /// Returns the update of a change or hit, or nil if the event is of the other kind.
    let update: @Sendable (ChangeEvent) -> Update?
    /// Returns the events of a batch as a keyspace sees them, after a check of their values' tags.
    var check: @Sendable ([ChangeEvent]) async throws -> [ChangeEvent] = { $0 }

    /// Creates an iterator. Each iterator reads the feed from its start.
    func makeAsyncIterator() -> Iterator {
        Iterator(feed: self, reader: FeedReader(client, query, retryFor: retryFor))
    }

    /// An iterator over a feed. Discarding it closes the stream on the node.
    struct Iterator: AsyncIteratorProtocol {
        let feed: Feed
        /// The source of batches; nil after an error.
        var reader: FeedReader?
        var pending: ArraySlice<Element> = []

        /// Waits for the next event. Returns nil only after an error, which ends the feed.
        mutating func next(isolation actor: isolated (any Actor)?) async throws -> Element? {
            guard let reader else { return nil }
            do {
                while pending.isEmpty {
                    let batch = try await reader.next()
                    pending = try elements(try await checked(batch.events), of: batch)[...]
                }
                try Task.checkCancellation()
                return pending.removeFirst()
            } catch {
                self.reader = nil
                pending = []
                throw error
            }
        }

        /// Checks events, and waits for the end of an outage as long as the reader would.
        private func checked(_ events: [ChangeEvent]) async throws -> [ChangeEvent] {
            let deadline = SystemClock.instant() + feed.retryFor.clamped
            while true {
                do {
                    return try await feed.check(events)
                } catch let failure as GrepvineError
                    where failure.isRetryable && SystemClock.instant() < deadline
                {
                    try await feed.client.backOff(8)
                }
            }
        }

        private func elements(_ events: [ChangeEvent], of batch: ChangeBatch) throws -> [Element] {
            var elements = try events.map { event -> Element in
                switch event {
                case .flush(let version): return .flush(version)
                case .gap(let gap):
                    return .gap(partitions: gap.partitions, reason: gap.reason.rawValue)
                case .endOfExisting: return .endOfExisting
                case .change, .hit, .move:
                    guard let value = feed.update(event) else {
                        throw GrepvineError.unexpectedResponse
                    }
                    return .update(value)
                }
            }
            if let cursor = batch.cursor {
                let checkpoint = Element.checkpoint(
                    cursor: cursor, isCaughtUp: batch.isCaughtUp,
                    missingPartitions: batch.missingPartitions)
                elements.append(checkpoint)
            }
            return elements
        }
    }
}
