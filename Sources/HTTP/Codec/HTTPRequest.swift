import GrepvineDistCore

/// An HTTP header field with a lowercase name.
package struct HTTPHeader: Hashable, Sendable {
    package let name: String
    package let value: String

    package init(_ name: String, _ value: String) {
        self.name = name
        self.value = value
    }
}

/// The request line and headers of an HTTP request.
package struct HTTPRequest: Hashable, Sendable {
    /// The way in which the end of the body is marked.
    package enum Framing: Hashable, Sendable {
        case length(Int)
        case chunked
    }

    /// The method exactly as sent; methods are case-sensitive.
    package let method: String
    /// The request path, still percent-encoded. Starts with a slash, or is `*`.
    package let path: String
    /// The query string after the `?`, still percent-encoded; nil if the target has none.
    package let query: String?
    package let headers: [HTTPHeader]
    /// Whether the connection stays open after the response.
    package let keepsAlive: Bool
    /// Whether the client uses HTTP/1.1 and therefore accepts a response with chunked transfer
    /// encoding.
    package let acceptsChunkedEncoding: Bool
    package let framing: Framing
    /// Whether the client waits for `100 Continue` before it sends the body.
    package let expectsContinue: Bool

    /// Whether this is a HEAD request, whose response has headers but no body.
    package var isHead: Bool { method == "HEAD" }

    /// Returns the value of the first header called `name`, which must be lowercase.
    package func header(_ name: String) -> String? { headers.first { $0.name == name }?.value }

    /// Returns the comma-separated items of all headers called `name`, in lowercase.
    package func list(_ name: String) -> [String] { headers.list(name) }

    /// The percent-decoded query parameters, in order. A parameter without `=` has an empty value.
    /// Nil if an escape is malformed.
    package var parameters: [HTTPParameter]? {
        var parameters: [HTTPParameter] = []
        for item in (query ?? "").utf8.split(separator: UInt8(ascii: "&")) {
            let parts = item.split(
                separator: UInt8(ascii: "="), maxSplits: 1, omittingEmptySubsequences: false)
            guard let name = percentDecoded(parts[0], plusIsSpace: true),
                let value = parts.count > 1 ? percentDecoded(parts[1], plusIsSpace: true) : []
            else { return nil }
            parameters.append(HTTPParameter(name: name, value: value))
        }
        return parameters
    }
}

/// A percent-decoded query parameter. The name and value may contain arbitrary bytes.
package struct HTTPParameter: Hashable, Sendable {
    package let name: [UInt8]
    package let value: [UInt8]
}
