/// Validates the structure of msgpack input without allocating, before msgpack-c parses it.
/// msgpack-c allocates whatever size a header declares, so 200 malicious bytes could make it
/// allocate gigabytes.
package enum MsgpackValidator {
    /// The maximum nesting depth. The parser stack of msgpack-c has 32 entries, and the value
    /// itself needs one.
    package static let maxDepth = 31
    /// The default limit on the number of values in the input. Each value takes 24 bytes once
    /// unpacked.
    package static let defaultLimit = 1 << 20

    /// Throws unless `bytes` is a sequence of complete values within the depth and count limits.
    package static func check(
        _ bytes: UnsafeRawBufferPointer, limit: Int = defaultLimit
    ) throws(MsgpackError) {
        var walker = MsgpackWalker(bytes: bytes, budget: limit, limit: limit)
        while walker.offset < bytes.count { try walker.skipValue(depth: 0) }
    }
}

/// The position and remaining value budget of one validation pass.
private struct MsgpackWalker {
    let bytes: UnsafeRawBufferPointer
    var offset = 0
    /// The number of values still allowed.
    var budget: Int
    let limit: Int

    /// Validates and skips one value. Only arrays and maps recurse, so the depth limit also bounds
    /// the call stack.
    mutating func skipValue(depth: Int) throws(MsgpackError) {
        guard budget > 0 else { throw .tooManyValues(limit: limit) }
        budget -= 1
        let type = UInt8(try readNumber(1))
        switch type {
        case 0x00...0x7f, 0xc0, 0xc2, 0xc3, 0xe0...0xff: return
        case 0x80...0x8f: try skipElements(Int(type & 0x0f) * 2, depth)
        case 0x90...0x9f: try skipElements(Int(type & 0x0f), depth)
        case 0xa0...0xbf: try skip(Int(type & 0x1f))
        case 0xc4, 0xd9: try skip(try readNumber(1))
        case 0xc5, 0xda: try skip(try readNumber(2))
        case 0xc6, 0xdb: try skip(try readNumber(4))
        case 0xcc, 0xd0: try skip(1)
        case 0xcd, 0xd1: try skip(2)
        case 0xca, 0xce, 0xd2: try skip(4)
        case 0xcb, 0xcf, 0xd3: try skip(8)
        case 0xdc: try skipElements(try readNumber(2), depth)
        case 0xdd: try skipElements(try readNumber(4), depth)
        case 0xde: try skipElements(try readNumber(2) * 2, depth)
        case 0xdf: try skipElements(try readNumber(4) * 2, depth)
        default: throw .unsupported(type)
        }
    }

    private mutating func skipElements(_ count: Int, _ depth: Int) throws(MsgpackError) {
        guard depth < MsgpackValidator.maxDepth else { throw .tooDeep }
        // Every element takes at least one byte, so a count above the remaining bytes means
        // truncated input.
        guard count <= bytes.count - offset else { throw .truncated }
        guard count <= budget else { throw .tooManyValues(limit: limit) }
        for _ in 0..<count { try skipValue(depth: depth + 1) }
    }

    private mutating func skip(_ count: Int) throws(MsgpackError) {
        guard count <= bytes.count - offset else { throw .truncated }
        offset += count
    }

    /// Reads a big-endian unsigned integer of `size` bytes.
    private mutating func readNumber(_ size: Int) throws(MsgpackError) -> Int {
        guard size <= bytes.count - offset else { throw .truncated }
        var number = 0
        for _ in 0..<size {
            number = number << 8 | Int(bytes[offset])
            offset += 1
        }
        return number
    }
}
