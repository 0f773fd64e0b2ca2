import CVectors

/// The values of one JSON text (RFC 8259), in document order. `JSONCursor` checks the whole text
/// first, so no later call can fail.
///
/// The caller follows the structure of the document: `nextValue()` for each value, and
/// `nextMember()` or `nextElement()` before each item of a container. Strings and numbers are
/// decoded only on request, so skipping a value does not allocate.
package struct JSONReader {
    /// The start of a value.
    package enum Token: Hashable, Sendable {
        case object, array, string, number
        case bool(Bool)
        case null
    }

    let bytes: [UInt8]
    private let end: Int
    private let allowsNonFinite: Bool
    /// The position after the latest token.
    private(set) var offset: Int
    /// The position of the latest scalar or member name, including any quotes.
    private(set) var range = 0..<0

    /// Checks the syntax of a text. Its strings need not be valid UTF-8.
    ///
    /// - Parameters:
    ///   - text: The part of `bytes` to read; nil for all.
    ///   - maxDepth: The limit on the nesting of containers, and thereby on the caller's recursion.
    ///   - allowsLoneSurrogates: Whether an escaped surrogate without a partner counts as U+FFFD.
    ///   - allowsNonFinite: Whether `NaN`, `Infinity` and `-Infinity` are numbers.
    package init(
        _ bytes: [UInt8], in text: Range<Int>? = nil, maxDepth: Int,
        allowsLoneSurrogates: Bool = false, allowsNonFinite: Bool = false
    ) throws(JSONError) {
        self.allowsNonFinite = allowsNonFinite
        self.bytes = bytes
        offset = text?.lowerBound ?? 0
        end = text?.upperBound ?? bytes.count
        if let error = read({ $0.firstError(maxDepth: maxDepth) }) { throw error }
        if !allowsLoneSurrogates, let position = read({ $0.endOfLoneSurrogate() }) {
            throw JSONError(reason: "unpaired UTF-16 surrogate", offset: position)
        }
    }

    /// Reads a scalar, or the opening bracket of a container.
    package mutating func nextValue() -> Token {
        let start = valueStart
        offset = start + 1
        let first = Unicode.Scalar(bytes[start])
        if first == "{" || first == "[" { return first == "{" ? .object : .array }
        offset = start
        range = skipValue()
        return switch first {
        case "\"": .string
        case "t", "f": .bool(first == "t")
        case "n": .null
        default: .number
        }
    }

    /// Moves to the next element of the current array. Returns false after its closing bracket.
    package mutating func nextElement() -> Bool { nextItem(before: "]") }

    /// Moves to the next member of the current object and leaves its name in `string`.
    /// Returns false after the object's closing brace.
    package mutating func nextMember() -> Bool {
        guard nextItem(before: "}") else { return false }
        range = skipValue()
        offset = valueStart + 1
        return true
    }

    /// Moves past the next value, and returns its position.
    @discardableResult
    package mutating func skipValue() -> Range<Int> {
        let start = valueStart
        offset = read { cursor in
            _ = cursor.skipValue(maxDepth: .max)
            return cursor.index
        }
        return start..<offset
    }

    /// The position at which the next token starts.
    var valueStart: Int {
        var position = offset
        while bytes[position].isJSONWhitespace { position += 1 }
        return position
    }

    var isAtObject: Bool { bytes[valueStart] == UInt8(ascii: "{") }

    /// The text of the latest scalar or member name.
    package var token: ArraySlice<UInt8> { bytes[range] }

    /// The unescaped content of the latest string or member name.
    package var string: [UInt8] {
        guard hasEscape else { return Array(bytes[content]) }
        var string: [UInt8] = []
        read { $0.appendString(at: content, to: &string) }
        return string
    }

    var hasEscape: Bool { token.contains(UInt8(ascii: "\\")) }

    /// Returns whether `string` equals `text`, without allocating.
    func stringEquals(_ text: [UInt8]) -> Bool {
        read { $0.compareString(at: content, with: text.span) == 0 }
    }

    /// The latest number. It is infinite if it exceeds the range of `Double`.
    package var number: Double { read { $0.number(at: range) } }

    /// Returns a range of the text without the whitespace between its tokens.
    func compacted(_ part: Range<Int>) -> [UInt8] {
        var output: [UInt8] = []
        read(in: part) { $0.appendTokens(to: &output) }
        return output
    }

    private var content: Range<Int> { range.lowerBound + 1..<range.upperBound - 1 }

    private mutating func nextItem(before close: Unicode.Scalar) -> Bool {
        offset = valueStart
        let next = Unicode.Scalar(bytes[offset])
        if next == close || next == "," { offset += 1 }
        if next == "," { offset = valueStart }
        return next != close
    }

    /// Calls `body` with a cursor for a part of `bytes`, by default the rest of the text.
    @inline(__always)
    private func read<Result>(in part: Range<Int>? = nil, _ body: (inout JSONCursor) -> Result)
        -> Result
    {
        // The cursor does not escape.
        unsafe bytes.withUnsafeBytes { bytes in
            let text = unsafe UnsafeRawBufferPointer(rebasing: bytes[..<(part?.upperBound ?? end)])
            var cursor = unsafe JSONCursor(
                text, at: part?.lowerBound ?? offset, allowsNonFinite: allowsNonFinite)
            return body(&cursor)
        }
    }
}

extension JSONReader {
    /// Creates a reader for a schema or for a document that it checks, which must be valid UTF-8.
    init(document bytes: [UInt8], in text: Range<Int>? = nil, maxDepth: Int)
        throws(SchemaViolation)
    {
        guard bytes.span.extracting(text ?? bytes.indices).isValidUTF8 else {
            let error = JSONError(startOf: Array(bytes[text ?? bytes.indices].prefix(4)))
            throw SchemaViolation(.invalidJSON, error?.reason ?? "the text is not valid UTF-8")
        }
        do { try self.init(bytes, in: text, maxDepth: maxDepth) } catch {
            throw SchemaViolation(error)
        }
    }
}

extension Span<UInt8> {
    /// The library validates byte by byte after the first one that is not ASCII, so it gets only
    /// the stretches that have such bytes.
    fileprivate var isValidUTF8: Bool {
        func isASCII(_ block: Int) -> Bool {
            // The block lies within the span.
            unsafe block + 16 <= count
                && withUnsafeBytes {
                    unsafe grepvine_lanes_between($0.baseAddress.unsafelyUnwrapped + block, 0, 127)
                        == .max
                }
        }
        var start: Int = 0
        while start < count {
            var end: Int = start
            while end < count, !isASCII(end) { end = Swift.min(end + 16, count) }
            guard end == start || (try? UTF8Span(validating: extracting(start..<end))) != nil else {
                return false
            }
            start = end + 16
        }
        return true
    }
}
