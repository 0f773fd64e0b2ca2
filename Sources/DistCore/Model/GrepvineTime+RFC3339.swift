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

    /// Parses a time such as `2026-01-02T03:04:05Z` or `2026-01-02 04:04:05.678+01:00`. The zone is
    /// required, and digits beyond milliseconds are ignored.
    package init?(rfc3339 text: String) {
        let time = unsafe Array(text.utf8).withUnsafeBytes { unsafe Self.parse(rfc3339: $0) }
        guard let time else { return nil }
        self.init(milliseconds: time.seconds * 1000 + time.nanoseconds / 1_000_000)
    }

    /// Parses RFC 3339 into the whole seconds since 1970 and the rest.
    static func parse(rfc3339 text: UnsafeRawBufferPointer) -> (seconds: Int64, nanoseconds: Int64)?
    {
        var index = 0
        func skip(_ choices: String) -> Bool {
            guard index < text.count, unsafe choices.utf8.contains(text[index]) else {
                return false
            }
            index += 1
            return true
        }
        func number(_ count: Int, below limit: Int64) -> Int64? {
            guard index + count <= text.count else { return nil }
            var value: Int64 = 0
            for offset in index..<index + count {
                guard unsafe text[offset] &- 0x30 < 10 else { return nil }
                value = value * 10 + Int64(unsafe text[offset] - 0x30)
            }
            index += count
            return value < limit ? value : nil
        }
        guard let year = number(4, below: 10_000), skip("-"), let month = number(2, below: 13),
            skip("-"), let day = number(2, below: 32), skip("Tt "), let hour = number(2, below: 24),
            skip(":"), let minute = number(2, below: 60), skip(":"),
            let second = number(2, below: 61)
        else { return nil }
        var nanoseconds: Int64 = 0
        var zone: Int64 = 0
        if skip(".") {
            var unit: Int64 = 1_000_000_000
            while let digit = number(1, below: 10) {
                unit /= 10
                nanoseconds += digit * unit
            }
            guard unit < 1_000_000_000 else { return nil }
        }
        if !skip("Zz") {
            let isBehind = skip("-")
            guard isBehind || skip("+"), let hours = number(2, below: 24), skip(":"),
                let minutes = number(2, below: 60)
            else { return nil }
            zone = (hours * 60 + minutes) * (isBehind ? -1 : 1)
        }
        // The inverse of `civil`, one era later so that the year is positive.
        let marchYear: Int64 = year + (month <= 2 ? 399 : 400)
        var days: Int64 = marchYear / 4 - marchYear / 100 + marchYear / 400
        days += (153 * ((month + 9) % 12) + 2) / 5
        days += 365 * marchYear + day - 865_566
        guard index == text.count, civil(days) == (year, month, day) else { return nil }
        let minutes: Int64 = (days * 24 + hour) * 60 + minute - zone
        return (minutes * 60 + second, nanoseconds)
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
