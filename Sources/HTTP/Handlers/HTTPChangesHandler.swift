import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineReports
import GrepvineServices
import GrepvineTransport

/// Streams a change feed or a followed grep to an HTTP client as JSON Lines. It holds one batch at
/// a time, so a client that does not read makes the feed wait.
struct HTTPChangesHandler: HTTPHandler {
    private let query: ChangeQuery
    /// Whether the response continues after the feed has caught up.
    private let follows: Bool
    /// The number of further changes that the response may contain; nil if there is no limit.
    private var room: Int?
    private var encoder: ChangeJSONLinesEncoder
    /// The open stream; nil before the first batch and after the last.
    private var stream: UInt64?
    private var isAwaitingBatch = true
    private var hasLastBatch = false
    private(set) var heldBytes = 0
    /// The large values of the batch, which the stream keeps shared until its next poll.
    private(set) var sharedBytes = 0

    static let limits = 1...Int(Int32.max)

    /// Creates the handler of a followed grep.
    init(_ query: ChangeQuery, includesTimes: Bool) {
        self.query = query
        follows = true
        encoder = ChangeJSONLinesEncoder(query.grep?.output ?? .lines, includesTimes: includesTimes)
    }

    init(_ call: HTTPCall) throws(HTTPProblem) {
        var query = ChangeQuery()
        query.prefix = try call.keyPrefix()
        query.start = try GrepvineFeedStart(
            cursor: call.text("cursor"), existing: try call.flag("existing"), default: .now)
        query.includesValues = try call.flag("values") ?? false
        query.includesExpiries = try call.flag("expiries") ?? false
        if let limit = try call.limit(in: Self.limits) {
            guard query.start != .existing else {
                throw .badRequest(
                    "limit and existing are mutually exclusive, because there is no cursor before"
                        + " the end of the existing keys")
            }
            room = limit
            query.maxBatchEvents = min(limit, query.maxBatchEvents)
        }
        self.query = query
        follows = try call.flag("follow") ?? true
        encoder = ChangeJSONLinesEncoder()
    }

    var isCancelledByHalfClose: Bool { true }
    var isFeed: Bool { true }

    func endBody(_ call: inout HTTPCall, _ output: inout IOBuffer) {
        var query = query
        query.restrict(to: call.caller)
        call.submit(.changes(query))
    }

    mutating func deliver(
        _ response: Response, _ number: UInt64, _ call: inout HTTPCall, _ output: inout IOBuffer
    ) throws(HTTPProblem) {
        guard case .changes(let batch) = response else { throw HTTPProblem(unexpected: response) }
        stream = batch.stream
        isAwaitingBatch = false
        if call.status == nil {
            // A slow reader can take minutes for a batch. The server disconnects one that stalls.
            call.node.keepStreamOpen(batch.stream, of: call.caller.session)
            beginResponse(&call, &output)
        }
        let changes = batch.events.count { if case .change = $0 { true } else { false } }
        // A cursor cannot point into a batch, so one that exceeds the limit is left for the next
        // request. No batch is larger than the whole limit.
        guard !call.request.isHead, changes <= room ?? .max else {
            return end(&call, &output)
        }
        room = room.map { $0 - changes }
        hasLastBatch = room == 0 || !follows && batch.isCaughtUp && batch.cursor != nil
        encoder.startBatch(batch)
        for event in batch.events { count(event) }
        write(&call, &output)
    }

    /// Writes the rest of the batch, and then requests the next. `deliver` does not request it, so
    /// that other connections get their turn while a reader catches up.
    mutating func resume(_ call: inout HTTPCall, _ output: inout IOBuffer) {
        guard !isAwaitingBatch else { return }
        write(&call, &output)
        guard let stream, !encoder.hasMore else { return }
        isAwaitingBatch = true
        call.submit(.changesNext(stream: stream))
    }

    func endResponse(with problem: HTTPProblem, _ call: inout HTTPCall, _ output: inout IOBuffer) {
        guard !encoder.isWithinRecord else { return }
        call.write(GrepJSONLinesEncoder.failure(problem.failure), &output)
        call.endStream(&output)
    }

    mutating func cancel(_ call: inout HTTPCall) {
        if let stream = stream.take() { call.submit(.changesCancel(stream: stream)) }
    }

    private mutating func count(_ event: ChangeEvent) {
        heldBytes += MemoryLayout<ChangeEvent>.stride
        if case .hit(let hit) = event { heldBytes += hit.size }
        guard case .change(let change) = event else { return }
        let size = change.value?.count ?? 0
        heldBytes += change.key.bytes.count
        if size < MemoryBudget.smallSize { heldBytes += size } else { sharedBytes += size }
    }

    private func beginResponse(_ call: inout HTTPCall, _ output: inout IOBuffer) {
        let headers = [
            .contentType(HTTPGrepHandler.contentType), HTTPHeader("cache-control", "no-store"),
            // nginx would otherwise hold the records back until its buffer is full.
            HTTPHeader("x-accel-buffering", "no"),
        ]
        call.beginStream(200, headers: headers, &output)
        // A span that lasted as long as the stream would collect children without a bound.
        call.endSpan(problem: nil)
        call.span = nil
    }

    /// Writes records until the output is full, and ends the response after its last batch.
    private mutating func write(_ call: inout HTTPCall, _ output: inout IOBuffer) {
        if encoder.hasMore {
            var chunk = IOBuffer(capacity: 1 << 10)
            while encoder.hasMore, !output.isBacklogged {
                chunk.removeAll()
                encoder.append(to: &chunk, upTo: HTTPGrepHandler.chunkSize)
                if !chunk.isEmpty { call.write(UnsafeRawBufferPointer(chunk.readable), &output) }
                if encoder.hasMore, call.node.isSliceOver { return call.yield() }
            }
        }
        if !encoder.hasMore {
            heldBytes = 0
            sharedBytes = 0
        }
        if hasLastBatch, !encoder.hasMore { end(&call, &output) }
    }

    private mutating func end(_ call: inout HTTPCall, _ output: inout IOBuffer) {
        cancel(&call)
        call.endStream(&output)
    }
}

extension GrepvineFeedStart {
    /// Creates the start that the options `cursor` and `existing` select. An empty cursor counts as
    /// none.
    init(cursor: String?, existing: Bool?, default start: Self) throws(HTTPProblem) {
        guard let cursor, !cursor.isEmpty else {
            self = existing.map { $0 ? .existing : .now } ?? start
            return
        }
        guard existing != true else {
            throw .badRequest("cursor and existing are mutually exclusive")
        }
        self = .cursor(cursor)
    }
}
