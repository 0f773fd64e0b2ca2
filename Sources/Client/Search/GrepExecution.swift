import GrepvineDistCore
import GrepvineTransport

/// One execution of a grep query, which fetches batches on demand. Deinitialising it cancels the
/// search.
final class GrepExecution {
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
    /// The stream number on the node and the token of its connection, while the stream is open.
    private var stream: (number: UInt64, connection: UInt64)?

    init(client: GrepvineClient, query: GrepQuery, timeout: Duration, session: GrepvineSession?) {
        self.client = client
        self.query = query
        self.timeout = timeout
        self.session = session
    }

    deinit { close() }

    /// Returns the next hits, which may be none, and the summary with the last of them.
    func next(upTo count: Int) async throws -> (hits: [GrepHit], summary: GrepSummary?) {
        defer { keepCallerIsolation() }
        if next == hits.count, summary == nil {
            try Task.checkCancellation()
            try handleBatch(try await fetch())
        }
        let range = next..<min(hits.count, next + count)
        next = range.upperBound
        let some = range.map { hits[$0] }
        for hit in some { session?.record(hit) }
        return (some, next == hits.count ? summary : nil)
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
