/// Tests of whether some bytes are one JSON text (RFC 8259).
package enum JSONText {
    /// Returns whether the syntax is valid, with containers nested at most 256 deep.
    package static func isValid(_ text: UnsafeRawBufferPointer) -> Bool {
        var cursor = unsafe JSONCursor(text)
        return cursor.skipValue(maxDepth: 256) && cursor.finish()
    }
}
