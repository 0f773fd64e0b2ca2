public import GrepvineDistCore

/// An element of a `GrepStream`: a matching document, or the final summary.
public enum GrepEvent: Hashable, Sendable {
    /// A document that matches the query.
    case hit(GrepHit)
    /// The last element of the stream. It reports what was searched and whether the results are
    /// complete.
    case summary(GrepSummary)
}

extension GrepvineClient {
    /// Searches the documents of the whole cluster and streams the hits in the query's order.
    ///
    /// Nothing is sent until iteration starts. Leaving the loop early stops the search on every
    /// node. Check the summary's `isComplete`: partitions and values that could not be searched are
    /// reported there.
    ///
    ///     for try await event in client.grep(GrepQuery("error|warning")) {
    ///         switch event {
    ///         case .hit(let document): print(document.key, document.matchingLines)
    ///         case .summary(let summary): print(summary.isComplete)
    ///         }
    ///     }
    ///
    /// - Parameters:
    ///   - query: The pattern and search options.
    ///   - cursor: The cursor from the summary of the previous page. The query must be the same
    ///     except for its limit.
    ///   - timeout: The time limit from the first batch to the last. With nil, the search goes on
    ///     while it makes progress; see the configuration's `grepTimeout`. The summary reports any
    ///     partitions that were not searched in time.
    /// - Returns: A stream of hits followed by one summary. Iterating it throws a
    ///   `GrepvineFailure`, such as `badPattern`, `badCursor`, `unreachable` or `disconnected`.
    public func grep(
        _ query: GrepQuery, after cursor: String? = nil, timeout: Duration? = nil
    ) -> GrepStream {
        var query = query
        query.cursor = cursor ?? query.cursor
        query.renewsTimeout = timeout == nil
        return GrepStream(client: self, query: query, timeout: timeout ?? configuration.grepTimeout)
    }
}

/// An asynchronous sequence of grep hits, followed by one summary.
///
/// The stream prefetches one batch, so a slow consumer slows the search down and memory use stays
/// bounded.
public struct GrepStream: AsyncSequence, Sendable {
    /// A hit or the final summary.
    public typealias Element = GrepEvent

    let client: GrepvineClient
    var query: GrepQuery
    let timeout: Duration
    /// The session that supplies minimum versions for the query and records the hits, if any.
    var session: GrepvineSession?

    /// Creates an iterator. Each iterator runs the query again.
    public func makeAsyncIterator() -> Iterator {
        Iterator(
            GrepExecution(
                client: client, query: session?.addingVersions(query) ?? query, timeout: timeout,
                session: session))
    }

    /// The hits without the summary. If the results are incomplete, iteration throws `unavailable`,
    /// `timedOut`, `overloaded`, `stale` or `tooLarge` after the last hit, or `badValue` if the
    /// only reason is an unreadable value. Reaching the query's `limit` is not an error.
    public var hits: some AsyncSequence<GrepHit, any Error> & Sendable {
        compactMap { event throws -> GrepHit? in
            switch event {
            case .hit(let hit): return hit
            case .summary(let summary):
                try summary.checkComplete()
                return nil
            }
        }
    }

    /// Counts the hits at their owners instead of fetching them. The query's `limit` applies to the
    /// groups. An incomplete count throws as `hits` does, with `tooLarge` for too many groups.
    public func counts(by grouping: GrepGrouping) async throws -> [GrepCount] {
        var stream = self
        stream.query.grouping = grouping
        var events = stream.makeAsyncIterator()
        guard case .summary(let summary)? = try await events.next() else {
            throw GrepvineFailure.unexpectedResponse
        }
        try summary.checkComplete()
        return summary.counts
    }

    /// Returns the number of matching lines, or of what else the query's `output` names. It throws
    /// if the count is incomplete.
    public func total() async throws -> Int {
        try await counts(by: .total).reduce(0) { $0 + $1.count }
    }

