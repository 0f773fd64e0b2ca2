import CVectors
import GrepvineDistCore

/// A position in a JSON text (RFC 8259), which checks the syntax that it moves past. It builds no
/// tokens and does not allocate, and it accepts invalid UTF-8 and unpaired surrogates. After
/// `skipValue` has failed, the cursor is at the error and knows the reason.
///
/// The text must outlive the cursor. Each unsafe read checks the length first.
@safe struct JSONCursor {
    /// The text. A buffer pointer would compute its length for each byte.
    private let base: UnsafeRawPointer?
    private let count: Int
    private(set) var index = 0
    private var status = Status.plain
    /// Whether `NaN`, `Infinity` and `-Infinity` are numbers, as Python writes them.
    private let allowsNonFinite: Bool

    /// Whether the last string had escapes, or the reason for a failure. Both share one byte, so
    /// that error reporting does not slow down valid input.
    private enum Status: String {
        case plain, escaped
        case noValue = "expected a value"
        case noName = "expected a name"
        case noColon = "expected a colon"
        case openObject = "expected a comma or }"
        case openArray = "expected a comma or ]"
        case openString = "unterminated string"
        case controlCharacter = "unescaped control character in a string"
        case unknownEscape = "invalid escape sequence"
        case shortEscape = "expected four hexadecimal digits"
        case tooDeep = "nesting depth exceeds the limit of"
        case trailingText = "unexpected characters after the value"
    }

    /// Whether the last string had an escape sequence.
    @inline(__always)
    var hasEscape: Bool { status == .escaped }

    init(_ text: UnsafeRawBufferPointer, at start: Int = 0, allowsNonFinite: Bool = false) {
        self.allowsNonFinite = allowsNonFinite
        unsafe base = text.baseAddress
        count = text.count
        index = start
    }

    /// Moves past the rest of the text, and returns nil if that is one valid value.
    mutating func firstError(maxDepth: Int) -> JSONError? {
        if skipValue(maxDepth: maxDepth), finish() || fail(.trailingText) { return nil }
        if index == 0, let error = JSONError(startOf: (0..<min(count, 4)).map(byte(at:))) {
            return error
        }
        let limit = status == .tooDeep ? " \(maxDepth)" : ""
        return JSONError(reason: status.rawValue + limit, offset: index)
    }

    /// Moves past any whitespace and returns the next byte, or 0 at the end of the text.
    @inline(__always)
    mutating func peek() -> UInt8 {
        while byte(at: index).isJSONWhitespace { index &+= 1 }
        return byte(at: index)
    }

    /// Returns whether only whitespace is left.
    mutating func finish() -> Bool { peek() == 0 && index == count }

    /// Moves past any whitespace, and past `character` if that follows.
    @inline(__always)
    mutating func skip(_ character: Unicode.Scalar) -> Bool {
        take(character)
            || byte(at: index) <= 0x20 && outOfLine { $0.skipWhitespace(before: character) }
    }

    /// Reads a member's name and the colon. Returns the position of the name between its quotes.
    @inline(__always)
    mutating func readName() -> Range<Int>? {
        guard skip("\"") || fail(.noName) else { return nil }
        let start = index
        guard skipRestOfString() else { return nil }
        let end = index &- 1
        return skip(":") || fail(.noColon) ? unsafe Range(uncheckedBounds: (start, end)) : nil
    }

    /// Moves past the members of an object whose names have no escape and none of the `lengths`, a
    /// bit for each length modulo 64. Returns the next other name as `readName` does, or nil after
    /// the last member. The syntax is invalid if the object's closing brace does not follow then.
    @inline(__always)
    mutating func readName(withOneOf lengths: UInt64, maxDepth: Int) -> Range<Int>? {
        while let name = readName() {
            let length = UInt64(truncatingIfNeeded: name.upperBound &- name.lowerBound)
            if hasEscape || lengths &>> length & 1 == 1 { return name }
            guard skipValue(maxDepth: maxDepth) else { break }
            guard skip(",") else { return nil }
        }
        index = count
        return nil
    }

