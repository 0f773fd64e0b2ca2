/// The result of trying to decode one HTTP request.
package enum HTTPDecodeResult: Hashable, Sendable {
    /// The request is incomplete; retry when the input has at least `total` bytes. If
    /// `sendContinue` is true, the client is waiting for `100 Continue` before it sends the body:
    /// call `appendHTTPContinue` once per request.
    case needMore(total: Int, sendContinue: Bool)
    /// A complete request. The caller consumes `length` bytes after handling it.
    case request(HTTPRequest)
    case invalid(HTTPError)
}

/// A strict HTTP/1.1 request parser. It rejects input that two servers could interpret differently
/// (request smuggling). A request with a body must have a Content-Length.
package struct HTTPRequestDecoder: Sendable {
    package let limits: HTTPLimits

    package init(limits: HTTPLimits = HTTPLimits()) { self.limits = limits }

    /// Decodes the request at the start of `bytes`. The decoder is stateless: after `needMore`,
    /// call again with the same bytes plus the new input.
    package func decode(_ bytes: UnsafeRawBufferPointer) -> HTTPDecodeResult {
        do {
            guard let end = try headEnd(bytes) else {
                return .needMore(total: bytes.count + 1, sendContinue: false)
            }
            var lines = HTTPLineIterator(
                bytes: UnsafeRawBufferPointer(rebasing: bytes[..<(end - 2)]))
            let start = try HTTPRequestLine(lines.next() ?? "")
            var fields = HTTPHeaderFields()
            while let line = lines.next() {
                try fields.add(line, limit: limits.maxHeaderCount)
            }
            let count = try fields.bodyLength(isHTTP11: start.isHTTP11, limit: limits.maxBodySize)
            guard bytes.count >= end + count else {
                return .needMore(total: end + count, sendContinue: fields.expectsContinue)
            }
            return .request(
                HTTPRequest(
                    method: start.method, path: start.path, query: start.query,
                    headers: fields.headers, keepsAlive: fields.keepsAlive(start.isHTTP11),
                    acceptsChunkedEncoding: start.isHTTP11, body: end..<end + count))
        } catch {
            return .invalid(error)
        }
    }

    /// Returns the offset just past the empty line that ends the headers, or nil if that line has
    /// not arrived. Throws as soon as it sees a byte that is illegal in a request line or header.
    private func headEnd(_ bytes: UnsafeRawBufferPointer) throws(HTTPError) -> Int? {
        var index = 0
        var lineStart = 0
        let bound = min(bytes.count, limits.maxHeadSize)
        while index < bound {
            let byte = bytes[index]
            if byte == 0x0d {
                guard index + 1 < bound else { break }
                guard bytes[index + 1] == 0x0a else {
                    throw HTTPError(400, "carriage return without a line feed")
                }
                index += 2
                if index - lineStart == 2 { return index }
                lineStart = index
                continue
            }
            guard byte >= 0x20 && byte != 0x7f || byte == 0x09 else {
                throw HTTPError(400, "control character in the request line or headers")
            }
            index += 1
        }
        guard bytes.count < limits.maxHeadSize else {
            throw HTTPError(
                431, "request line and headers exceed the limit of \(limits.maxHeadSize) bytes")
        }
        return nil
    }
}

/// Iterates over the request line and header lines as text. The input must already be validated:
/// every line ends in CRLF and contains no ASCII control character other than tab.
private struct HTTPLineIterator {
    let bytes: UnsafeRawBufferPointer
    private var offset = 0

    init(bytes: UnsafeRawBufferPointer) { self.bytes = bytes }

    mutating func next() -> Substring? {
        guard offset < bytes.count else { return nil }
        var end = offset
        while bytes[end] != 0x0d { end += 1 }
        defer { offset = end + 2 }
        return Substring(decoding: bytes[offset..<end], as: UTF8.self)
    }
}
