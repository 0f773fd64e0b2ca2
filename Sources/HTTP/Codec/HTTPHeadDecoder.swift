import GrepvineTransport

/// A strict, incremental parser of the request line and headers of HTTP/1.1. It rejects input that
/// two servers could interpret differently (request smuggling).
struct HTTPHeadDecoder {
    /// The maximum combined size of the request line and headers, in bytes.
    static let maxSize = 16 << 10
    static let maxHeaderCount = 100

    private var lines = HTTPLineReader()
    private var requestLine: HTTPRequestLine?
    private var headers: [HTTPHeader] = []
    private var size = 0

    /// Whether a part of a head has been consumed.
    var hasStarted: Bool { size > 0 }

    /// Consumes the complete lines of a head. Returns the request after its last line, and is then
    /// ready for the next head.
    mutating func decode(_ input: inout IOBuffer) throws(HTTPProblem) -> HTTPRequest? {
        while let line = try lines.next(in: input, limit: Self.maxSize - size, or: Self.tooLarge) {
            defer { input.consume(line.count + 2) }
            size += line.count + 2
            guard let requestLine else {
                // Some clients send an empty line after a body (RFC 9112 §2.2).
                if !line.isEmpty { requestLine = try HTTPRequestLine(line) }
                continue
            }
            if line.isEmpty {
                defer { self = HTTPHeadDecoder() }
                return try HTTPRequest(requestLine, headers)
            }
            guard headers.count < Self.maxHeaderCount else {
                throw HTTPProblem(
                    431, "head-too-large", "too many headers, the limit is \(Self.maxHeaderCount)")
            }
            headers.append(try HTTPHeader(line: line))
        }
        return nil
    }

    private static let tooLarge = HTTPProblem(
        431, "head-too-large", "request line and headers exceed the limit of \(maxSize) bytes")
}

/// Finds lines that end in CRLF. It examines each byte once, however the input is cut.
struct HTTPLineReader {
    private var scanned = 0

    /// Returns the first line of `input` without its CRLF, or nil if it is incomplete. The caller
    /// must consume a returned line. Throws `tooLong` if the line and its CRLF exceed `limit`.
    mutating func next(in input: borrowing IOBuffer, limit: Int, or tooLong: HTTPProblem)
        throws(HTTPProblem) -> HTTPBytes?
    {
        let bytes = UnsafeRawBufferPointer(input.readable)
        let end = min(bytes.count, limit)
        while scanned < end {
            let byte = bytes[scanned]
            if byte == 0x0d {
                guard scanned + 1 < end else { break }
                guard bytes[scanned + 1] == 0x0a else {
                    throw .badRequest("carriage return without a line feed")
                }
                defer { scanned = 0 }
                return bytes[..<scanned]
            }
            guard byte >= 0x20 && byte != 0x7f || byte == 0x09 else {
                throw .badRequest("control character in a header or in the framing of a request")
            }
            scanned += 1
        }
        guard bytes.count < limit else { throw tooLong }
        return nil
    }
}
