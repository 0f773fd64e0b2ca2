import GrepvineDistCore

/// The state of the search for the end of a JSON value that continues after its first line.
///
/// The first line may instead be a truncated line of NDJSON. The value is therefore interrupted by
/// an unindented `{` at a place where JSON allows no value.
struct MultilineScanner: Sendable {
    enum Outcome { case open, closed, interrupted }

    /// The number of line feeds that have been read.
    private(set) var lineCount = 0
    /// The amount of whitespace at the start of the current line.
    private(set) var indentation = 0
    /// Whether a line after the first has any text.
    private(set) var hasSecondLine = false
    /// Whether all those lines begin with an unindented `{`, as lines of NDJSON do.
    private(set) var resemblesNDJSON = true
    private let firstIndentation: Int
    private var isAtLineStart = false
    private var depth = 0
    /// A bit for each of the 64 innermost containers, which is set for an array.
    private var arrays: UInt64 = 0
    private var isInString = false
    private var isEscaped = false
    /// The last byte that is neither whitespace nor inside a string.
    private var last: UInt8 = 0

    /// Returns nil unless a line, which is given without its end, leaves a container open.
    init?(firstLine: ArraySlice<UInt8>, indentation: Int) {
        firstIndentation = indentation
        for byte in firstLine { read(byte) }
        guard depth > 0, !isInString else { return nil }
        endLine()
    }

    /// Reads through the closing bracket, or up to the `{` that interrupts the value.
    mutating func scan(_ input: RawSpan) -> (count: Int, outcome: Outcome) {
        for index in 0..<input.byteCount {
            let byte = input[index]
            if byte == UInt8(ascii: "\n") {
                endLine()
                continue
            }
            if isAtLineStart {
                if byte.isJSONWhitespace {
                    indentation += 1
                    continue
                }
                let startsDocument = byte == UInt8(ascii: "{") && indentation <= firstIndentation
                if startsDocument, !expectsValue { return (index, .interrupted) }
                isAtLineStart = false
                hasSecondLine = true
                resemblesNDJSON = resemblesNDJSON && startsDocument
            }
            read(byte)
            if depth == 0 { return (index + 1, .closed) }
        }
        return (input.byteCount, .open)
    }

    private var expectsValue: Bool {
        last == UInt8(ascii: ":") || last == UInt8(ascii: "[")
            || last == UInt8(ascii: ",") && arrays & 1 == 1
    }

    /// A string cannot contain a line feed, so a missing quote affects only its own line.
    private mutating func endLine() {
        lineCount += 1
        indentation = 0
        isAtLineStart = true
        isInString = false
        isEscaped = false
    }

    private mutating func read(_ byte: UInt8) {
        if isInString {
            isInString = isEscaped || byte != UInt8(ascii: "\"")
            isEscaped = !isEscaped && byte == UInt8(ascii: "\\")
            return
        }
        switch byte {
        case UInt8(ascii: "\""): isInString = true
        case UInt8(ascii: "{"), UInt8(ascii: "["):
            depth += 1
            arrays = arrays << 1 | (byte == UInt8(ascii: "[") ? 1 : 0)
        case UInt8(ascii: "}"), UInt8(ascii: "]"):
            depth = max(0, depth - 1)
            arrays >>= 1
        default: break
        }
        if !byte.isJSONWhitespace { last = byte }
    }
}
