/// The time that a record states in one of its members. See `GrepQuery.timeField`.
package struct RecordTime: Hashable, Sendable {
    /// The nanoseconds since 1970, from 0 to `latest`.
    package let nanoseconds: Int64

    package static let earliest = RecordTime(unchecked: 0)
    /// A time in the year 2262.
    package static let latest = RecordTime(unchecked: .max - 1)

    private init(unchecked nanoseconds: Int64) { self.nanoseconds = nanoseconds }

    package init?(nanoseconds: Int64) {
        guard (0...Self.latest.nanoseconds).contains(nanoseconds) else { return nil }
        self.nanoseconds = nanoseconds
    }

    package var wall: GrepvineTime { GrepvineTime(milliseconds: nanoseconds / 1_000_000) }

    /// Parses ISO 8601 or a Unix time. Returns nil for any other text, and for a time out of range.
    package init?(_ text: UnsafeRawBufferPointer) {
        guard let (seconds, fraction) = unsafe ISO8601Parser.parse(text) else {
            unsafe self.init(unixTime: text)
            return
        }
        guard (0..<Int64.max / 1_000_000_000).contains(seconds) else { return nil }
        self.init(nanoseconds: seconds * 1_000_000_000 + fraction)
    }

    /// Whether `text`, from which this time was parsed, may mean another time: it is a number that
    /// gives a time before 2001-09-09. Dates such as 20260102, the serial numbers of spreadsheets,
    /// Foundation's seconds since 2001, and the ticks of .NET and Windows all do.
    package func isDoubtful(_ text: UnsafeRawBufferPointer) -> Bool {
        guard nanoseconds < 1_000_000_000_000_000_000 else { return false }
        return unsafe ISO8601Parser.parse(text) == nil
    }

    /// Parses a decimal number. With up to 11 digits before the point it counts seconds, with 14
    /// milliseconds, with 17 microseconds, and with more nanoseconds.
    private init?(unixTime text: UnsafeRawBufferPointer) {
        let end = unsafe text.firstIndex { $0 | 0x20 == UInt8(ascii: "e") } ?? text.count
        let point = unsafe text[..<end].firstIndex(of: UInt8(ascii: ".")) ?? end
        let exponent =
            unsafe end == text.count ? 0 : Int8(String(decoding: text[(end + 1)...], as: UTF8.self))
        guard point > 0, let exponent,
            (0..<end).allSatisfy({ unsafe $0 == point || text[$0] &- 0x30 < 10 })
        else { return nil }
        let length = point + Int(exponent)
        let scale = length <= 11 ? 9 : length <= 14 ? 6 : length <= 17 ? 3 : 0
        guard (1...19).contains(length + scale) else { return nil }
        var number: UInt64 = 0
        for place in 0..<length + scale {
            let index = place < point ? place : place + 1
            number = number * 10 + (index < end ? UInt64(unsafe text[index] - 0x30) : 0)
        }
        self.init(nanoseconds: Int64(clamping: number))
    }
}
