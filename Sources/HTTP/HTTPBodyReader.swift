import GrepvineCompression
import GrepvineDistCore
import GrepvineTransport

/// Reads the body of one request: removes the framing, decompresses, and enforces the size limit.
///
/// After an early response, the rest of an upload is discarded so that the client can read the
/// response, for up to four times the client timeout, or ten seconds before authentication.
struct HTTPBodyReader {
    enum Step {
        /// Decoded bytes, possibly none. They are valid until `advance`.
        case bytes(UnsafeRawBufferPointer)
        case needsInput
        case end
    }

    private static let sliceSize = 64 << 10
    /// The most bytes that are read and dropped after a response, to keep the connection open.
    private static let maxDiscardedSize = 256 << 10

    private var decoder: HTTPBodyDecoder
    private var compression: StreamDecoder?
    private var encodedSize = 0
    private var decodedSize = 0
    /// The number of input bytes from which the latest step was decoded.
    private var pending = 0

    init(_ request: HTTPRequest) { decoder = HTTPBodyDecoder(request.framing) }

    /// Whether the last byte of the body has been consumed.
    var isComplete: Bool { decoder.isComplete }
    var heldBytes: Int { compression?.heldBytes ?? 0 }
    /// Whether the rest of the body is known to be small enough for `discard`.
    var canDiscard: Bool { decoder.remainingLength.map { $0 <= Self.maxDiscardedSize } ?? false }

    mutating func setEncoding(of request: HTTPRequest) throws(HTTPProblem) {
        let codings = request.list("content-encoding").filter { !$0.isEmpty && $0 != "identity" }
        guard !codings.isEmpty else { return }
        let name = codings.joined(separator: ", ")
        guard let coding = StreamDecoder.Coding(rawValue: name == "x-gzip" ? "gzip" : name) else {
            throw HTTPProblem(
                415, "unsupported-media-type",
                "content encoding is \(name.prefix(64)), it must be gzip, deflate or zstd",
                headers: [HTTPHeader("accept-encoding", "gzip, deflate, zstd")])
        }
        compression = StreamDecoder(coding)
    }

    /// Refuses a body by its Content-Length, before the client sends it.
    func checkLength(limit: Int) throws(HTTPProblem) {
        guard let length = decoder.remainingLength, exceeds(limit, encodedSize: length) else {
            return
        }
        throw HTTPProblem(
            .notApplied(.tooLarge, "the body has \(length) bytes, the limit is \(limit)"))
    }

    /// Returns the next part of the body. The caller must call `advance` before the next call.
    mutating func next(in input: inout IOBuffer, limit: Int) throws(HTTPProblem) -> Step {
        let content = try decoder.content(in: &input)
        var bytes = UnsafeRawBufferPointer(rebasing: content.prefix(Self.sliceSize))
        pending = bytes.count
        if let compression {
            guard let step = compression.decode(bytes) else {
                let note = compression.coding == .zstd ? " with a window of up to 8 MiB" : ""
                throw .badRequest(
                    "the body is not valid \(compression.coding.rawValue) data\(note)")
            }
            (pending, bytes) = step
        }
        if pending == 0, bytes.isEmpty {
            guard decoder.isComplete else { return .needsInput }
            guard let compression, !compression.isComplete else { return .end }
            throw .badRequest("the \(compression.coding.rawValue) data of the body is truncated")
        }
        encodedSize += pending
        decodedSize += bytes.count
        guard decodedSize <= limit, !exceeds(limit, encodedSize: encodedSize) else {
            let body = compression == nil ? "body" : "decompressed body"
            throw HTTPProblem(
                .notApplied(.tooLarge, "the \(body) exceeds the limit of \(limit) bytes"))
        }
        return .bytes(bytes)
    }

    mutating func advance(_ input: inout IOBuffer) {
        decoder.consume(pending, of: &input)
        pending = 0
    }

    /// Drops the buffered part of a body for which `canDiscard` holds.
    mutating func discard(_ input: inout IOBuffer) {
        decoder.consume(min(input.count, decoder.remainingLength ?? 0), of: &input)
    }

    /// Applies the limit to the bytes as sent. Incompressible data grows slightly.
    private func exceeds(_ limit: Int, encodedSize: Int) -> Bool {
        compression == nil ? encodedSize > limit : encodedSize - 1024 - limit / 100 > limit
    }
}
