/// Returns the value of an ASCII hexadecimal digit, or nil for any other byte.
package func hexDigit(_ byte: UInt8) -> UInt8? {
    switch byte {
    case UInt8(ascii: "0")...UInt8(ascii: "9"): byte - UInt8(ascii: "0")
    case UInt8(ascii: "a")...UInt8(ascii: "f"): byte - UInt8(ascii: "a") + 10
    case UInt8(ascii: "A")...UInt8(ascii: "F"): byte - UInt8(ascii: "A") + 10
    default: nil
    }
}

/// Removes percent-encoding. Returns nil if an escape is malformed.
package func percentDecoded(_ text: Substring.UTF8View, plusIsSpace: Bool = false) -> [UInt8]? {
    var bytes: [UInt8] = []
    var rest = text.makeIterator()
    while let byte = rest.next() {
        if byte == UInt8(ascii: "%") {
            guard let high = rest.next().flatMap(hexDigit), let low = rest.next().flatMap(hexDigit)
            else { return nil }
            bytes.append(high << 4 | low)
        } else {
            bytes.append(plusIsSpace && byte == UInt8(ascii: "+") ? UInt8(ascii: " ") : byte)
        }
    }
    return bytes
}

extension [UInt8] {
    /// Decodes pairs of hexadecimal digits. Returns nil for any other text.
    package init?(hexadecimal text: some StringProtocol) {
        self = []
        var digits = text.utf8.makeIterator()
        while let first = digits.next() {
            guard let high = hexDigit(first), let low = digits.next().flatMap(hexDigit) else {
                return nil
            }
            append(high << 4 | low)
        }
    }

    /// The bytes as lowercase hexadecimal digits.
    package var hexadecimal: String {
        let digits = [UInt8]("0123456789abcdef".utf8)
        return String(
            decoding: flatMap { [digits[Int($0 >> 4)], digits[Int($0 & 15)]] }, as: UTF8.self)
    }
}
