import GrepvineDistCore

/// A pull tokenizer for one JSON text (RFC 8259). Any input yields tokens or an error.
///
/// The caller follows the structure of the document: `nextValue()` for each value, `nextMember()`
/// or `nextElement()` before each item of a container, and `finish()` at the end. Strings and
/// numbers are checked as they are read but decoded only on request, so skipping a value does not
/// allocate. Strings are not checked for valid UTF-8.
package struct JSONTokenizer {
    /// The start of a value.
    package enum Token: Hashable, Sendable {
        case object
        case array
        /// The content is in `string`.
        case string
        /// The value is in `number`.
        case number
        case bool(Bool)
        case null
    }

    /// Deviations from strict JSON.
    package struct Options: OptionSet, Sendable {
        package let rawValue: UInt8

        package init(rawValue: UInt8) { self.rawValue = rawValue }

        /// Treats `// …` and `/* … */` as whitespace.
        package static var comments: Options { Options(rawValue: 1) }
        /// Accepts a comma after the last item of a container.
        package static var trailingCommas: Options { Options(rawValue: 2) }
        /// Decodes an escaped surrogate without a partner as U+FFFD.
        package static var loneSurrogates: Options { Options(rawValue: 4) }
    }

    private let bytes: [UInt8]
    private let maxDepth: Int
    private let options: Options
    private var index = 0
    private var end: Int
    private var depth = 0
    /// True between an opening bracket and the first item, where no comma is expected.
    private var isAtFirstItem = false
    /// The position of the latest string, member name or number, including any quotes.
    package private(set) var range = 0..<0

    /// `maxDepth` limits the nesting of containers, and thereby the caller's recursion.
    package init(_ bytes: [UInt8], maxDepth: Int, options: Options = []) {
        self.bytes = bytes
        self.maxDepth = maxDepth
        self.options = options
        end = bytes.count
    }

    /// Starts on another JSON text, which occupies `text` in the same buffer.
    package mutating func restart(at text: Range<Int>) {
        (index, end, depth, isAtFirstItem) = (text.lowerBound, text.upperBound, 0, false)
    }

    /// The position after the latest token.
    package var offset: Int { index }

    /// Reads a scalar, or the opening bracket of a container.
    package mutating func nextValue() throws(JSONError) -> Token {
        skipWhitespace()
        switch peek {
        case UInt8(ascii: "{"): return try open(.object)
        case UInt8(ascii: "["): return try open(.array)
        case UInt8(ascii: "t"): return try literal("true", .bool(true))
        case UInt8(ascii: "f"): return try literal("false", .bool(false))
        case UInt8(ascii: "n"): return try literal("null", .null)
        case UInt8(ascii: "\""):
            try scanString()
            return .string
        default:
            try scanNumber()
            return .number
        }
    }

    /// Moves to the next element of the current array. Returns false after its closing bracket.
    package mutating func nextElement() throws(JSONError) -> Bool {
        try nextItem(before: UInt8(ascii: "]"), orFail: "expected a comma or ]")
    }

    /// Moves to the next member of the current object and leaves its name in `string`.
    /// Returns false after the object's closing brace.
    package mutating func nextMember() throws(JSONError) -> Bool {
        guard try nextItem(before: UInt8(ascii: "}"), orFail: "expected a comma or }") else {
            return false
        }
        guard peek == UInt8(ascii: "\"") else { throw failure("expected a name") }
        try scanString()
        skipWhitespace()
        guard skip(UInt8(ascii: ":")) else { throw failure("expected a colon") }
        return true
    }

    /// Checks that only whitespace follows the top-level value.
    package mutating func finish() throws(JSONError) {
        skipWhitespace()
        guard index == end else { throw failure("unexpected characters after the value") }
    }

    /// The unescaped content of the string or member name that was just read.
    package var string: [UInt8] {
        let raw = bytes[range.lowerBound + 1..<range.upperBound - 1]
        guard raw.contains(UInt8(ascii: "\\")) else { return Array(raw) }
        var content: [UInt8] = []
        var cursor = self
        cursor.index = raw.startIndex
        while cursor.index < raw.endIndex {
            let byte = bytes[cursor.index]
            cursor.index += 1
            if byte != UInt8(ascii: "\\") {
                content.append(byte)
            } else if let scalar = try? cursor.escape() {
                // `scanString()` has checked every escape, so none is dropped here.
                content += UTF8.encode(scalar) ?? UTF8.encodedReplacementCharacter
            }
        }
        return content
    }

    /// Returns whether `string` equals `text`. It allocates only if there are escape sequences.
    package func stringEquals(_ text: [UInt8]) -> Bool {
        let start = range.lowerBound + 1
        // The content can differ from the raw bytes only from the first backslash on.
        for offset in 0..<range.count - 2 {
            let byte = bytes[start + offset]
            if byte == UInt8(ascii: "\\") { return string == text }
            guard offset < text.count, byte == text[offset] else { return false }
        }
        return range.count - 2 == text.count
    }

    /// Appends the text of the number that was just read, unless it has a fraction or an exponent.
    package func appendInteger(to output: inout [UInt8]) {
        let text = bytes[range]
        if text.dropFirst().allSatisfy({ $0 &- UInt8(ascii: "0") < 10 }) { output += text }
    }

    /// The number that was just read. It is infinite if it exceeds the range of `Double`.
    package var number: Double {
        guard let number = Double(String(decoding: bytes[range], as: UTF8.self)) else {
            preconditionFailure("the token at \(range) is not a number")
        }
        return number
    }

    /// The number that was just read, or nil if it is not written as a 64-bit integer.
    package var integer: Int64? { Int64(String(decoding: bytes[range], as: UTF8.self)) }

    private mutating func open(_ container: Token) throws(JSONError) -> Token {
        index += 1
        depth += 1
        guard depth <= maxDepth else {
            throw failure("nesting depth exceeds the limit of \(maxDepth)")
        }
        isAtFirstItem = true
        return container
    }

    private mutating func nextItem(
        before close: UInt8, orFail reason: String
    ) throws(JSONError) -> Bool {
        skipWhitespace()
        if isAtFirstItem {
            isAtFirstItem = false
            guard peek == close else { return true }
        } else if skip(UInt8(ascii: ",")) {
            skipWhitespace()
            guard peek == close, options.contains(.trailingCommas) else { return true }
        }
        guard skip(close) else { throw failure(reason) }
        depth -= 1
        return false
    }

    private mutating func literal(_ text: String, _ token: Token) throws(JSONError) -> Token {
        guard bytes[index..<end].starts(with: text.utf8) else { throw failure("expected a value") }
        index += text.utf8.count
        return token
    }

    private mutating func scanNumber() throws(JSONError) {
        let start = index
        _ = skip(UInt8(ascii: "-"))
        if !skip(UInt8(ascii: "0")) { try scanDigits() }
        if skip(UInt8(ascii: ".")) { try scanDigits() }
        if skip(UInt8(ascii: "e")) || skip(UInt8(ascii: "E")) {
            _ = skip(UInt8(ascii: "+")) || skip(UInt8(ascii: "-"))
            try scanDigits()
        }
        range = start..<index
    }

    private mutating func scanDigits() throws(JSONError) {
        let start = index
        while let byte = peek, byte >= UInt8(ascii: "0"), byte <= UInt8(ascii: "9") { index += 1 }
        guard index > start else { throw failure("expected a value") }
    }

    private mutating func scanString() throws(JSONError) {
        let start = index
        index += 1
        while true {
            skipPlainCharacters()
            guard let byte = peek else { break }
            guard byte >= 0x20 else { throw failure("unescaped control character in a string") }
            index += 1
            if byte == UInt8(ascii: "\"") {
                range = start..<index
                return
            }
            if byte == UInt8(ascii: "\\") { _ = try escape() }
        }
        throw failure("unterminated string")
    }

    /// Moves towards the next quote, backslash or control character, eight bytes at a time.
    @inline(__always)
    private mutating func skipPlainCharacters() {
        var position = index
        while position + 8 <= end {
            let word = unsafe bytes.span.bytes.loadUInt64(position)
            let special = word.littleEndian.specialBytesOfJSONString
            position += special.trailingZeroBitCount / 8
            if special != 0 { break }
        }
        index = position
    }

    /// Reads the rest of an escape sequence, after its backslash.
    private mutating func escape() throws(JSONError) -> Unicode.Scalar {
        guard let byte = peek else { throw failure("unterminated string") }
        index += 1
        switch byte {
        case UInt8(ascii: "\""), UInt8(ascii: "\\"), UInt8(ascii: "/"): return Unicode.Scalar(byte)
        case UInt8(ascii: "b"): return "\u{8}"
        case UInt8(ascii: "f"): return "\u{c}"
        case UInt8(ascii: "n"): return "\n"
        case UInt8(ascii: "r"): return "\r"
        case UInt8(ascii: "t"): return "\t"
        case UInt8(ascii: "u"): return try unicodeEscape()
        default: throw failure("invalid escape sequence")
        }
    }

    /// Reads the digits after `\u`, and a second escape if the two form a surrogate pair.
    private mutating func unicodeEscape() throws(JSONError) -> Unicode.Scalar {
        let first = try codeUnit()
        if let scalar = Unicode.Scalar(first) { return scalar }
        let afterFirst = index
        if first < 0xdc00, skip(UInt8(ascii: "\\")), skip(UInt8(ascii: "u")) {
            let second = try codeUnit()
            if second & 0xfc00 == 0xdc00,
                let scalar = Unicode.Scalar(0x10000 + ((first & 0x3ff) << 10 | second & 0x3ff))
            {
                return scalar
            }
        }
        guard options.contains(.loneSurrogates) else { throw failure("unpaired UTF-16 surrogate") }
        index = afterFirst
        return "\u{fffd}"
    }

    private mutating func codeUnit() throws(JSONError) -> UInt32 {
        var unit: UInt32 = 0
        for _ in 0..<4 {
            guard let digit = peek.flatMap(hexDigit) else {
                throw failure("expected four hexadecimal digits")
            }
            unit = unit << 4 | UInt32(digit)
            index += 1
        }
        return unit
    }

    @inline(__always)
    private mutating func skipWhitespace() {
        while let byte = peek {
            switch byte {
            case 0x20, 0x09, 0x0a, 0x0d: index += 1
            case UInt8(ascii: "/"): guard skipComment() else { return }
            default: return
            }
        }
    }

    /// Returns false, without moving, unless a complete and permitted comment starts here.
    private mutating func skipComment() -> Bool {
        guard options.contains(.comments) else { return false }
        let rest = bytes[index..<end]
        if rest.starts(with: "//".utf8) {
            index = rest.firstIndex(of: UInt8(ascii: "\n")) ?? end
            return true
        }
        guard rest.starts(with: "/*".utf8),
            let close = rest.indices.dropFirst(2).first(where: {
                rest[$0...].starts(with: "*/".utf8)
            }
            )
        else { return false }
        index = close + 2
        return true
    }

    private var peek: UInt8? { index < end ? bytes[index] : nil }

    private mutating func skip(_ byte: UInt8) -> Bool {
        guard peek == byte else { return false }
        index += 1
        return true
    }

    private func failure(_ reason: String) -> JSONError { JSONError(reason: reason, offset: index) }
}
