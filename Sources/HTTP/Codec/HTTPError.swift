/// A malformed or unsupported HTTP request. The server must respond with `status` and close the
/// connection, because the start of the next request is unknown.
package struct HTTPError: Error, Hashable, Sendable {
    package let status: Int
    package let reason: String

    package init(_ status: Int, _ reason: String) {
        self.status = status
        self.reason = reason
    }
}
