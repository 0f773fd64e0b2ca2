import Glibc
import GrepvineDistCore

extension GrepvineTime {
    /// Parses `2026-12-29`, `2026-12-29 09:00` or `09:00`, with optional seconds, in the local time
    /// zone. The default date is that of `now`.
    init?(local text: String, now: GrepvineTime) {
        var parts = text.split(whereSeparator: { $0 == " " || $0 == "T" }).map { String($0) }
        var seconds = time_t(now.milliseconds / 1000)
        var fields = tm()
        guard localtime_r(&seconds, &fields) != nil else { return nil }
        let today = String((now + Duration.seconds(fields.tm_gmtoff)).rfc3339.prefix(10))
        if parts.count == 1 {
            parts = text.contains(":") ? [today, parts[0]] : [parts[0], "00:00"]
        }
        guard parts.count == 2 else { return nil }
        let clock = parts[1].count == 5 ? parts[1] + ":00" : parts[1]
        guard let utc = GrepvineTime(rfc3339: "\(parts[0])T\(clock)Z") else { return nil }
        seconds = time_t(utc.milliseconds / 1000)
        guard gmtime_r(&seconds, &fields) != nil else { return nil }
        fields.tm_isdst = -1
        self = utc + Duration.seconds(mktime(&fields) - seconds)
    }
}
