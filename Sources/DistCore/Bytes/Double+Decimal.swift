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
        if magnitude < 1e15, let integer = Int64(exactly: self) { return String(integer) }
        if magnitude >= 0.001, magnitude < 1000 { return description }
        let (digits, point) = parts
        let last = point - digits.count
        let exponent = point - 1
        let isShort = last >= 0 ? magnitude < 4e18 : last > -7 || exponent.magnitude < 4
        guard !isShort else { return decimalText }
        let rest = digits.dropFirst()
        return (self < 0 ? "-" : "") + digits.prefix(1) + (rest.isEmpty ? "" : "." + rest)
            + "e" + (exponent < 0 ? "-" : "+") + String(exponent.magnitude)
    }

    /// The significant digits of a finite, nonzero number, and the position of the decimal point
    /// relative to the first digit.
    private var parts: (digits: String, point: Int) {
        let text = magnitude.description
        let exponentStart = text.firstIndex(of: "e") ?? text.endIndex
        let exponent = Int(text[exponentStart...].dropFirst()) ?? 0
        let mantissa = text[..<exponentStart].split(separator: ".")
        let integerPart = mantissa[0].drop { $0 == "0" }
        let fraction = mantissa.count > 1 ? mantissa[1] : ""
        let zeroes = integerPart.isEmpty ? fraction.prefix { $0 == "0" }.count : 0
        var digits = String(integerPart + fraction.dropFirst(zeroes))
        while digits.last == "0" { digits.removeLast() }
        return (digits, integerPart.count - zeroes + exponent)
    }
}
