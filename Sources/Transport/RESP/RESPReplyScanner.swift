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
        case .lineTooLong: "reply line exceeds the limit of \(RESPReplyScanner.maximumLine) bytes"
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

    static let maximumLine = 64 << 10

    /// The maximum size of one reply, in bytes.
    package let limit: Int
    /// The offset of the next value to scan, and the number of values still expected in this reply.
    private var offset = 0
    private var missing = 1

    package init(limit: Int = 512 << 20) { self.limit = limit }

    /// Scans the reply at the start of `bytes`. After `needMore`, call again with the same bytes
    /// plus the new input.
    package mutating func scan(_ bytes: UnsafeRawBufferPointer) -> Outcome {
        guard let start = bytes.baseAddress else { return .needMore }
        let base = start.assumingMemoryBound(to: UInt8.self)
        while missing > 0 {
            if let stop = step(base, bytes.count) { return stop }
        }
        let length = offset
        (offset, missing) = (0, 1)
        return .complete(length)
    }

    /// Returns the size of the reply at the start of `bytes`, or nil if the reply is incomplete or
    /// invalid.
    package static func skipReply(_ bytes: UnsafeRawBufferPointer) -> Int? {
        var scanner = RESPReplyScanner()
        guard case .complete(let length) = scanner.scan(bytes) else { return nil }
        return length
    }

    /// Skips one scalar value, or the header of an aggregate. Returns nil if scanning can continue.
    private mutating func step(_ base: UnsafePointer<UInt8>, _ end: Int) -> Outcome? {
        guard offset < end else { return .needMore }
        switch base[offset] {
        case UInt8(ascii: "$"), UInt8(ascii: "="), UInt8(ascii: "!"):
            return pass(base, end, isBulk: true, each: 0, itself: 1)
        case UInt8(ascii: "*"), UInt8(ascii: "~"), UInt8(ascii: ">"):
            return pass(base, end, isBulk: false, each: 1, itself: 1)
        case UInt8(ascii: "%"): return pass(base, end, isBulk: false, each: 2, itself: 1)
        // An attribute precedes the reply that it describes and does not count as a value.
        case UInt8(ascii: "|"): return pass(base, end, isBulk: false, each: 2, itself: 0)
        case UInt8(ascii: "+"), UInt8(ascii: "-"), UInt8(ascii: ":"), UInt8(ascii: "_"),
            UInt8(ascii: "#"), UInt8(ascii: ","), UInt8(ascii: "("):
            return passLine(base, end)
        default: return .invalid(.unknownType(base[offset]))
        }
    }

    private mutating func pass(
        _ base: UnsafePointer<UInt8>, _ end: Int, isBulk: Bool, each: Int, itself: Int
    ) -> Outcome? {
        switch RESPLength.parse(base, from: offset + 1, to: end) {
        case .incomplete: return .needMore
        case .invalid: return .invalid(.invalidLength)
        case .length(let count, let start):
            let bytes = isBulk && count >= 0 ? count + 2 : 0
            let promised = missing - itself + max(count, 0) * each
            // Each pending value takes at least three bytes.
            guard start + bytes + promised * 3 <= limit else {
                return .invalid(.tooLong(limit: limit))
            }
            guard start + bytes <= end else { return .needMore }
            if bytes > 0, base[start + count] != 0x0d || base[start + count + 1] != 0x0a {
                return .invalid(.invalidLength)
            }
            missing = promised
            offset = start + bytes
            return nil
        }
    }

    private mutating func passLine(_ base: UnsafePointer<UInt8>, _ end: Int) -> Outcome? {
        var index = offset + 1
        while index < end, base[index] != 0x0d {
            if base[index] == 0x0a { return .invalid(.invalidValue) }
            index += 1
        }
        guard index - offset <= Self.maximumLine else { return .invalid(.lineTooLong) }
        guard index + 1 < end else { return .needMore }
        guard base[index + 1] == 0x0a else { return .invalid(.invalidValue) }
        offset = index + 2
        missing -= 1
        return nil
    }
}
