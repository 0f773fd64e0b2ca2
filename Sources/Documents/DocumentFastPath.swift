/// The fast path of `IngestScanner`: a check of one JSON object that builds no tokens and
/// reports no errors. It accepts only texts that `JSONTokenizer` accepts, and leaves the others
/// to it, along with rare ones: escapes in a top-level name or in the key.
struct DocumentFastPath {
    private var cursor: JSONCursor

    /// Returns the position of the key's text, which is empty if `field` is nil. Returns nil if
    /// the document needs the general path.
    @inline(never)
    static func keyRange(in text: UnsafeRawBufferPointer, field: [UInt8]?) -> Range<Int>? {
        var reader = unsafe DocumentFastPath(cursor: JSONCursor(text))
        return reader.readDocument(field: field)
    }

    private mutating func readDocument(field: [UInt8]?) -> Range<Int>? {
        var key = 0..<0
        guard cursor.skip("{") else { return nil }
        repeat {
            guard let name = cursor.readName(), !cursor.hasEscape else { return nil }
            guard let field, equals(name, field) else {
                guard cursor.skipValue(maxDepth: IngestScanner.maxDepth - 1) else { return nil }
                continue
            }
            guard let range = readKey() else { return nil }
            key = range
        } while cursor.skip(",")
        guard cursor.skip("}"), cursor.finish(), field == nil || !key.isEmpty else { return nil }
        return key
    }

    /// Reads a string without escapes, or the digits of an integer.
    private mutating func readKey() -> Range<Int>? {
        let isString = cursor.skip("\"")
        let start = cursor.index
        guard isString else { return cursor.skipInteger() ? start..<cursor.index : nil }
        return cursor.skipRestOfString() && !cursor.hasEscape ? start..<cursor.index - 1 : nil
    }

    private func equals(_ range: Range<Int>, _ name: [UInt8]) -> Bool {
        range.count == name.count
            && name.indices.allSatisfy { cursor.byte(at: range.lowerBound &+ $0) == name[$0] }
    }
}
