/// The exact value of a JSON number. A `Double` cannot tell 2^53 from 2^53 + 1.
package struct JSONNumber: Hashable, Sendable {
    /// -1, 0 or 1.
    private let sign: Int
    /// The significant digits, without leading and trailing zeros. A `String` holds up to 15 of
    /// them without allocating.
    private let digits: String
    /// The magnitude is 0.`digits` times ten to this power.
    private let exponent: Int

    /// Larger exponents count as this one, which avoids an overflow.
    private static let maxExponent = 1_000_000_000_000_000

    /// - Parameter text: A well-formed decimal number, with or without an exponent, or an infinity.
    package init(_ text: some RandomAccessCollection<UInt8>) {
        guard text.last != UInt8(ascii: "y") else {
            sign = text.first == UInt8(ascii: "-") ? -1 : 1
            digits = "1"
            exponent = 2 * Self.maxExponent
            return
        }
        let mantissa = text.prefix { $0 | 0x20 != UInt8(ascii: "e") }
        let isSignificant = { (byte: UInt8) in byte > UInt8(ascii: "0") }
        guard let first = mantissa.firstIndex(where: isSignificant),
            let last = mantissa.lastIndex(where: isSignificant)
        else {
            sign = 0
            digits = ""
            exponent = 0
            return
        }
        sign = text.first == UInt8(ascii: "-") ? -1 : 1
        var digits = ""
        for byte in mantissa[first...last] where byte != UInt8(ascii: ".") {
            digits.unicodeScalars.append(Unicode.Scalar(byte))
        }
        self.digits = digits
        let point = mantissa.firstIndex(of: UInt8(ascii: ".")) ?? mantissa.endIndex
        let power = text[mantissa.endIndex...].dropFirst()
        let magnitude = power.reduce(0) { sum, byte in
            byte < UInt8(ascii: "0") ? sum : min(sum * 10 + Int(byte & 15), Self.maxExponent)
        }
        exponent =
            text.distance(from: first, to: point) + (first > point ? 1 : 0)
            + (power.first == UInt8(ascii: "-") ? -magnitude : magnitude)
    }

    /// Returns nil unless the whole text is a number in the syntax of JSON.
    package init?(validating text: [UInt8]) {
        let isNumber = unsafe text.withUnsafeBytes {
            unsafe JSONNode($0, allowsNonFinite: false).map { $0.isNumber && $0.size == text.count }
        }
        guard isNumber == true else { return nil }
        self.init(text)
    }

    /// The nearest `Double`, which may be infinite.
    package var rounded: Double {
        guard let magnitude = Double("0.\(digits)0e\(exponent)") else {
            preconditionFailure("\(digits) are not decimal digits")
        }
        return sign < 0 ? -magnitude : magnitude
    }

    /// Whether the number has no fractional part, like `1.0` and `1e3`.
    package var isInteger: Bool { digits.utf8.count <= exponent }

    /// The number as a count, at most `Int.max`; nil if it is negative or not an integer.
    package var count: Int? {
        guard sign >= 0, isInteger else { return nil }
        guard exponent <= 18 else { return .max }
        return Int("0" + digits + String(repeating: "0", count: exponent - digits.utf8.count))
    }
}

extension JSONNumber: Comparable {
    package static func < (left: Self, right: Self) -> Bool {
        guard left.sign == right.sign else { return left.sign < right.sign }
        let (low, high) = left.sign < 0 ? (right, left) : (left, right)
        return (low.exponent, low.digits) < (high.exponent, high.digits)
    }
}
