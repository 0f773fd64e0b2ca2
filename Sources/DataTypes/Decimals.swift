import GrepvineDistCore

extension Int64 {
    /// A number as Redis writes it: digits without zeroes in front, and perhaps a minus sign.
    package init?(decimal text: [UInt8]) {
        guard (1...20).contains(text.count), text[0] != UInt8(ascii: "+"),
            let number = Int64(String(decoding: text, as: UTF8.self)),
            String(number).utf8.elementsEqual(text)
        else { return nil }
        self = number
    }
}

extension Double {
    /// A finite number in decimal digits, without spaces around it.
    package init?(decimal text: [UInt8]) {
        guard (1...512).contains(text.count),
            text.allSatisfy(Self.isOfDecimal),
            let number = Double(String(decoding: text, as: UTF8.self)), number.isFinite
        else { return nil }
        self = number
    }

    private static func isOfDecimal(_ byte: UInt8) -> Bool {
        switch byte {
        case UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "+"), UInt8(ascii: "-"),
            UInt8(ascii: "."), UInt8(ascii: "e"), UInt8(ascii: "E"):
            true
        default: false
        }
    }
}

/// A number by its decimal digits, so that 0.1 and 0.2 are 0.3: people count money with it.
struct DecimalDigits {
    private var digits: Int64
    /// So many of the digits stand behind the point.
    private var scale: Int

    /// As many as Redis writes.
    private static let longestScale = 17

    /// Nil for what is no number, or has more digits than a word.
    init?(_ text: [UInt8]) {
        (digits, scale) = (0, 0)
        var isFraction = false
        var rest = text[...]
        let isNegative = rest.first == UInt8(ascii: "-")
        if isNegative || rest.first == UInt8(ascii: "+") { rest.removeFirst() }
        while let byte = rest.popFirst() {
            switch byte {
            case UInt8(ascii: "0")...UInt8(ascii: "9"):
                guard shift(by: 1), !digits.addingReportingOverflow(Int64(byte) - 48).overflow
                else { return nil }
                digits += Int64(byte) - 48
                if isFraction { scale += 1 }
            case UInt8(ascii: ".") where !isFraction: isFraction = true
            case UInt8(ascii: "e"), UInt8(ascii: "E"):
                guard let exponent = Int(String(decoding: rest, as: UTF8.self)),
                    abs(exponent) <= 2 * Self.longestScale
                else { return nil }
                scale -= exponent
                rest = []
            default: return nil
            }
        }
        if scale < 0 {
            guard shift(by: -scale) else { return nil }
            scale = 0
        }
        guard scale <= Self.longestScale else { return nil }
        if isNegative { digits = -digits }
    }

    /// Adds zeroes at the end. False when there is no room for them.
    private mutating func shift(by count: Int) -> Bool {
        for _ in 0..<count {
            let (product, isTooLong) = digits.multipliedReportingOverflow(by: 10)
            guard !isTooLong else { return false }
            digits = product
        }
        return true
    }

    /// Nil when it has more digits than a word.
    static func + (left: Self, right: Self) -> Self? {
        var (sum, other) = left.scale >= right.scale ? (left, right) : (right, left)
        guard other.shift(by: sum.scale - other.scale) else { return nil }
        let (digits, isTooLong) = sum.digits.addingReportingOverflow(other.digits)
        guard !isTooLong else { return nil }
        sum.digits = digits
        return sum
    }

    var text: String {
        let all = String(digits.magnitude)
        let padded = String(repeating: "0", count: max(0, scale + 1 - all.count)) + all
        var fraction = padded.suffix(scale)
        while fraction.last == "0" { fraction.removeLast() }
        return (digits < 0 ? "-" : "") + padded.dropLast(scale)
            + (fraction.isEmpty ? "" : "." + fraction)
    }

    /// The sum of two numbers, exact where that is possible.
    static func sum(_ one: [UInt8], _ other: [UInt8], orAbout sum: Double) -> [UInt8] {
        guard let one = Self(one), let other = Self(other), let exact = one + other else {
            return Array(sum.decimal.utf8)
        }
        return Array(exact.text.utf8)
    }
}
