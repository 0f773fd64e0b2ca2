/// A parser of a date with a time and a zone in ISO 8601, of which RFC 3339 is one form.
///
/// It reads calendar, ordinal and week dates, with or without hyphens and colons. The time may end
/// with its hour or minute, and its last part may have a fraction. The text must outlive it.
@safe struct ISO8601Parser {
    private let text: UnsafeRawBufferPointer
    private let count: Int
    private var index = 0

    private static let second: Int64 = 1_000_000_000

    private init(_ text: UnsafeRawBufferPointer) {
        unsafe self.text = text
        count = text.count
    }

    /// Returns the whole seconds since 1970 and the rest.
    static func parse(_ text: UnsafeRawBufferPointer) -> (seconds: Int64, nanoseconds: Int64)? {
        var parser = unsafe ISO8601Parser(text)
        guard let days = parser.readDate(),
            parser.skip("T") || parser.skip("t") || parser.skip(" "),
            let time = parser.readTime(), let zone = parser.readZone(), parser.isAtEnd
        else { return nil }
        return (days * 86_400 + time / second - zone, time % second)
    }

    /// Returns the days since 1970-01-01.
    private mutating func readDate() -> Int64? {
        guard let year = number(4, below: 10_000) else { return nil }
        let hasHyphens = skip("-")
        if skip("W") {
            guard let week = number(2, below: 54), !hasHyphens || skip("-"),
                let day = number(1, below: 8), day > 0
            else { return nil }
            // A week belongs to the year of its Thursday, and 1970 began on a Thursday.
            let newYear = Self.days(year, 1, 1)
            let thursday = newYear + (7 - newYear % 7) % 7 + 7 * (week - 1)
            return GrepvineTime.civil(thursday).year == year ? thursday + day - 4 : nil
        }
        if isDigit(at: index + 2), !isDigit(at: index + 3) {
            guard let day = number(3, below: 367) else { return nil }
            let days = Self.days(year, 1, 1) + day - 1
            return GrepvineTime.civil(days).year == year ? days : nil
        }
        guard let month = number(2, below: 13), !hasHyphens || skip("-"),
            let day = number(2, below: 32)
        else { return nil }
        let days = Self.days(year, month, day)
        return GrepvineTime.civil(days) == (year, month, day) ? days : nil
    }

    /// Returns the nanoseconds since midnight.
    private mutating func readTime() -> Int64? {
        guard let hour = number(2, below: 25) else { return nil }
        var seconds = hour * 3600
        var unit: Int64 = 3600
        while unit > 1, skip(":") || isDigit(at: index) {
            unit /= 60
            // A minute can have a leap second.
            guard let part = number(2, below: unit == 1 ? 61 : 60) else { return nil }
            seconds += part * unit
        }
        var time = seconds * Self.second
        if skip(".") || skip(",") {
            guard isDigit(at: index) else { return nil }
            var place = Self.second
            while let digit = number(1, below: 10) {
                place /= 10
                time += digit * place * unit
            }
        }
        return hour < 24 || time == 86_400 * Self.second ? time : nil
    }

    /// Returns the seconds by which the zone is ahead of UTC. SQL, Ruby and Git put a space first.
    private mutating func readZone() -> Int64? {
        _ = skip(" ")
        if skip("Z") || skip("z") || skip(word: "UTC") { return 0 }
        let isBehind = skip("-") || skip(word: "\u{2212}")
        guard isBehind || skip("+"), let hours = number(2, below: 24),
            let minutes = skip(":") || isDigit(at: index) ? number(2, below: 60) : 0
        else { return nil }
        return (hours * 60 + minutes) * (isBehind ? -60 : 60)
    }

    /// Whether nothing follows but the name of a zone (RFC 9557), as in `+01:00[Europe/Paris]`.
    private var isAtEnd: Bool {
        index == count
            || byte(at: index) == UInt8(ascii: "[") && byte(at: count - 1) == UInt8(ascii: "]")
    }

    /// The inverse of `GrepvineTime.civil`, computed one era later so that the year is positive.
    private static func days(_ year: Int64, _ month: Int64, _ day: Int64) -> Int64 {
        let marchYear: Int64 = year + (month <= 2 ? 399 : 400)
        var days: Int64 = marchYear / 4 - marchYear / 100 + marchYear / 400
        days += (153 * ((month + 9) % 12) + 2) / 5
        return days + 365 * marchYear + day - 865_566
    }

    private mutating func number(_ length: Int, below limit: Int64) -> Int64? {
        var value: Int64 = 0
        for position in index..<index + length {
            guard isDigit(at: position) else { return nil }
            value = value * 10 + Int64(byte(at: position) - UInt8(ascii: "0"))
        }
        index += length
        return value < limit ? value : nil
    }

    private mutating func skip(_ character: Unicode.Scalar) -> Bool {
        guard byte(at: index) == UInt8(ascii: character) else { return false }
        index += 1
        return true
    }

    private mutating func skip(word: String) -> Bool {
        var end = index
        for expected in word.utf8 {
            guard byte(at: end) == expected else { return false }
            end += 1
        }
        index = end
        return true
    }

    private func isDigit(at position: Int) -> Bool { byte(at: position) &- UInt8(ascii: "0") < 10 }

    /// Returns a byte of the text, or 0 beyond its end.
    private func byte(at position: Int) -> UInt8 {
        guard position < count else { return 0 }
        return unsafe text[position]
    }
}
