package import GrepvineDistCore

extension HTTPHeader {
    /// 1 January 1970 was a Thursday.
    private static let weekdays = ["Thu", "Fri", "Sat", "Sun", "Mon", "Tue", "Wed"]
    private static let months = [
        "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
    ]

    /// The `Date` of a response, such as `Sun, 06 Nov 1994 08:49:37 GMT` (RFC 9110 §5.6.7).
    package static func date(_ time: GrepvineTime) -> HTTPHeader {
        let (days, seconds) = (max(0, time.milliseconds) / 1000)
            .quotientAndRemainder(dividingBy: 86_400)
        let (year, month, day) = GrepvineTime.civil(days)
        func padded(_ number: Int64) -> String { number < 10 ? "0\(number)" : "\(number)" }
        let date = "\(padded(day)) \(months[Int(month) - 1]) \(year)"
        let clock = "\(padded(seconds / 3600)):\(padded(seconds / 60 % 60)):\(padded(seconds % 60))"
        return HTTPHeader("date", "\(weekdays[Int(days % 7)]), \(date) \(clock) GMT")
    }
}
