import GrepvineDocuments

/// Reads the values that a JSON path selects, in the form of `GrepGrouping.jsonPath`.
package struct JSONExtractor: Sendable {
    private var matcher = JSONPathMatcher()
    private let isSingular: Bool
    private var buffer: [UInt8] = []

    package init(_ path: String) throws(PatternError) {
        var parser = JSONPathParser(path)
        let parsed = try parser.parsePath()
        isSingular = parsed.isSingular
        _ = matcher.add(parsed, number: 0)
    }

    /// Calls `body` for each value. Returns false if there is none or the JSON is invalid.
    package mutating func forEachValue(
        in document: UnsafeRawBufferPointer, _ body: (UnsafeRawBufferPointer) -> Void
    ) -> Bool {
        var last: JSONSelection?
        var count = 0
        let lastEntered = unsafe matcher.walk(document) { value in
            (last, count) = (value, count + 1)
            return false
        }
        guard let lastEntered, let only = last else { return false }
        // As in jq, a duplicate name replaces the earlier member with all that it contains.
        if isSingular, lastEntered != only.range.lowerBound { return false }
        if isSingular || count == 1 {
            unsafe only.withText(in: document, buffer: &buffer, body)
        } else {
            _ = unsafe matcher.walk(document) { value in
                unsafe value.withText(in: document, buffer: &buffer, body)
                return false
            }
        }
        return true
    }
}
