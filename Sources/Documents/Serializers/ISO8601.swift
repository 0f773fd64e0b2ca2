import GrepvineDistCore

/// The parts of a date and time in ISO 8601. Fields are not checked against the calendar.
extension ScratchArray<UInt8> {
    mutating func appendDate(_ year: Int, _ month: Int, _ day: Int) {
        appendPair(year / 100)
        appendPair(year % 100)
        appendField(month, after: "-")
        appendField(day, after: "-")
    }

    mutating func appendTime(_ hour: Int, _ minute: Int, _ second: Int, nanoseconds: Int) {
        appendPair(hour)
        appendField(minute, after: ":")
        appendField(second, after: ":")
        appendFraction(nanoseconds: nanoseconds)
    }

    /// Appends no, six or nine decimal places.
    mutating func appendFraction(nanoseconds: Int) {
        guard nanoseconds > 0 else { return }
        append(ascii: ".")
        if nanoseconds.isMultiple(of: 1000) {
            append(decimal: nanoseconds / 1000, minDigits: 6)
        } else {
            append(decimal: nanoseconds, minDigits: 9)
        }
    }

    /// Appends the offset of a time zone, which must fit into 48 bits.
    mutating func appendOffset(seconds: Int) {
        guard seconds != 0 else { return append(ascii: "Z") }
        appendField(abs(seconds) / 3600, after: seconds < 0 ? "-" : "+")
        appendField(abs(seconds) / 60 % 60, after: ":")
        if !seconds.isMultiple(of: 60) { appendField(abs(seconds) % 60, after: ":") }
    }

    /// Appends a Unix time in UTC. Returns false outside the years 0 to 9999, whose text would not
    /// sort by time.
    mutating func appendTimestamp(seconds: Int, nanoseconds: Int) -> Bool {
        guard (-62_167_219_200..<253_402_300_800).contains(seconds) else { return false }
        let rest = (seconds % 86_400 + 86_400) % 86_400
        let (year, month, day) = GrepvineTime.civil(Int64((seconds - rest) / 86_400))
        appendDate(Int(year), Int(month), Int(day))
        append(ascii: "T")
        appendTime(rest / 3600, rest / 60 % 60, rest % 60, nanoseconds: nanoseconds)
        append(ascii: "Z")
        return true
    }

    @inline(__always)
    mutating func appendField(_ number: Int, after separator: Unicode.Scalar) {
        append(ascii: separator)
        appendPair(number)
    }

    @inline(__always)
    private mutating func appendPair(_ number: Int) {
        guard (0..<100).contains(number) else { return append(decimal: number, minDigits: 2) }
        unsafe append(atMost: 2) { output in
            unsafe output[0] = 0x30 | UInt8(number / 10)
            unsafe output[1] = 0x30 | UInt8(number % 10)
            return 2
        }
    }
}