    /// Moves past a value whose containers are nested at most `maxDepth` deep.
    @inline(__always)
    mutating func skipValue(maxDepth: Int) -> Bool {
        if skip("\"") { return skipRestOfString() }
        let first = byte(at: index)
        guard first == UInt8(ascii: "{") || first == UInt8(ascii: "[") else {
            return outOfLine { $0.skipScalar() } || fail(.noValue)
        }
        index &+= 1
        return (maxDepth > 0 || fail(.tooDeep))
            && outOfLine {
                $0.skipItems(ofObject: first == UInt8(ascii: "{"), maxDepth: maxDepth &- 1)
            }
    }

    /// Whether an object or array begins at the cursor.
    @inline(__always)
    var isAtContainer: Bool {
        byte(at: index) == UInt8(ascii: "{") || byte(at: index) == UInt8(ascii: "[")
    }

    /// The address of the byte at the cursor, which identifies a value among all texts.
    @inline(__always)
    var address: Int { unsafe Int(bitPattern: base) &+ index }

    /// Moves past a value whose size is known from an earlier pass.
    mutating func advance(by size: Int) {
        precondition(size <= count - index, "the value ends outside the text")
        index += size
    }

    /// Returns the value that began at `start` and that the cursor has just moved past.
    @inline(__always)
    func node(from start: Int) -> JSONNode {
        unsafe JSONNode(
            start: base.unsafelyUnwrapped + start, size: index &- start, hasEscape: hasEscape)
    }

    /// Calls a function that is not inlined with a copy, so that this cursor can stay in registers.
    @inline(__always)
    mutating func outOfLine(_ body: (inout JSONCursor) -> Bool) -> Bool {
        var copy = self
        defer {
            index = copy.index
            status = copy.status
        }
        return body(&copy)
    }

    @inline(never)
    private mutating func skipItems(ofObject isObject: Bool, maxDepth: Int) -> Bool {
        let close: Unicode.Scalar = isObject ? "}" : "]"
        if skip(close) { return true }
        repeat {
            guard !isObject || readName() != nil, skipValue(maxDepth: maxDepth) else {
                return false
            }
        } while skip(",")
        return skip(close) || fail(isObject ? .openObject : .openArray)
    }

    /// With this inlined, `skipValue` would be too large for the compiler to inline it.
    @inline(never)
    private mutating func skipScalar() -> Bool {
        switch byte(at: index) {
        case UInt8(ascii: "t"): return takeWord(endingAfter: 4, with: "t", "r", "u", "e")
        case UInt8(ascii: "f"): return takeWord(endingAfter: 5, with: "a", "l", "s", "e")
        case UInt8(ascii: "n"): return takeWord(endingAfter: 4, with: "n", "u", "l", "l")
        default:
            _ = take("-")
            guard take("0") || skipDigits() else { return allowsNonFinite && skipNonFinite() }
            guard !take(".") || skipDigits() else { return false }
            guard take("e") || take("E") else { return true }
            _ = take("+") || take("-")
            return skipDigits()
        }
    }

    @inline(never)
    private mutating func skipNonFinite() -> Bool {
        let isSigned = byte(at: index &- 1) == UInt8(ascii: "-")
        let word = byte(at: index) == UInt8(ascii: "N") && !isSigned ? "NaN" : "Infinity"
        for (offset, letter) in word.utf8.enumerated() where byte(at: index + offset) != letter {
            return false
        }
        index += word.utf8.count
        return true
    }

    /// Moves past `length` bytes if these are their last four.
    @inline(__always)
    private mutating func takeWord(
        endingAfter length: Int, with first: Unicode.Scalar, _ second: Unicode.Scalar,
        _ third: Unicode.Scalar, _ fourth: Unicode.Scalar
    ) -> Bool {
        let start = index
        index &+= length &- 4
        if take(first), take(second), take(third), take(fourth) { return true }
        index = start
        return false
    }

    @inline(__always)
    private mutating func skipDigits() -> Bool {
        var end = index
        while byte(at: end) &- UInt8(ascii: "0") < 10 { end &+= 1 }
        defer { index = end }
        return end > index
    }

