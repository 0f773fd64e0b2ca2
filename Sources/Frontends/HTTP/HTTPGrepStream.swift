import GrepvineDistCore
import GrepvineTransport

/// Streams the result of one grep to an HTTP client as JSON Lines: one record per hit, then a
/// summary. At most one batch of hits is buffered while the client reads.
struct HTTPGrepStream {
    /// Tells the session what to do after `write(to:upTo:)`.
    enum WriteResult {
        /// The output buffer is full; writing resumes after the client has read from it.
        case paused
        case needsNextBatch(stream: UInt64)
        /// The response is complete. If `stream` is not nil, the search is still running and must
        /// be cancelled.
        case finished(stream: UInt64?)
    }

    let keepsAlive: Bool
    private(set) var isWaiting = true
    private let isHead: Bool
    private let isChunked: Bool
    private let started: Instant
    private var hasSentHeaders = false
    private var stream: UInt64 = 0
    private var encoder: GrepJSONLinesEncoder
    private var failure: Failure?

    /// Approximate size of one HTTP chunk in bytes.
    private static let chunkSize = 64 << 10
    static let contentType = "application/x-ndjson"

    init(_ query: GrepQuery, _ request: HTTPRequest, started: Instant) {
        // Without chunked encoding, only closing the connection can mark the end of the body.
        keepsAlive = request.keepsAlive && request.acceptsChunkedEncoding
        isHead = request.isHead
        isChunked = request.acceptsChunkedEncoding
        self.started = started
        encoder = GrepJSONLinesEncoder(query.output)
    }

    mutating func awaitNextBatch() { isWaiting = true }

    mutating func receive(_ batch: GrepBatch, now: Instant) {
        isWaiting = false
        stream = batch.stream
        encoder.startBatch(batch, elapsed: now - started)
    }

    mutating func fail(_ failure: Failure) {
        isWaiting = false
        self.failure = failure
    }

    mutating func write(to output: inout IOBuffer, upTo limit: Int) -> WriteResult {
        if let failure, !hasSentHeaders {
            HTTPProblem(failure).append(to: &output, keepsAlive: keepsAlive, isHead: isHead)
            return .finished(stream: nil)
        }
        writeHeaders(&output)
        if isHead { return .finished(stream: encoder.hasSummary ? nil : stream) }
        var bytes: [UInt8] = []
        while output.count < limit {
            bytes.removeAll(keepingCapacity: true)
            while bytes.count < Self.chunkSize, encoder.appendNext(to: &bytes) {}
            if bytes.isEmpty { break }
            append(bytes, to: &output)
        }
        if encoder.hasMore { return .paused }
        guard encoder.isFinished || failure != nil else { return .needsNextBatch(stream: stream) }
        if let failure { append(GrepJSONLinesEncoder.failure(failure), to: &output) }
        if isChunked { output.appendHTTPLastChunk() }
        return .finished(stream: nil)
    }

    private mutating func writeHeaders(_ output: inout IOBuffer) {
        guard !hasSentHeaders else { return }
        hasSentHeaders = true
        output.appendHTTPHead(
            status: 200, headers: [HTTPHeader("content-type", Self.contentType)], bodyLength: nil,
            isChunked: isChunked, keepsAlive: keepsAlive)
    }

    private func append(_ bytes: [UInt8], to output: inout IOBuffer) {
        guard isChunked else { return output.append(bytes) }
        bytes.withUnsafeBytes { output.appendHTTPChunk($0) }
    }
}
