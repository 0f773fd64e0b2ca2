import GrepvineDistCore

/// The parts of a date and time as text. Fields are not checked against the calendar.
enum ISO8601 {
    static func digits(_ number: some BinaryInteger, _ count: Int = 2) -> String {
        let text = String(number)
        return String(repeating: "0", count: max(0, count - text.utf8.count)) + text
    }

    static func date(_ year: UInt64, _ month: UInt64, _ day: UInt64) -> String {
        "\(digits(year, 4))-\(digits(month))-\(digits(day))"
    }

    static func time(_ hour: UInt64, _ minute: UInt64, _ second: UInt64, microseconds: UInt64)
        -> String
    {
        "\(digits(hour)):\(digits(minute)):\(digits(second))\(fraction(microseconds))"
    }

    static func offset(seconds: Int) -> String {
        let (sign, minutes) = (seconds < 0 ? "-" : "+", abs(seconds) / 60)
        return seconds == 0 ? "Z" : "\(sign)\(digits(minutes / 60)):\(digits(minutes % 60))"
    }

    /// Formats a Unix time in UTC. Returns nil outside the years 0 to 9999.
    static func timestamp(seconds: Int, microseconds: UInt64) -> String? {
        guard (-62_167_219_200..<253_402_300_800).contains(seconds) else { return nil }
        let text = GrepvineTime(milliseconds: Int64(seconds) * 1000).rfc3339
        return "\(text.prefix(19))\(fraction(microseconds))Z"
    }

    private static func fraction(_ microseconds: UInt64) -> String {
        microseconds == 0 ? "" : "." + digits(microseconds, 6)
    }
}
