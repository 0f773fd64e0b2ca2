extension GrepvineTime {
    /// The time in UTC, such as `2026-01-02T03:04:05.678Z`. Valid only for the years 0 to 9999.
    package var rfc3339: String {
        let day = 86_400_000 as Int64
        let days = milliseconds >= 0 ? milliseconds / day : (milliseconds + 1) / day - 1
        let (year, month, dayOfMonth) = Self.civil(days)
        let rest = (milliseconds % day + day) % day
        let date = "\(Self.digits(year, 4))-\(Self.digits(month, 2))-\(Self.digits(dayOfMonth, 2))"
        let hours = Self.digits(rest / 3_600_000, 2)
        let minutes = Self.digits(rest / 60_000 % 60, 2)
        let seconds = Self.digits(rest / 1000 % 60, 2)
        return "\(date)T\(hours):\(minutes):\(seconds).\(Self.digits(rest % 1000, 3))Z"
    }

    /// Parses a time such as `2026-01-02T03:04:05Z`, or another form of `ISO8601Parser`. The
    /// zone is required, and digits beyond milliseconds are ignored.
    package init?(rfc3339 text: String) {
        let time = unsafe Array(text.utf8).withUnsafeBytes { unsafe ISO8601Parser.parse($0) }
        guard let time else { return nil }
        self.init(milliseconds: time.seconds * 1000 + time.nanoseconds / 1_000_000)
    }

    /// Converts days since 1970-01-01 to a proleptic Gregorian date. The calculation starts years
    /// in March, so that the leap day comes last; an era is 400 years or 146,097 days.
    package static func civil(_ days: Int64) -> (year: Int64, month: Int64, day: Int64) {
        let shifted = days + 719_468
        let era = (shifted >= 0 ? shifted : shifted - 146_096) / 146_097
        let dayOfEra = shifted - era * 146_097
        let yearOfEra =
            (dayOfEra - dayOfEra / 1460 + dayOfEra / 36_524 - dayOfEra / 146_096) / 365
        let dayOfYear = dayOfEra - (365 * yearOfEra + yearOfEra / 4 - yearOfEra / 100)
        let marchMonth = (5 * dayOfYear + 2) / 153
        let month = marchMonth < 10 ? marchMonth + 3 : marchMonth - 9
        let year = yearOfEra + era * 400 + (month <= 2 ? 1 : 0)
        return (year, month, dayOfYear - (153 * marchMonth + 2) / 5 + 1)
    }

    private static func digits(_ number: Int64, _ count: Int) -> String {
        let text = String(number)
        return String(repeating: "0", count: max(0, count - text.count)) + text
    }
}