    /// Moves past the closing quote of a string whose opening quote has been read.
    @inline(__always)
    private mutating func skipRestOfString() -> Bool {
        status = .plain
        skipPlainCharacters()
        return take("\"") || outOfLine { $0.skipRestOfEscapedString() }
    }

    @inline(never)
    private mutating func skipRestOfEscapedString() -> Bool {
        status = .escaped
        while take("\\"), index < count {
            guard let escape = escape(at: index) else {
                index += 1
                guard byte(at: index - 1) == UInt8(ascii: "u") else { return fail(.unknownEscape) }
                while hexDigit(byte(at: index)) != nil { index += 1 }
                return fail(.shortEscape)
            }
            index &+= escape.length
            skipPlainCharacters()
            if take("\"") { return true }
        }
        return fail(index < count ? .controlCharacter : .openString)
    }

    @inline(__always)
    private mutating func fail(_ reason: Status) -> Bool {
        status = reason
        return false
    }

    /// Moves to the next quote, backslash or control character, or to the end of the text.
    @inline(__always)
    private mutating func skipPlainCharacters() {
        var end = index
        defer { index = end }
        let last = count &- 16
        guard last >= 0, let base = unsafe base else {
            while UInt64(byte(at: end)).specialBytesOfJSONString & 0xff == 0 { end &+= 1 }
            return
        }
        while end < last {
            let lanes = unsafe UInt32(grepvine_lanes_of_json(base + end))
            guard lanes == 0 else {
                end &+= lanes.trailingZeroBitCount
                return
            }
            end &+= 16
        }
        // The final block overlaps the bytes before `end`. Bit 16 stands for the end of the text.
        let lanes = unsafe Int(grepvine_lanes_of_json(base + last)) | 0x1_0000
        end &+= (lanes &>> (end &- last)).trailingZeroBitCount
    }

    /// Decodes the bytes that follow a backslash to a UTF-16 code unit. Returns nil if they are not
    /// a valid escape sequence.
    private func escape(at start: Int) -> (unit: UInt32, length: Int)? {
        let first = Unicode.Scalar(byte(at: start))
        switch first {
        case "\"", "\\", "/": return (first.value, 1)
        case "b": return (8, 1)
        case "f": return (12, 1)
        case "n": return (10, 1)
        case "r": return (13, 1)
        case "t": return (9, 1)
        case "u":
            var unit: UInt32 = 0
            for offset in 1...4 {
                guard let digit = hexDigit(byte(at: start + offset)) else { return nil }
                unit = unit << 4 | UInt32(digit)
            }
            return (unit, 5)
        default: return nil
        }
    }

    @inline(never)
    private mutating func skipWhitespace(before character: Unicode.Scalar) -> Bool {
        _ = peek()
        return take(character)
    }

    @inline(__always)
    private mutating func take(_ character: Unicode.Scalar) -> Bool {
        guard byte(at: index) == UInt8(truncatingIfNeeded: character.value) else { return false }
        index &+= 1
        return true
    }

    /// Returns a byte of the text, or 0, which is valid nowhere in JSON, outside it.
    @inline(__always)
    func byte(at position: Int) -> UInt8 {
        guard UInt(bitPattern: position) < UInt(bitPattern: count) else { return 0 }
        return unsafe base.unsafelyUnwrapped.load(fromByteOffset: position, as: UInt8.self)
    }
}

extension UInt8 {
    @inline(__always)
    var isJSONWhitespace: Bool {
        self <= 0x20 && (self == 0x20 || self == 0x0a || self == 0x0d || self == 0x09)
    }
}

