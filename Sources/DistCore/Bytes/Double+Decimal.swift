extension Double {
    /// The shortest decimal text that round-trips, without an exponent, as Redis formats the result
    /// of INCRBYFLOAT.
    package var decimalText: String {
        guard isFinite else { return self < 0 ? "-inf" : "inf" }
        let text = description
        guard text.contains("e") else {
            return text.hasSuffix(".0") ? String(text.dropLast(2)) : text
        }
        let sign = self < 0 ? "-" : ""
        let (digits, point) = parts
        if point <= 0 { return sign + "0." + String(repeating: "0", count: -point) + digits }
        if point >= digits.count {
            return sign + digits + String(repeating: "0", count: point - digits.count)
        }
        return sign + digits.prefix(point) + "." + digits.dropFirst(point)
    }

    /// The number as text, with an exponent where that is shorter, as Redis formats sorted set
    /// scores.
    package var shortestText: String {
        guard isFinite, magnitude > 0 else { return decimalText }
        // Most scores are in these ranges, where an exponent is never shorter.
        if magnitude < 0x1p53, let integer = Int64(exactly: self) { return String(integer) }
        if magnitude >= 0.001, magnitude < 1e15, case let text = description,
            magnitude < 10_000 || text.utf8.suffix(7).contains(UInt8(ascii: "."))
        {
            return text
        }
        let (digits, point) = parts
        let last = point - digits.count
        let exponent = point - 1
        let isShort = last >= 0 ? magnitude < 4e18 : last > -7 || exponent.magnitude < 4
        guard !isShort else { return decimalText }
        let rest = digits.dropFirst()
        return (self < 0 ? "-" : "") + digits.prefix(1) + (rest.isEmpty ? "" : "." + rest)
            + "e" + (exponent < 0 ? "-" : "+") + String(exponent.magnitude)
    }

    /// Returns true only for a text that is the `shortestText` of its number, and for nearly all
    /// such texts that occur: those with up to 15 digits, of which up to six follow the point.
    package static func isShortestText(_ text: RawSpan) -> Bool {
        let count: Int = text.byteCount
        let zero: UInt8 = UInt8(ascii: "0")
        let start: Int = count > 0 && text[0] == UInt8(ascii: "-") ? 1 : 0
        var point: Int = count
        for index in start..<count where text[index] &- zero > 9 {
            guard text[index] == UInt8(ascii: "."), point == count else { return false }
            point = index
        }
        guard point > start, count - start <= (point == count ? 15 : 16) else { return false }
        if point == count { return text[start] != zero || count == 1 }
        guard (2...7).contains(count - point), text[count - 1] != zero else { return false }
        guard text[start] == zero else { return true }
        // A number below 0.001 may have an exponent.
        return point == start + 1
            && (point + 1..<min(count, point + 4)).contains { text[$0] != zero }
    }

    /// The significant digits of a finite, nonzero number, and the position of the decimal point
    /// relative to the first digit.
    private var parts: (digits: String, point: Int) {
        let text: [UInt8] = Array(magnitude.description.utf8)
        let zero: UInt8 = UInt8(ascii: "0")
        var digits: [UInt8] = Array(text.prefix { $0 != UInt8(ascii: "e") })
        let exponent = Int(String(decoding: text.dropFirst(digits.count + 1), as: UTF8.self)) ?? 0
        let point: Int = digits.firstIndex(of: UInt8(ascii: ".")) ?? digits.count
        if point < digits.count { digits.remove(at: point) }
        while digits.last == zero { digits.removeLast() }
        let significant: ArraySlice<UInt8> = digits.drop { $0 == zero }
        return (
            String(decoding: significant, as: UTF8.self), point - significant.startIndex + exponent
        )
    }
}
