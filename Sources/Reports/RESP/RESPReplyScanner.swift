/// A malformed or oversized RESP reply.
package enum RESPReplyError: Error, Hashable, Sendable, CustomStringConvertible {
    case unknownType(UInt8)
    case invalidLength
    case lineTooLong
    case tooLong(limit: Int)
    case tooDeep(limit: Int)
    case invalidValue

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

/// The first line of a RESP value, which is all of a simple value.
struct RESPHeader {
    let type: Unicode.Scalar
    /// The number of bytes or entries that follow, or -1 for null; nil for a simple value.
    let length: Int?
    /// The offset just past the line's CRLF.
    let end: Int

    /// Returns nil if the line is incomplete.
    init?(in bytes: UnsafeRawBufferPointer, at start: Int) throws(RESPReplyError) {
        guard start < bytes.count, let base = bytes.baseAddress?.assumingMemoryBound(to: UInt8.self)
        else { return nil }
        type = Unicode.Scalar(base[start])
        switch type {
        case "$", "=", "!", "*", "~", ">", "%", "|":
            switch RESPLengthParseResult.parse(base, from: start + 1, to: bytes.count) {
            case .incomplete: return nil
            case .invalid: throw .invalidLength
            case .length(let count, let next):
                length = count
                end = next
            }
        case "+", "-", ":", "_", "#", ",", "(":
            var index = start + 1
            while index < bytes.count, base[index] != 0x0d {
                if base[index] == 0x0a { throw .invalidValue }
                index += 1
            }
            guard index - start <= RESPReplyScanner.maxLineLength else { throw .lineTooLong }
            guard index + 1 < bytes.count else { return nil }
            guard base[index + 1] == 0x0a else { throw .invalidValue }
            length = nil
            end = index + 2
        default: throw .unknownType(base[start])
        }
    }

    var isString: Bool { type == "$" || type == "=" || type == "!" }

    /// The offset of the next header: past the payload of a string.
    var next: Int { if isString, let length, length >= 0 { end + length + 2 } else { end } }

    /// The number of values that an aggregate contains.
    var valueCount: Int {
        isString ? 0 : max(length ?? 0, 0) * (type == "%" || type == "|" ? 2 : 1)
    }
}

/// Finds the end of a RESP reply, at any nesting depth, without decoding it. Scanning resumes where
/// it stopped when more bytes arrive.
struct RESPReplyScanner {
    static let maxLineLength = 64 << 10

    /// The maximum size of one reply, in bytes.
    let limit: Int
    /// The offset of the next value to scan, and the number of values still expected in this reply.
    private var offset = 0
    private var remainingValues = 1

    init(limit: Int) { self.limit = limit }

    /// Returns the size of the reply at the start of `bytes`. After nil, call again with the same
    /// bytes plus the new input.
    mutating func scan(_ bytes: UnsafeRawBufferPointer) throws(RESPReplyError) -> Int? {
        while remainingValues > 0 {
            guard let header = try RESPHeader(in: bytes, at: offset) else { return nil }
            // An attribute precedes the reply that it describes and does not count as a value.
            let pending = remainingValues - (header.type == "|" ? 0 : 1) + header.valueCount
            let next = header.next
            // Reject an oversized reply early: each value still to come takes at least three bytes.
            if header.length != nil, next + pending * 3 > limit { throw .tooLong(limit: limit) }
            guard next <= bytes.count else { return nil }
            guard bytes[next - 2] == 0x0d, bytes[next - 1] == 0x0a else { throw .invalidLength }
            offset = next
            remainingValues = pending
        }
        defer {
            offset = 0
            remainingValues = 1
        }
        return offset
    }
}
