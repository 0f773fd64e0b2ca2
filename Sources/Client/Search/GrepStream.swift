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

    /// Creates an iterator. Each one runs the query again, and discarding it stops the search.
    public func makeAsyncIterator() -> some AsyncIteratorProtocol<GrepEvent, any Error> {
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

    /// Counts the hits at their owners instead of fetching them. The query's `limit` applies to the
    /// groups. An incomplete count throws as `hits` does, with `tooLarge` for too many groups.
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

/// One execution of a grep query, which fetches batches on demand. Deinitialising it cancels the
/// search.
private final class GrepExecution: AsyncIteratorProtocol {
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

    func next(isolation actor: isolated (any Actor)?) async throws -> GrepEvent? {
        while true {
            if Task.isCancelled, next < hits.count || summary != nil {
                next = hits.count
                summary = nil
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
            if let last = summary.take() { return .summary(last) }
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
            for seen in query.atLeast { try seen.key.validate() }
            call = try await client.submitOnceStarted(
                .grep(query), to: .anyNode(first: nil), timeout)
            state = .fetching(call)
        }
        return await client.awaitReply(to: call)
    }

    private func handleBatch(_ reply: PendingCall.Reply) throws {
        guard case .hits(let batch) = try reply.response() else {
            throw GrepvineError.unexpectedResponse
        }
        hits = batch.hits
        next = 0
        summary = batch.summary
        guard batch.summary == nil else {
            state = .ended
            stream = nil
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
        guard let (number, connection) = stream.take() else { return }
        client.sendAndForget(.grepCancel(stream: number), on: connection, timeout: timeout)
    }
}
