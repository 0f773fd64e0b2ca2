/// The fast path of `IngestScanner`: a check of one JSON object that builds no tokens and
/// reports no errors. It accepts only texts that `JSONTokenizer` accepts, and leaves the others
/// to it, along with rare ones: deep nesting, and escapes in a top-level name or in the key.
///
/// The unsafe reads are in `byte(at:)` and `skipPlainCharacters`; both check the length first.
@safe struct DocumentFastPath {
    private let text: UnsafeRawBufferPointer
    private var index = 0
    /// Whether the last string had an escape sequence.
    private var hasEscape = false

    /// Returns the position of the key's text, which is empty if `field` is nil. Returns nil if
    /// the document needs the general path.
    @inline(never)
    static func keyRange(in text: UnsafeRawBufferPointer, field: [UInt8]?) -> Range<Int>? {
        var reader = unsafe DocumentFastPath(text: text)
        return reader.readDocument(field: field)
    }

    private mutating func readDocument(field: [UInt8]?) -> Range<Int>? {
        var key = 0..<0
        guard skip("{") else { return nil }
        repeat {
            guard let name = readName(), !hasEscape else { return nil }
            guard let field, equals(name, field) else {
                guard skipValue() else { return nil }
                continue
            }
            guard let range = readKey() else { return nil }
            key = range
        } while skip(",")
        guard skip("}"), unsafe index == text.count, field == nil || !key.isEmpty else {
            return nil
        }
        return key
    }

    /// Reads a string without escapes, or the digits of an integer.
    private mutating func readKey() -> Range<Int>? {
        let isString = skip("\"")
        let start = index
        guard isString else { return skipInteger() ? start..<index : nil }
        return skipRestOfString() && !hasEscape ? start..<index - 1 : nil
    }

    /// Reads a member's name and the colon.
    @inline(__always)
    private mutating func readName() -> Range<Int>? {
        guard skip("\"") else { return nil }
        let start = index
        guard skipRestOfString() else { return nil }
        let end = index - 1
        return skip(":") ? start..<end : nil
    }

    private mutating func skipValue() -> Bool {
        // One bit for each open container, 1 for an object, below a leading 1.
        var open: UInt64 = 1
        while open >> 62 == 0 {
            if skip("\"") {
                guard skipRestOfString() else { return false }
            } else if skip("{") {
                if !skip("}") {
                    guard readName() != nil else { return false }
                    open = open << 1 | 1
                    continue
                }
            } else if skip("[") {
                if !skip("]") {
                    open <<= 1
                    continue
                }
            } else if !skipScalar() {
                return false
            }
            while open > 1, skip(open & 1 == 1 ? "}" : "]") { open >>= 1 }
            if open == 1 { return true }
            guard skip(","), open & 1 == 0 || readName() != nil else { return false }
        }
        return false
    }

    private mutating func skipScalar() -> Bool {
        switch byte(at: index) {
        case UInt8(ascii: "t"): return take("t") && take("r") && take("u") && take("e")
        case UInt8(ascii: "f"): return take("f") && take("a") && take("l") && take("s") && take("e")
        case UInt8(ascii: "n"): return take("n") && take("u") && take("l") && take("l")
        default:
            guard skipInteger(), !take(".") || skipDigits() else { return false }
            guard take("e") || take("E") else { return true }
            _ = take("+") || take("-")
            return skipDigits()
        }
    }

    private mutating func skipInteger() -> Bool {
        _ = take("-")
        return take("0") || skipDigits()
    }

    private mutating func skipDigits() -> Bool {
        let start = index
        while byte(at: index) &- UInt8(ascii: "0") < 10 { index &+= 1 }
        return index > start
    }

    /// Moves past the closing quote of a string whose opening quote has been read.
    private mutating func skipRestOfString() -> Bool {
        hasEscape = false
        while true {
            skipPlainCharacters()
            if take("\"") { return true }
            guard take("\\"), let length = lengthOfEscape(at: index) else { return false }
            (index, hasEscape) = (index &+ length, true)
        }
    }

    /// Moves to the next quote, backslash or control character, or to the end of the text.
    @inline(__always)
    private mutating func skipPlainCharacters() {
        while unsafe index &+ 8 <= text.count {
            let word = unsafe text.loadUnaligned(fromByteOffset: index, as: UInt64.self)
            let special = word.littleEndian.specialBytesOfJSONString
            guard special == 0 else {
                index &+= special.trailingZeroBitCount >> 3
                return
            }
            index &+= 8
        }
        while UInt64(byte(at: index)).specialBytesOfJSONString & 0xff == 0 { index &+= 1 }
    }

    /// Returns the number of bytes that follow the backslash of a valid escape sequence.
    @inline(never)
    private func lengthOfEscape(at start: Int) -> Int? {
        let first = byte(at: start)
        guard first == UInt8(ascii: "u") else { return #""\/bfnrt"#.utf8.contains(first) ? 1 : nil }
        return (1...4).allSatisfy { hexDigit(byte(at: start + $0)) != nil } ? 5 : nil
    }

    private func equals(_ range: Range<Int>, _ name: [UInt8]) -> Bool {
        range.count == name.count
            && name.indices.allSatisfy { byte(at: range.lowerBound &+ $0) == name[$0] }
    }

    /// Moves past any whitespace, and past `character` if that follows.
    @inline(__always)
    private mutating func skip(_ character: Unicode.Scalar) -> Bool {
        take(character) || byte(at: index) <= 0x20 && skipWhitespace(before: character)
    }

    @inline(never)
    private mutating func skipWhitespace(before character: Unicode.Scalar) -> Bool {
        while byte(at: index).isJSONWhitespace { index &+= 1 }
        return take(character)
    }

    @inline(__always)
    private mutating func take(_ character: Unicode.Scalar) -> Bool {
        guard byte(at: index) == UInt8(truncatingIfNeeded: character.value) else { return false }
        index &+= 1
        return true
    }

    /// Returns a byte of the text, or 0, which is valid nowhere in JSON, beyond its end.
    @inline(__always)
    private func byte(at position: Int) -> UInt8 {
        unsafe position < text.count ? text[position] : 0
    }
}

extension UInt8 {
    @inline(__always)
    var isJSONWhitespace: Bool {
        self <= 0x20 && (self == 0x20 || self == 0x0a || self == 0x0d || self == 0x09)
    }
}
