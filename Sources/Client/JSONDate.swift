#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// A date as an ISO 8601 string that decodes to an equal date. Foundation formats the whole
/// seconds, but would cut the fraction to milliseconds.
struct JSONDate: Codable {
    let date: Date

    /// The years 1 to 9999.
    private static let range = Date.distantPast..<Date(timeIntervalSince1970: 253_402_300_800)

    init(_ date: Date) { self.date = date }

    func encode(to encoder: any Encoder) throws {
        guard Self.range.contains(date) else {
            let reason = "the date is outside the years 1 to 9999"
            throw EncodingError.invalidValue(
                date.timeIntervalSince1970,
                .init(codingPath: encoder.codingPath, debugDescription: reason))
        }
        let seconds = date.timeIntervalSinceReferenceDate
        var text = Date(timeIntervalSinceReferenceDate: seconds.rounded(.down)).formatted(.iso8601)
        if seconds != seconds.rounded(.down) {
            let digits = Self.fractionDigits(of: abs(seconds))
            text = "\(text.dropLast()).\(seconds < 0 ? Self.complement(of: digits) : digits)Z"
        }
        try text.encode(to: encoder)
    }

    init(from decoder: any Decoder) throws {
        var text = try String(from: decoder)
        var digits = ""
        if let point = text.firstIndex(of: ".") {
            let fraction = text[point...].dropFirst().prefix(while: "0123456789".contains)
            digits = String(fraction)
            text.removeSubrange(point..<fraction.endIndex)
        }
        while digits.last == "0" { digits.removeLast() }
        let start = try Date(text, strategy: .iso8601).timeIntervalSinceReferenceDate
        // One decimal number is rounded once, whereas a sum would be rounded twice.
        let decimal = Int64(exactly: start).map { whole in
            whole < 0 && !digits.isEmpty
                ? "-\(-(whole + 1)).\(Self.complement(of: digits))" : "\(whole).\(digits)"
        }
        date = Date(timeIntervalSinceReferenceDate: decimal.flatMap(Double.init) ?? start)
    }

    /// The digits after the point in the shortest decimal form of a positive number.
    private static func fractionDigits(of number: Double) -> String {
        let parts = number.description.split(separator: "e")
        guard parts.count == 2, let exponent = Int(parts[1]) else {
            return String(parts[0].drop { $0 != "." }.dropFirst())
        }
        return String(repeating: "0", count: -exponent - 1) + parts[0].filter { $0 != "." }
    }

    /// Subtracts a fraction, whose last digit is not zero, from one.
    private static func complement(of digits: String) -> String {
        var values = digits.compactMap(\.wholeNumberValue).map { 9 - $0 }
        values[values.count - 1] += 1
        return values.map(String.init).joined()
    }
}
