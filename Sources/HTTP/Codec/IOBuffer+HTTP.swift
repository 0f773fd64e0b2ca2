package import GrepvineTransport

/// Serialises HTTP responses directly into an output buffer.
extension IOBuffer {
    /// Appends the status line and headers. If `bodyLength` is nil, the body either uses chunked
    /// encoding (`isChunked`, for HTTP/1.1 clients only) or ends when the connection closes.
    /// Statuses 204 and 304 never have a body and get no length header.
    package mutating func appendHTTPHead(
        status: Int, headers: [HTTPHeader] = [], bodyLength: Int?, isChunked: Bool = true,
        keepsAlive: Bool
    ) {
        append("HTTP/1.1 ")
        append(decimal: Int64(status))
        append(UInt8(ascii: " "))
        append(text: HTTPReasonPhrase.phrase(status))
        append("\r\n")
        for header in headers {
            appendHeaderText(header.name)
            append(": ")
            appendHeaderText(header.value)
            append("\r\n")
        }
        if status != 204, status != 304 { appendFramingHeader(bodyLength, isChunked) }
        if !keepsAlive { append("connection: close\r\n") }
        append("\r\n")
    }

    /// Appends one chunk of a chunked body. An empty chunk is skipped, because it would terminate
    /// the body.
    package mutating func appendHTTPChunk(_ bytes: UnsafeRawBufferPointer) {
        guard bytes.count > 0 else { return }
        append(text: String(bytes.count, radix: 16))
        append("\r\n")
        append(bytes)
        append("\r\n")
    }

    package mutating func appendHTTPLastChunk() { append("0\r\n\r\n") }

    /// Appends `100 Continue`, which asks a waiting client to send the request body.
    package mutating func appendHTTPContinue() { append("HTTP/1.1 100 Continue\r\n\r\n") }

    private mutating func appendFramingHeader(_ bodyLength: Int?, _ isChunked: Bool) {
        guard let bodyLength else {
            if isChunked { append("transfer-encoding: chunked\r\n") }
            return
        }
        append("content-length: ")
        append(decimal: Int64(bodyLength))
        append("\r\n")
    }

    /// Appends a header name or value, replacing control characters other than tab with spaces to
    /// prevent header injection.
    private mutating func appendHeaderText(_ text: String) {
        let start = count
        append(text: text)
        let written = readable
        for index in start..<count where written[index] < 0x20 && written[index] != 0x09 {
            written[index] = UInt8(ascii: " ")
        }
    }
}
