/// A value that a path of a `JSONPathMatcher` has selected in a document.
package struct JSONSelection {
    /// The number under which the path was added.
    package let path: Int
    package let range: Range<Int>
    let first: UInt8
    let hasEscape: Bool

    package var isString: Bool { first == UInt8(ascii: "\"") }

    /// Calls `body` with a string's unescaped content, or with any other value without whitespace.
    /// Only containers and strings with escapes are copied, into `buffer`.
    package func withText(
        in document: UnsafeRawBufferPointer, buffer: inout [UInt8],
        _ body: (UnsafeRawBufferPointer) -> Void
    ) {
        let content = isString ? range.lowerBound + 1..<range.upperBound - 1 : range
        let text = unsafe UnsafeRawBufferPointer(rebasing: document[content])
        let isContainer = first == UInt8(ascii: "{") || first == UInt8(ascii: "[")
        guard isString ? hasEscape : isContainer else { return unsafe body(text) }
        var cursor = unsafe JSONCursor(text)
        buffer.removeAll(keepingCapacity: true)
        if isString {
            cursor.appendString(at: 0..<content.count, to: &buffer)
        } else {
            cursor.appendTokens(to: &buffer)
        }
        unsafe buffer.withUnsafeBytes(body)
    }
}
