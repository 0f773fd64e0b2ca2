/// A malformed or unsupported HTTP request. The server must respond with `status` and close the
/// connection, because the start of the next request is unknown.
package struct HTTPError: Error, Hashable, Sendable {
    package let status: Int
    package let reason: String

    init(_ status: Int, _ reason: String) {
        self.status = status
        self.reason = reason
    }
}

/// Size limits for an HTTP request.
package struct HTTPLimits: Hashable, Sendable {
    /// The maximum combined size of the request line and headers, in bytes.
    package var head: Int
    package var headers: Int
    /// The maximum size of the request body, in bytes.
    package var body: Int

    package init(head: Int = 16 << 10, headers: Int = 100, body: Int = 64 << 20) {
        self.head = head
        self.headers = headers
        self.body = body
    }
}
