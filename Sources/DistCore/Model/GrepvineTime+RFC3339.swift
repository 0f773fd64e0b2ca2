extension WallTime {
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

    /// Parses a time such as `2026-01-02T03:04:05Z` or `2026-01-02 04:04:05.678+01:00`. The zone is
    /// required, and digits beyond milliseconds are ignored.
    package init?(rfc3339 text: String) {
        let text = text.uppercased().hasSuffix("Z") ? "\(text.dropLast())+00:00" : text
        let shape = String(text.map { $0.isASCII && $0.isNumber ? Character("0") : $0 })
        let fraction = shape.dropFirst(19).dropLast(6)
        guard ["T", "t", " "].contains(where: { shape.hasPrefix("0000-00-00\($0)00:00:00") }),
            shape.hasSuffix("+00:00") || shape.hasSuffix("-00:00"),
            fraction.isEmpty
                || (fraction.hasPrefix(".0") && fraction.count(where: { $0 != "0" }) == 1)
        else { return nil }
        let digits = "\(text.dropLast(6))\(fraction.isEmpty ? "." : "")000".prefix(23)
        let fields = "\(digits)\(text.suffix(6))".split { !$0.isNumber }.compactMap { Int64($0) }
        // The inverse of `civil`, one era later so that the year is positive.
        let year: Int64 = fields[0] + (fields[1] <= 2 ? 399 : 400)
        let marchMonth: Int64 = (fields[1] + 9) % 12
        var days: Int64 = year / 4 - year / 100 + year / 400
        days += (153 * marchMonth + 2) / 5
        days += 365 * year + fields[2] - 865_566
        guard Self.civil(days) == (fields[0], fields[1], fields[2]), fields[5] <= 60,
            max(fields[3], fields[7]) < 24, max(fields[4], fields[8]) < 60
        else { return nil }
        let zone: Int64 = fields[7] * 60 + fields[8]
        var minutes: Int64 = (days * 24 + fields[3]) * 60 + fields[4]
        minutes += shape.hasSuffix("-00:00") ? zone : -zone
        self.init(milliseconds: (minutes * 60 + fields[5]) * 1000 + fields[6])
    }

    /// Converts days since 1970-01-01 to a proleptic Gregorian date. The calculation starts years
    /// in March, so that the leap day comes last; an era is 400 years or 146,097 days.
    private static func civil(_ days: Int64) -> (year: Int64, month: Int64, day: Int64) {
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
