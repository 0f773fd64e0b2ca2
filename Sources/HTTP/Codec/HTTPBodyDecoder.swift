import GrepvineDistCore
import GrepvineTransport

/// An incremental decoder of the framing of a request body: a length, or chunks (RFC 9112 §7.1).
/// The content stays in the input buffer. Chunk extensions and trailers are checked and ignored.
struct HTTPBodyDecoder {
    /// The maximum combined size of the chunk extensions and trailers of one body, in bytes.
    static let maxMetadataSize = 16 << 10
    private static let maxSizeDigits = 16

    private enum State { case content, chunkEnd, chunkSize, trailers, complete }

    private let isChunked: Bool
    private var state: State
    /// The bytes of content that are left of the body or of the current chunk.
    private var remaining = 0
    private var metadataSize = 0
    private var lines = HTTPLineReader()

    init(_ framing: HTTPRequest.Framing) {
        switch framing {
        case .length(let length):
            isChunked = false
            state = length > 0 ? .content : .complete
            remaining = length
        case .chunked:
            isChunked = true
            state = .chunkSize
        }
    }

    var isComplete: Bool { state == .complete }

    /// The number of bytes until the end of the body; nil if it is not known.
    var remainingLength: Int? { isChunked && !isComplete ? nil : remaining }

    /// Consumes framing and returns the content that follows it, without consuming that. The result
    /// is empty if more input is needed or the body is complete.
    mutating func content(in input: inout IOBuffer) throws(HTTPProblem) -> UnsafeRawBufferPointer {
        while state != .content {
            let limit = Self.maxMetadataSize - metadataSize + Self.maxSizeDigits + 2
            guard !isComplete, let line = try lines.next(in: input, limit: limit, or: Self.tooLarge)
            else { break }
            try read(line)
            guard metadataSize <= Self.maxMetadataSize else { throw Self.tooLarge }
            input.consume(line.count + 2)
        }
        return UnsafeRawBufferPointer(rebasing: input.readable.prefix(remaining))
    }

    /// Consumes the first `count` bytes of what `content(in:)` returned.
    mutating func consume(_ count: Int, of input: inout IOBuffer) {
        guard count > 0 else { return }
        input.consume(count)
        remaining -= count
        if remaining == 0 { state = isChunked ? .chunkEnd : .complete }
    }

    private mutating func read(_ line: HTTPBytes) throws(HTTPProblem) {
        switch state {
        case .chunkEnd:
            guard line.isEmpty else { throw .badRequest("a chunk is longer than its size") }
            state = .chunkSize
        case .chunkSize:
            let digits = line.prefix { hexDigit($0) != nil }
            let extensions = line[digits.endIndex...]
            guard digits.count <= Self.maxSizeDigits, let size = Int(digits.text, radix: 16),
                Self.areExtensions(extensions)
            else { throw .badRequest("a chunk size or extension is malformed") }
            metadataSize += extensions.count
            remaining = size
            state = size > 0 ? .content : .trailers
        case .trailers where line.isEmpty: state = .complete
        case .trailers:
            metadataSize += line.count + 2
            let name = try HTTPHeader(line: line).name
            guard name != "content-length", name != "transfer-encoding" else {
                throw .badRequest("\(name) is not allowed as a trailer")
            }
        case .content, .complete: preconditionFailure("no line is expected in state \(state)")
        }
    }

    /// Returns whether the text is a sequence of `;name`, `;name=token` and `;name="text"`.
    private static func areExtensions(_ text: HTTPBytes) -> Bool {
        var rest = text
        func skip(_ character: Unicode.Scalar) -> Bool {
            guard rest.first == UInt8(ascii: character) else { return false }
            rest = rest.dropFirst()
            return true
        }
        func skipToken() -> Bool {
            defer { rest = rest.drop(while: \.isHTTPToken) }
            return rest.first?.isHTTPToken == true
        }
        while !rest.isEmpty {
            guard skip(";") else { return false }
            rest = rest.drop(while: \.isHTTPWhitespace)
            guard skipToken() else { return false }
            guard skip("=") else { continue }
            guard skip("\"") else {
                if skipToken() { continue }
                return false
            }
            while !skip("\"") {
                _ = skip("\\")
                guard rest.popFirst() != nil else { return false }
            }
        }
        return true
    }

    private static let tooLarge = HTTPProblem(
        431, "head-too-large",
        "chunk extensions and trailers exceed the limit of \(maxMetadataSize) bytes")
}
