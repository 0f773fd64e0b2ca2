import GrepvineDistCore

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
            let digits = String(seconds.decimalText.drop { $0 != "." }.dropFirst())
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

    /// Subtracts a fraction, whose last digit is not zero, from one.
    private static func complement(of digits: String) -> String {
        var values = digits.compactMap(\.wholeNumberValue).map { 9 - $0 }
        values[values.count - 1] += 1
        return values.map(String.init).joined()
    }
}
