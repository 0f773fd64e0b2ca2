package import GrepvineDistCore
import GrepvineTransport

/// Formats a log event as one line, without the line feed. The caller supplies the time.
package enum LogLineFormatter {
    /// Formats the event as text:
    /// `2026-01-02T03:04:05.678Z info  n1 member-joined member=n2 partitions=341`
    package static func text(_ event: LogEvent, node: String, at time: WallTime) -> [UInt8] {
        var line = Array(time.rfc3339.utf8)
        line.append(.space)
        line += event.level.name.utf8
        line += Array(repeating: .space, count: max(0, 7 - event.level.name.utf8.count))
        line.append(.space)
        appendWord(node, to: &line)
        line.append(.space)
        line += event.name.utf8
        for field in event.fields {
            line.append(.space)
            line += field.name.utf8
            line.append(UInt8(ascii: "="))
            appendWord(field.value.plain, to: &line)
        }
        return line
    }

    /// Formats the event as a JSON object. The first field that would exceed `limit` bytes and all
    /// later ones are replaced by `"truncated":true`.
    package static func json(
        _ event: LogEvent, node: String, at time: WallTime, limit: Int = .max
    ) -> [UInt8] {
        let fieldLimit = limit - truncationLength
        var line: [UInt8] = []
        JSONWriter.append(to: &line) { json in
            json.object { json in
                json.member("time", time.rfc3339)
                json.member("level", event.level.name)
                json.member("node", node)
                json.member("event", event.name)
                for field in event.fields {
                    let fits = json.write(within: fieldLimit) {
                        write(field.name, field.value, to: &$0)
                    }
                    guard fits else { return json.member("truncated", true) }
                }
            }
        }
        return line
    }

    /// The bytes reserved for the end of a truncated line.
    private static let truncationLength = #","truncated":true}"#.utf8.count

    /// Appends `text`, quoted unless it is a single plain word.
    private static func appendWord(_ text: String, to line: inout [UInt8]) {
        let isPlain =
            !text.isEmpty
            && text.utf8.allSatisfy {
                $0 > .space && $0 != UInt8(ascii: "\"") && $0 != UInt8(ascii: "=") && $0 != 0x7f
            }
        line += (isPlain ? text : JSONWriter.quoted(text)).utf8
    }

    private static func write(_ name: String, _ value: LogValue, to json: inout JSONWriter) {
        if case .text(let text) = value {
            json.member(name, text)
        } else {
            json.member(name, literal: value.plain)
        }
    }
}

extension LogValue {
    /// The value as unquoted text. Durations are in milliseconds with up to three decimals.
    package var plain: String {
        switch self {
        case .text(let text): return text
        case .integer(let number): return String(number)
        case .flag(let value): return value ? "true" : "false"
        case .duration(let duration):
            let micros = duration.wholeNanoseconds / 1000
            let (whole, rest) = micros.magnitude.quotientAndRemainder(dividingBy: 1000)
            let sign = micros < 0 ? "-" : ""
            guard rest > 0 else { return "\(sign)\(whole)" }
            let digits = String(rest)
            return "\(sign)\(whole)." + String(repeating: "0", count: 3 - digits.count) + digits
        }
    }
}

extension WallTime {
    /// The time in UTC, such as `2026-01-02T03:04:05.678Z`. Valid only for the years 0 to 9999.
    package var rfc3339: String {
        let day = 86_400_000 as Int64
        let days = milliseconds >= 0 ? milliseconds / day : (milliseconds - day + 1) / day
        let (year, month, dayOfMonth) = Self.civil(days)
        let rest = milliseconds - days * day
        let date = "\(Self.digits(year, 4))-\(Self.digits(month, 2))-\(Self.digits(dayOfMonth, 2))"
        let hours = Self.digits(rest / 3_600_000, 2)
        let minutes = Self.digits(rest / 60_000 % 60, 2)
        let seconds = Self.digits(rest / 1000 % 60, 2)
        return "\(date)T\(hours):\(minutes):\(seconds).\(Self.digits(rest % 1000, 3))Z"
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

extension UInt8 {
    fileprivate static let space = UInt8(ascii: " ")
}
