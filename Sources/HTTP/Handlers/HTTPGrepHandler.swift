import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineReports
import GrepvineServices
import GrepvineTransport

/// Streams the result of one grep to an HTTP client as JSON Lines: one record per hit, then a
/// summary. At most one batch of hits is buffered while the client reads.
struct HTTPGrepHandler: HTTPHandler {
    static let contentType = "application/x-ndjson"
    /// Approximate size of one HTTP chunk in bytes.
    static let chunkSize = 64 << 10

    private var encoder = GrepJSONLinesEncoder(.lines)
    /// The stream whose batch is being written; nil while the handler waits for a batch.
    private var stream: UInt64?
    /// The handler that takes over if the grep is followed.
    private(set) var successor: (any HTTPHandler)?

    var isCancelledByHalfClose: Bool { true }
    var heldBytes: Int { encoder.heldBytes }

    mutating func endBody(_ call: inout HTTPCall, _ output: inout IOBuffer) throws(HTTPProblem) {
        var follow = GrepFollowOptions()
        let parsed = try GrepRequestBuilder(call, follow: &follow)
        if let followed = try follow.query(following: parsed) {
            let handler = HTTPChangesHandler(followed, includesTimes: parsed.includesTimes)
            successor = handler
            return handler.endBody(&call, &output)
        }
        var query = parsed.query
        query.renewsTimeout = parsed.timeout == nil
        query.restriction = call.caller.grepRestriction
        encoder = GrepJSONLinesEncoder(query.output, includesTimes: parsed.includesTimes)
        encoder.grouping = query.grouping
        call.submit(.grep(query), deadline: parsed.timeout)
    }

    mutating func deliver(
        _ response: Response, _ number: UInt64, _ call: inout HTTPCall, _ output: inout IOBuffer
    ) throws(HTTPProblem) {
        switch response {
        case .hits(let batch):
            encoder.startBatch(batch, elapsed: call.node.now.instant - call.started)
            if call.status == nil {
                call.beginStream(200, headers: [.contentType(Self.contentType)], &output)
            }
            if call.request.isHead {
                if batch.summary == nil { call.submit(.grepCancel(stream: batch.stream)) }
                return call.endStream(&output)
            }
            stream = batch.stream
            resume(&call, &output)
        case .failure(let failure) where call.status != nil:
            call.write(GrepJSONLinesEncoder.failure(failure), &output)
            call.endStream(&output)
        default: throw HTTPProblem(unexpected: response)
        }
    }

    /// Writes hits until the output is full, and requests the next batch once all are written.
    mutating func resume(_ call: inout HTTPCall, _ output: inout IOBuffer) {
        guard let stream else { return }
        var chunk = IOBuffer(capacity: min(2 * Self.chunkSize, 2 * encoder.batchSize))
        while encoder.hasMore {
            guard !output.isBacklogged else { return }
            chunk.removeAll()
            encoder.append(to: &chunk, upTo: Self.chunkSize)
            call.write(UnsafeRawBufferPointer(chunk.readable), &output)
            if encoder.hasMore, call.node.isSliceOver { return call.yield() }
        }
        self.stream = nil
        guard !encoder.isFinished else { return call.endStream(&output) }
        call.submit(.grepNext(stream: stream))
    }
}
