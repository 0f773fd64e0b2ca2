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
