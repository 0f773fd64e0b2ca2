import GrepvineJSON

/// A `JSONTokenizer` for schemas and the documents that they check. It also requires valid UTF-8,
/// and reports errors as violations.
struct SchemaReader {
    let bytes: [UInt8]
    private var tokenizer: JSONTokenizer

    /// - Parameter text: The part of `bytes` to read; nil for all.
    init(_ bytes: [UInt8], in text: Range<Int>? = nil, maxDepth: Int) throws(SchemaViolation) {
        let text = text ?? bytes.indices
        guard (try? UTF8Span(validating: bytes.span.extracting(text))) != nil else {
            throw SchemaViolation(.invalidJSON, "the text is not valid UTF-8")
        }
        (self.bytes, tokenizer) = (bytes, JSONTokenizer(bytes, maxDepth: maxDepth))
        tokenizer.restart(at: text)
    }

    /// The position after the latest token.
    var offset: Int { tokenizer.offset }
    /// The position of the latest string, name or number, including any quotes.
    var range: Range<Int> { tokenizer.range }
    var token: ArraySlice<UInt8> { bytes[range] }
    /// The unescaped content of the latest string or name.
    var string: [UInt8] { tokenizer.string }

    func stringEquals(_ text: [UInt8]) -> Bool { tokenizer.stringEquals(text) }

    mutating func nextValue() throws(SchemaViolation) -> JSONTokenizer.Token {
        do { return try tokenizer.nextValue() } catch { throw SchemaViolation(error) }
    }

    mutating func nextElement() throws(SchemaViolation) -> Bool {
        do { return try tokenizer.nextElement() } catch { throw SchemaViolation(error) }
    }

    mutating func nextMember() throws(SchemaViolation) -> Bool {
        do { return try tokenizer.nextMember() } catch { throw SchemaViolation(error) }
    }

    mutating func finish() throws(SchemaViolation) {
        do { try tokenizer.finish() } catch { throw SchemaViolation(error) }
    }

    /// The position at which the next value starts.
    var valueStart: Int {
        var position = offset
        while position < bytes.count, bytes[position].isJSONWhitespace { position += 1 }
        return position
    }

    var isAtObject: Bool { bytes[valueStart...].first == UInt8(ascii: "{") }

    /// Skips the next value and returns its position.
    mutating func readValue() throws(SchemaViolation) -> Range<Int> {
        let start = valueStart
        try skipValue()
        return start..<offset
    }

    /// Reads the next value and checks only its syntax.
    mutating func skipValue() throws(SchemaViolation) {
        switch try nextValue() {
        case .object: while try nextMember() { try skipValue() }
        case .array: while try nextElement() { try skipValue() }
        case .string, .number, .bool, .null: break
        }
    }

    /// Returns valid JSON text without the whitespace between its tokens.
    static func compacted(_ text: some Sequence<UInt8>) -> [UInt8] {
        var (isInString, isEscaped) = (false, false)
        return text.filter { byte in
            if byte == UInt8(ascii: "\""), !isEscaped { isInString.toggle() }
            isEscaped = !isEscaped && byte == UInt8(ascii: "\\")
            return isInString || byte > 0x20
        }
    }
}
