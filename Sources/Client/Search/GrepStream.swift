public import GrepvineDistCore
import GrepvineTransport

/// An element of a `GrepStream`: a matching document, or the final summary.
@nonexhaustive public enum GrepEvent: Hashable, Sendable {
    /// A document that matches the query.
    case hit(GrepHit)
    /// The last element of the stream. It reports what was searched and whether the results are
    /// complete.
    case summary(GrepSummary)
}

extension GrepvineClient {
    /// Searches the cluster with a query that has its complete key prefix and its level.
    package func grep(_ query: GrepQuery, timeout: Duration? = nil) -> GrepStream {
        var query = query
        query.renewsTimeout = timeout == nil
        return GrepStream(client: self, query: query, timeout: timeout ?? configuration.grepTimeout)
    }
}

/// An asynchronous sequence of grep hits, followed by one summary.
///
/// The stream prefetches one batch, so a slow consumer slows the search down and memory use stays
/// bounded.
public struct GrepStream: AsyncSequence, Sendable {
    let client: GrepvineClient
    var query: GrepQuery
    let timeout: Duration
    /// The session that supplies minimum versions for the query and records the hits, if any.
    var session: GrepvineSession?
    /// Nil for a search of the stored bytes, to which tags mean nothing.
    var keyspace: Keyspace?

    /// What the search of a keyspace needs to leave out invalidated values.
    struct Keyspace {
        let operations: KeyOperations
        /// Whether the keyspace's policy has tags.
        let hasTags: Bool
    }

    /// Creates an iterator. Each one runs the query again, and discarding it stops the search.
    public func makeAsyncIterator() -> some AsyncIteratorProtocol<GrepEvent, any Error> {
        GrepIterator(self)
    }

    func execution() -> GrepExecution {
        GrepExecution(
            client: client, query: session?.addingVersions(query) ?? query, timeout: timeout,
            session: session)
    }

    /// The hits without the summary. If the results are incomplete, iteration throws `unavailable`,
    /// `timedOut`, `overloaded`, `stale` or `tooLarge` after the last hit, or `badValue` if the
    /// only reason is an unreadable value. Reaching the query's `limit` is not an error.
    public var hits: some AsyncSequence<GrepHit, any Error> & Sendable {
        compactMap { event throws -> GrepHit? in
            switch event {
            case .hit(let hit): return hit
            case .summary(let summary):
                try summary.throwIfIncomplete()
                return nil
            }
        }
    }

    /// Counts the hits, at their owners unless the keyspace has tagged values. The query's `limit`
    /// applies to the groups. An incomplete count throws as `hits` does, with `tooLarge` for too
    /// many groups.
    public func counts(by grouping: GrepGrouping) async throws -> [GrepCount] {
        defer { keepCallerIsolation() }
        var stream = self
        stream.query.grouping = grouping
        var events = stream.makeAsyncIterator()
        guard case .summary(let summary)? = try await events.next(isolation: #isolation) else {
            throw GrepvineError.unexpectedResponse
        }
        try summary.throwIfIncomplete()
        return summary.counts
    }
}
