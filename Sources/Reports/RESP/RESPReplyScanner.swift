/// A malformed or oversized RESP reply.
package enum RESPReplyError: Error, Hashable, Sendable {
    case unknownType(UInt8)
    case invalidLength
    case lineTooLong
    case tooLong(limit: Int)
    case tooDeep(limit: Int)
    case invalidValue
}

extension RESPReplyError: CustomStringConvertible {
    package var description: String {
        switch self {
        case .unknownType(let byte): "unknown reply type 0x\(String(byte, radix: 16))"
        case .invalidLength: "invalid length in reply"
        case .lineTooLong: "reply line exceeds the limit of \(RESPReplyScanner.maxLineLength) bytes"
        case .tooLong(let limit): "reply exceeds the limit of \(limit) bytes"
        case .tooDeep(let limit): "reply exceeds the nesting limit of \(limit) levels"
        case .invalidValue: "invalid value in reply"
        }
    }
}

/// Finds the end of a RESP reply, at any nesting depth, without decoding it. Scanning resumes where
/// it stopped when more bytes arrive. A simple reply takes a few nanoseconds.
package struct RESPReplyScanner: Sendable {
    package enum Outcome: Hashable, Sendable {
        case needMore
        /// The reply is complete; the payload is its size in bytes.
        case complete(Int)
        case invalid(RESPReplyError)
    }

    static let maxLineLength = 64 << 10

    /// The maximum size of one reply, in bytes.
    package let limit: Int
    /// The offset of the next value to scan, and the number of values still expected in this reply.
    private var offset = 0
    private var remainingValues = 1

    package init(limit: Int = 512 << 20) { self.limit = limit }

    /// Scans the reply at the start of `bytes`. After `needMore`, call again with the same bytes
    /// plus the new input.
    package mutating func scan(_ bytes: UnsafeRawBufferPointer) -> Outcome {
        guard let start = bytes.baseAddress else { return .needMore }
        let base = start.assumingMemoryBound(to: UInt8.self)
        while remainingValues > 0 {
            if let outcome = step(base, bytes.count) { return outcome }
        }
        let length = offset
        (offset, remainingValues) = (0, 1)
        return .complete(length)
    }

    /// Skips one scalar value, or the header of an aggregate. Returns nil if scanning can continue.
    private mutating func step(_ base: UnsafePointer<UInt8>, _ end: Int) -> Outcome? {
        guard offset < end else { return .needMore }
        switch base[offset] {
        case UInt8(ascii: "$"), UInt8(ascii: "="), UInt8(ascii: "!"):
            return skipLengthPrefixed(
                base, end, isBulk: true, valuesPerEntry: 0, completedValues: 1)
        case UInt8(ascii: "*"), UInt8(ascii: "~"), UInt8(ascii: ">"):
            return skipLengthPrefixed(
                base, end, isBulk: false, valuesPerEntry: 1, completedValues: 1)
        case UInt8(ascii: "%"):
            return skipLengthPrefixed(
                base, end, isBulk: false, valuesPerEntry: 2, completedValues: 1)
        // An attribute precedes the reply that it describes and does not count as a value.
        case UInt8(ascii: "|"):
            return skipLengthPrefixed(
                base, end, isBulk: false, valuesPerEntry: 2, completedValues: 0)
        case UInt8(ascii: "+"), UInt8(ascii: "-"), UInt8(ascii: ":"), UInt8(ascii: "_"),
            UInt8(ascii: "#"), UInt8(ascii: ","), UInt8(ascii: "("):
            return skipLine(base, end)
        default: return .invalid(.unknownType(base[offset]))
        }
    }

    private mutating func skipLengthPrefixed(
        _ base: UnsafePointer<UInt8>, _ end: Int, isBulk: Bool, valuesPerEntry: Int,
        completedValues: Int
    ) -> Outcome? {
        switch RESPLengthParseResult.parse(base, from: offset + 1, to: end) {
        case .incomplete: return .needMore
        case .invalid: return .invalid(.invalidLength)
        case .length(let count, let start):
            let bytes = isBulk && count >= 0 ? count + 2 : 0
            let pending = remainingValues - completedValues + max(count, 0) * valuesPerEntry
            // Reject an oversized reply early: each value still to come takes at least three bytes.
            guard start + bytes + pending * 3 <= limit else {
                return .invalid(.tooLong(limit: limit))
            }
            guard start + bytes <= end else { return .needMore }
            if bytes > 0, base[start + count] != 0x0d || base[start + count + 1] != 0x0a {
                return .invalid(.invalidLength)
            }
            remainingValues = pending
            offset = start + bytes
            return nil
        }
    }

    private mutating func skipLine(_ base: UnsafePointer<UInt8>, _ end: Int) -> Outcome? {
        var index = offset + 1
        while index < end, base[index] != 0x0d {
            if base[index] == 0x0a { return .invalid(.invalidValue) }
            index += 1
        }
        guard index - offset <= Self.maxLineLength else { return .invalid(.lineTooLong) }
        guard index + 1 < end else { return .needMore }
        guard base[index + 1] == 0x0a else { return .invalid(.invalidValue) }
        offset = index + 2
        remainingValues -= 1
        return nil
    }
}
