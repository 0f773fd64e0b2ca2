import GrepvineDistCore

/// A JSON text that is assembled from parts of a document. Its size is bounded by a multiple of
/// the document's, because a short path can select the same bytes many times.
package struct JSONExcerpt {
    /// The whitespace between tokens.
    package struct Layout {
        /// Written once for each level of nesting, after `newline`.
        package var indent: [UInt8] = []
        /// Written before each item of a container, and after the last.
        package var newline: [UInt8] = []
        /// Written after a colon.
        package var space: [UInt8] = []

        package init() {}

        fileprivate var isCompact: Bool { indent.isEmpty && newline.isEmpty && space.isEmpty }
    }

    package private(set) var text: [UInt8] = []
    private let maxSize: Int

    package init(of document: [UInt8]) {
        maxSize = min(8 * document.count, Record.maxValueSize) + (256 << 10)
    }

    package mutating func append(_ bytes: String.UTF8View) throws(SchemaViolation) {
        try append(ArraySlice(bytes))
    }

    package mutating func append(_ bytes: ArraySlice<UInt8>) throws(SchemaViolation) {
        guard text.count + bytes.count <= maxSize else {
            throw SchemaViolation(.tooLarge, "the reply exceeds the limit of \(maxSize) bytes")
        }
        text += bytes
    }

    package mutating func append(array values: [ArraySlice<UInt8>]) throws(SchemaViolation) {
        try append("[".utf8)
        for (index, value) in values.enumerated() {
            if index > 0 { try append(",".utf8) }
            try append(value)
        }
        try append("]".utf8)
    }

    /// Replaces the whitespace of the text, which must be valid JSON. Tokens keep their spelling.
    package mutating func format(_ layout: Layout) throws(SchemaViolation) {
        var source: [UInt8] = []
        // The cursor does not escape.
        unsafe text.withUnsafeBytes { bytes in
            var cursor = unsafe JSONCursor(bytes)
            cursor.appendTokens(to: &source)
        }
        text = layout.isCompact ? source : []
        guard !layout.isCompact else { return }
        var depth = 0
        var isInString = false
        var isEscaped = false
        var previous: Unicode.Scalar = " "
        for byte in source {
            let character = Unicode.Scalar(byte)
            if isInString {
                isInString = isEscaped || character != "\""
                isEscaped = !isEscaped && character == "\\"
            } else {
                let hasOpened = previous == "{" || previous == "["
                let closes = character == "}" || character == "]"
                depth += (hasOpened ? 1 : 0) - (closes ? 1 : 0)
                if previous == ":" { try append(layout.space[...]) }
                if previous == "," || hasOpened != closes {
                    try append(layout.newline[...])
                    for _ in 0..<(layout.indent.isEmpty ? 0 : depth) {
                        try append(layout.indent[...])
                    }
                }
                previous = character
                isInString = character == "\""
            }
            text.append(byte)
        }
    }
}