/// The values of strings and numbers that the cursor has moved past, and thereby checked.
extension JSONCursor {
    /// Compares the unescaped content of a string with `other`, byte by byte. The result is
    /// negative, zero or positive. An escaped surrogate without a partner counts as U+FFFD.
    ///
    /// - Parameter range: The position of the string between its quotes.
    func compareString(at range: Range<Int>, with other: Span<UInt8>) -> Int {
        var position = range.lowerBound
        var compared = 0
        func compare(_ byte: UInt8, with other: Span<UInt8>) -> Int {
            defer { compared += 1 }
            return compared < other.count ? Int(byte) - Int(other[compared]) : 1
        }
        while position < range.upperBound {
            let first = byte(at: position)
            position += 1
            guard first == UInt8(ascii: "\\") else {
                let order = compare(first, with: other)
                if order != 0 { return order }
                continue
            }
            for byte in unescape(at: &position).flatMap(UTF8.encode)
                ?? UTF8.encodedReplacementCharacter
            {
                let order = compare(byte, with: other)
                if order != 0 { return order }
            }
        }
        return compared - other.count
    }

    /// Appends the unescaped content of a string, whose position is given without its quotes.
    func appendString(at range: Range<Int>, to output: inout [UInt8]) {
        var position = range.lowerBound
        while position < range.upperBound {
            let first = byte(at: position)
            position += 1
            if first == UInt8(ascii: "\\") {
                UTF8.encode(unescape(at: &position) ?? "\u{fffd}") { output.append($0) }
            } else {
                output.append(first)
            }
        }
    }

    /// Appends the rest of a valid text without the whitespace between its tokens.
    mutating func appendTokens(to output: inout [UInt8]) {
        while peek() != 0 {
            let start: Int = index
            repeat {
                let isString: Bool = byte(at: index) == UInt8(ascii: "\"")
                index &+= 1
                if isString { _ = skipRestOfString() }
            } while byte(at: index) > 0x20
            unsafe output += UnsafeRawBufferPointer(
                start: base.unsafelyUnwrapped + start, count: min(index, count) - start)
        }
    }

    /// Returns the position after the first unpaired surrogate in the rest of a valid text.
    func endOfLoneSurrogate() -> Int? {
        var position = index
        while position < count, let base = unsafe base {
            position +=
                unsafe grepvine_offset_of(base + position, UInt8(ascii: "\\"), count - position) + 1
            if position < count, unescape(at: &position) == nil { return position }
        }
        return nil
    }

    /// Reads the escape sequence that follows a backslash, or two that form a surrogate pair.
    /// Returns nil for a surrogate without a partner.
    private func unescape(at position: inout Int) -> Unicode.Scalar? {
        guard let (first, length) = escape(at: position) else {
            preconditionFailure("the string at \(position) was not checked")
        }
        position += length
        var value = first
        if first & 0xfc00 == 0xd800, byte(at: position) == UInt8(ascii: "\\"),
            let second = escape(at: position + 1), second.unit & 0xfc00 == 0xdc00
        {
            position += 1 + second.length
            value = 0x10000 + ((first & 0x3ff) << 10 | second.unit & 0x3ff)
        }
        return Unicode.Scalar(value)
    }

    /// Returns the `Double` that is nearest to a number. It may allocate only for a number of more
    /// than 15 digits or with an exponent.
    func number(at range: Range<Int>) -> Double {
        let isNegative = byte(at: range.lowerBound) == UInt8(ascii: "-")
        var digits = 0
        var count = 0
        var divisor = 1
        var hasPoint = false
        for position in range.dropFirst(isNegative ? 1 : 0) {
            let byte = byte(at: position)
            if byte == UInt8(ascii: ".") {
                hasPoint = true
                continue
            }
            guard byte <= UInt8(ascii: "9"), count < 15 else { return parseNumber(at: range) }
            digits = digits * 10 + Int(byte & 15)
            count += 1
            if hasPoint { divisor *= 10 }
        }
        // Both operands are exact, so the quotient is rounded correctly (Clinger, 1990).
        return Double(digits) / Double(isNegative ? -divisor : divisor)
    }

    func exactNumber(at range: Range<Int>) -> JSONNumber {
        JSONNumber(range.lazy.map { self.byte(at: $0) })
    }

    private func parseNumber(at range: Range<Int>) -> Double {
        let text = unsafe String(unsafeUninitializedCapacity: range.count) { buffer in
            unsafe buffer.initialize(fromContentsOf: range.lazy.map(byte(at:)))
        }
        guard let number = Double(text) else {
            preconditionFailure("the token at \(range) is not a number")
        }
        return number
    }
}
