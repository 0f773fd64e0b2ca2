/// The result of parsing a RESP length prefix: a decimal number followed by CRLF.
@usableFromInline
package enum RESPLengthParseResult {
    case incomplete
    case invalid
    /// A valid length; `next` is the offset just past the CRLF. Every negative length is reported
    /// as -1.
    case length(Int, next: Int)

    /// The maximum number of digits in a length, enough for every command size limit.
    @inlinable static var maxDigits: Int { 10 }

    /// Parses a length from `bytes[start..<end]`. Each byte is checked as it arrives, so an
    /// unterminated number is rejected after eleven digits.
    @inlinable @inline(__always)
    package static func parse(_ bytes: UnsafePointer<UInt8>, from start: Int, to end: Int)
        -> RESPLengthParseResult
    {
        var index = start
        var value = 0
        while index < end {
            let digit = bytes[index] &- UInt8(ascii: "0")
            if digit > 9 { break }
            value = value &* 10 &+ Int(digit)
            index &+= 1
            if index &- start > maxDigits { return .invalid }
        }
        if end &- index >= 2, index > start, bytes[index] == UInt8(ascii: "\r"),
            bytes[index &+ 1] == UInt8(ascii: "\n"),
            bytes[start] != UInt8(ascii: "0") || index &- start == 1
        {
            return .length(value, next: index &+ 2)
        }
        return parseSlowPath(bytes, from: start, digitsEnd: index, to: end)
    }

    /// Handles the uncommon cases: a truncated, negative or malformed length.
    @usableFromInline @inline(never)
    static func parseSlowPath(
        _ bytes: UnsafePointer<UInt8>, from start: Int, digitsEnd: Int, to end: Int
    ) -> RESPLengthParseResult {
        guard start < end else { return .incomplete }
        if bytes[start] == UInt8(ascii: "-"), digitsEnd == start {
            guard start + 1 < end else { return .incomplete }
            guard bytes[start + 1] != UInt8(ascii: "-") else { return .invalid }
            let rest = parse(bytes, from: start + 1, to: end)
            guard case .length(let value, let next) = rest else { return rest }
            return value == 0 ? .invalid : .length(-1, next: next)
        }
        if digitsEnd - start > 1, bytes[start] == UInt8(ascii: "0") { return .invalid }
        if digitsEnd == end { return .incomplete }
        let isTruncated =
            digitsEnd > start && digitsEnd + 1 == end && bytes[digitsEnd] == UInt8(ascii: "\r")
        return isTruncated ? .incomplete : .invalid
    }
}
