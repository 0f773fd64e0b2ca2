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
    package var maxHeadSize: Int
    package var maxHeaderCount: Int
    /// The maximum size of the request body, in bytes.
    package var maxBodySize: Int

    package init(
        maxHeadSize: Int = 16 << 10, maxHeaderCount: Int = 100, maxBodySize: Int = 64 << 20
    ) {
        self.maxHeadSize = maxHeadSize
        self.maxHeaderCount = maxHeaderCount
        self.maxBodySize = maxBodySize
    }
}
