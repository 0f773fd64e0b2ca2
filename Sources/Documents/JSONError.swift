import GrepvineDistCore

/// The reason why input was rejected as JSON, and the position of the error.
package struct JSONError: Error, Hashable, Sendable {
    package let reason: String
    /// Byte offset from the start of the input.
    package let offset: Int

    package init(reason: String, offset: Int) {
        self.reason = reason
        self.offset = offset
    }
}

extension JSONError: CustomStringConvertible {
    package var description: String { "invalid JSON at byte \(offset): \(reason)" }
}

extension JSONError {
    /// Creates the error for a text that begins with a byte order mark; nil for any other.
    init?(startOf text: [UInt8]) {
        guard let mark = ByteOrderMark(startOf: text) else { return nil }
        self.init(reason: "unexpected byte order mark of \(mark.rawValue)", offset: 0)
    }
}
