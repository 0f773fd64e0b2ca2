import GrepvineDistCore

extension Int64 {
    /// Parses an integer in Redis's canonical form: an optional minus sign and digits without
    /// leading zeros.
    package init?(decimal text: ArraySlice<UInt8>) {
        let isNegative = text.first == UInt8(ascii: "-")
        let start = text.startIndex + (isNegative ? 1 : 0)
        // Nineteen digits cannot overflow an unsigned number.
        guard (1...19).contains(text.endIndex - start),
            text[start] != UInt8(ascii: "0") || text.count == 1
        else { return nil }
        var magnitude: UInt64 = 0
        for index in start..<text.endIndex {
            let digit = text[index] &- UInt8(ascii: "0")
            guard digit < 10 else { return nil }
            magnitude = magnitude * 10 + UInt64(digit)
        }
        guard magnitude <= UInt64(Int64.max) + (isNegative ? 1 : 0) else { return nil }
        self.init(truncatingIfNeeded: isNegative ? 0 &- magnitude : magnitude)
    }

    package init?(decimal text: [UInt8]) { self.init(decimal: text[...]) }

    /// The canonical decimal form.
    var decimal: [UInt8] {
        var digits: [UInt8] = []
        digits.reserveCapacity(20)
        if self < 0 { digits.append(UInt8(ascii: "-")) }
        digits.append(decimal: magnitude)
        return digits
    }
}

extension [UInt8] {
    mutating func append(decimal number: UInt64) {
        var low = count
        var rest = number
        repeat {
            append(UInt8(ascii: "0") + UInt8(truncatingIfNeeded: rest % 10))
            rest /= 10
        } while rest > 0
        var high = count - 1
        while low < high {
            swapAt(low, high)
            low += 1
            high -= 1
        }
    }
}

extension Double {
    /// Parses a finite decimal number without surrounding spaces.
    package init?(decimal text: ArraySlice<UInt8>) {
        if let number = Double(digits: text) {
            self = number
            return
        }
        guard (1...512).contains(text.count),
            text.allSatisfy({ (48...57).contains($0) || "+-.eE".utf8.contains($0) }),
            let number = Double(String(decoding: text, as: UTF8.self)), number.isFinite
        else { return nil }
        self = number
    }

    package init?(decimal text: [UInt8]) { self.init(decimal: text[...]) }

    /// Parses digits with an optional minus sign and point, if they form an integer below 2^53.
    init?(digits text: ArraySlice<UInt8>) {
        guard (1...18).contains(text.count) else { return nil }
        let isNegative: Bool = text.first == UInt8(ascii: "-")
        var number: Int = 0
        var divisor: Int = 0
        for index in text.startIndex + (isNegative ? 1 : 0)..<text.endIndex {
            let digit: UInt8 = text[index] &- UInt8(ascii: "0")
            if digit < 10 {
                number = number &* 10 &+ Int(digit)
                divisor &*= 10
            } else {
                guard text[index] == UInt8(ascii: "."), divisor == 0 else { return nil }
                divisor = 1
            }
        }
        guard number < 1 << 53, text[text.endIndex - 1] >= UInt8(ascii: "0") else { return nil }
        // Both operands are exact, so the quotient is rounded correctly (Clinger, 1990).
        self = Double(number) / Double(isNegative ? -max(1, divisor) : max(1, divisor))
    }
}

/// A decimal fixed-point number for INCRBYFLOAT and HINCRBYFLOAT. Applications use these commands
/// for money, so 0.1 + 0.2 must be exactly 0.3.
struct FixedPointDecimal {
    private var digits: Int64 = 0
    /// The number of digits after the decimal point.
    private var scale = 0

    /// The maximum number of fractional digits, the same as Redis prints.
    private static let maxScale = 17

    /// Returns nil if the text is not a number, or its digits do not fit into an `Int64` or exceed
    /// `maxScale`.
    init?(_ text: [UInt8]) {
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
                    exponent.magnitude <= UInt(2 * Self.maxScale)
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
        guard scale <= Self.maxScale else { return nil }
        if isNegative { digits = -digits }
    }

    /// Multiplies the digits by 10 to the power of `count`. Returns false on overflow.
    private mutating func shift(by count: Int) -> Bool {
        for _ in 0..<count {
            let (product, didOverflow) = digits.multipliedReportingOverflow(by: 10)
            guard !didOverflow else { return false }
            digits = product
        }
        return true
    }

    /// Returns the exact sum, or nil on overflow.
    static func + (left: Self, right: Self) -> Self? {
        var (sum, other) = left.scale >= right.scale ? (left, right) : (right, left)
        guard other.shift(by: sum.scale - other.scale) else { return nil }
        let (digits, didOverflow) = sum.digits.addingReportingOverflow(other.digits)
        guard !didOverflow else { return nil }
        sum.digits = digits
        return sum
    }

    var text: String {
        var text = digits.fixedPoint(decimals: scale)
        while text.last == "0" { text.removeLast() }
        return text.last == "." ? String(text.dropLast()) : text
    }

    /// Returns the exact sum of two decimal strings, or the floating-point `sum` if the exact one
    /// cannot be represented.
    static func sum(_ one: [UInt8], _ other: [UInt8], fallback sum: Double) -> [UInt8] {
        guard let one = Self(one), let other = Self(other), let exact = one + other else {
            return Array(sum.decimalText.utf8)
        }
        return Array(exact.text.utf8)
    }
}