    /// An iterator over one execution of the query. Discarding it stops the search.
    public struct Iterator: AsyncIteratorProtocol {
        private let execution: GrepExecution

        fileprivate init(_ execution: GrepExecution) { self.execution = execution }

        /// Returns the next event, or nil after the summary. A thrown failure ends the stream.
        public mutating func next() async throws -> GrepEvent? {
            try await execution.next()
        }

        /// Returns the next event, or nil after the summary, for a caller isolated to `actor`.
        public mutating func next(
            isolation actor: isolated (any Actor)?
        ) async throws -> GrepEvent? {
            try await execution.next()
        }
    }
}

/// One execution of a grep query, which fetches batches on demand. Deinitialising it cancels the
/// search.
private final class GrepExecution {
    private enum State {
        case unopened
        /// A request for the next batch is in flight.
        case fetching(PendingCall)
        case ended
    }

    private let client: GrepvineClient
    private let query: GrepQuery
    private let timeout: Duration
    private let session: GrepvineSession?
    private var state = State.unopened
    private var hits = HitList()
    private var next = 0
    private var summary: GrepSummary?
    /// The operation, from the first request until the search ends; nil without hooks.
    private var operation: ObservedOperation?
    /// The stream number on the node and the token of its connection, while the stream is open.
    private var stream: (number: UInt64, connection: UInt64)?

    init(client: GrepvineClient, query: GrepQuery, timeout: Duration, session: GrepvineSession?) {
        self.client = client
        self.query = query
        self.timeout = timeout
        self.session = session
    }

    deinit {
        close()
        operation?.end(nil)
    }

    func next() async throws -> GrepEvent? {
        while true {
            if Task.isCancelled, next < hits.count || summary != nil {
                (next, summary) = (hits.count, nil)
                operation.take()?.end(CancellationError())
                close()
                throw CancellationError()
            }
            if next < hits.count {
                let hit = hits[next]
                next += 1
                session?.record(hit)
                return .hit(hit)
            }
            if let last = summary {
                summary = nil
                return .summary(last)
            }
            if case .ended = state { return nil }
            if case .unopened = state { operation = client.startOperation(.grep) }
            do {
                try Task.checkCancellation()
                try await client.within(operation ?? ObservedOperation.current) {
                    try handleBatch(try await fetch())
                }
                if case .ended = state { operation.take()?.end(nil) }
            } catch {
                operation.take()?.end(error)
                close()
                throw error
            }
        }
    }

    private func fetch() async throws -> PendingCall.Reply {
        let call: PendingCall
        switch state {
        case .fetching(let inFlight): call = inFlight
        case .unopened, .ended:
            try query.checkLimits()
            for seen in query.atLeast { try client.validate(seen.key) }
            call = try await client.submitOnceStarted(
                .grep(query), to: .anyNode(first: nil), timeout)
            state = .fetching(call)
        }
        return await client.awaitReply(to: call)
    }

    private func handleBatch(_ reply: PendingCall.Reply) throws {
        guard case .hits(let batch) = try reply.response() else {
            throw GrepvineFailure.unexpectedResponse
        }
        (hits, next, summary) = (batch.hits, 0, batch.summary)
        guard batch.summary == nil else {
            (state, stream) = (.ended, nil)
            return
        }
        stream = (batch.stream, reply.connection)
        state = .fetching(
            try client.submit(
                .grepNext(stream: batch.stream), to: .connection(reply.connection),
                timeout: timeout))
    }

    /// Cancels the request in flight and closes the stream on the node.
    private func close() {
        if case .fetching(let call) = state { client.cancel(call) }
        state = .ended
        guard let (number, connection) = stream else { return }
        stream = nil
        // The error is ignored: a stopped client has closed the connection, which closes the
        // stream.
        _ = try? client.submit(
            .grepCancel(stream: number), to: .connection(connection), timeout: timeout,
            isInternal: true)
    }
}
