/// The values of strings and numbers that the cursor has moved past, and thereby checked.
extension JSONCursor {
    /// Compares the unescaped content of a string with `other`, byte by byte. The result is
    /// negative, zero or positive. An escaped surrogate without a partner counts as U+FFFD.
    ///
    /// - Parameter range: The position of the string between its quotes.
    func compareString(at range: Range<Int>, with other: Span<UInt8>) -> Int {
        var (position, compared) = (range.lowerBound, 0)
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
            for byte in UTF8.encode(unescape(at: &position)) ?? UTF8.encodedReplacementCharacter {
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
                UTF8.encode(unescape(at: &position)) { output.append($0) }
            } else {
                output.append(first)
            }
        }
    }

    /// Appends the rest of a valid text without the whitespace between its tokens.
    mutating func appendTokens(to output: inout [UInt8]) {
        while peek() != 0 {
            let (start, first) = (index, Unicode.Scalar(byte(at: index)))
            if skip(first), first == "\"" { _ = skipRestOfString() }
            for position in start..<index { output.append(byte(at: position)) }
        }
    }

    /// Reads the escape sequence that follows a backslash, or two that form a surrogate pair.
    private func unescape(at position: inout Int) -> Unicode.Scalar {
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
        return Unicode.Scalar(value) ?? "\u{fffd}"
    }

    /// Returns the `Double` that is nearest to a number. It may allocate only for a number of more
    /// than 15 digits or with an exponent.
    func number(at range: Range<Int>) -> Double {
        let isNegative = byte(at: range.lowerBound) == UInt8(ascii: "-")
        var (digits, count, divisor, hasPoint) = (0, 0, 1, false)
        for position in range.dropFirst(isNegative ? 1 : 0) {
            let byte = byte(at: position)
            if byte == UInt8(ascii: ".") {
                hasPoint = true
                continue
            }
            guard byte <= UInt8(ascii: "9"), count < 15 else { return parseNumber(at: range) }
            (digits, count) = (digits * 10 + Int(byte & 15), count + 1)
            if hasPoint { divisor *= 10 }
        }
        // Both operands are exact, so the quotient is rounded correctly (Clinger, 1990).
        return Double(isNegative ? -digits : digits) / Double(divisor)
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
