/// Reads MessagePack.
struct MessagePackReader: ValueGraphReader, ~Copyable {
    private typealias Value = ValueGraph.Value

    private static let timestampType = -1
    /// The evidence of one byte of text. A scalar counts as 1, and a name as three more bytes.
    private static let textEvidence = 12
    private static let minEvidence = 3 * textEvidence

    var graph = ValueGraph()
    private var input: SerializedInput
    /// A score for content that is rare in random bytes. The format has no magic bytes, so a hash
    /// or binary identifier is now and then a valid array.
    private var evidence = 0
    /// Whether the root declares its length in 16 or 32 bits, which are rarely right by chance.
    private let hasLongHeader: Bool

    init(_ bytes: UnsafeRawBufferPointer) {
        // `ActiveSupport::MessagePack` writes the number 128 first.
        input = unsafe SerializedInput(bytes, at: bytes.first == 0xcc ? 2 : 0)
        hasLongHeader = input.next ?? 0 >= 0xdc
    }

    mutating func readDocument() throws(TranscodingError) -> ValueGraph.ID {
        do {
            try pushValue(depth: 0, isKey: false)
            try input.finish()
            if evidence >= Self.minEvidence { return graph.stack[0] }
        } catch {
            if evidence >= Self.minEvidence { throw error }
        }
        throw .malformed
    }

    private mutating func pushValue(depth: Int, isKey: Bool) throws(TranscodingError) {
        guard depth <= ValueGraph.maxDepth else { throw .oversized }
        let type = try input.byte()
        let count: Int
        switch type {
        case 0x80...0x9f: count = Int(type & 15)
        case 0xdc...0xdf: count = try input.bigEndian(type & 1 == 0 ? 2 : 4)
        default:
            // Most bytes of a sparse bitmap are valid scalars of one byte.
            if (0xa1..<0xe0).contains(type) && !(0xc0...0xc3).contains(type) || hasLongHeader {
                evidence += 1
            }
            return try graph.push(readScalar(type, isKey: isKey))
        }
        guard count <= input.remaining else { throw .malformed }
        let isMap = type < 0x90 || type >= 0xde
        let height = graph.stack.count
        for _ in 0..<count {
            if isMap { try pushValue(depth: depth + 1, isKey: true) }
            try pushValue(depth: depth + 1, isKey: false)
        }
        try graph.push(graph.container(isMap ? .map : .array, above: height))
    }

    @inline(__always)
    private mutating func readScalar(_ type: UInt8, isKey: Bool) throws(TranscodingError) -> Value {
        /// Most types have consecutive codes, for an operand of 1, 2, 4 or 8 bytes.
        func size(after first: UInt8) -> Int { 1 << Int(type - first) }
        switch type {
        case 0xa0...0xbf: return try readString(Int(type & 31), isKey: isKey)
        case 0...0x7f, 0xe0...0xff: return .integer(Int(Int8(bitPattern: type)))
        case 0xc0: return .null
        case 0xc2, 0xc3: return .bool(type == 0xc3)
        case 0xc4...0xc6: return try readString(input.bigEndian(size(after: 0xc4)), isKey: isKey)
        case 0xc7...0xc9: return try readExtension(input.bigEndian(size(after: 0xc7)), isKey: isKey)
        case 0xca: return try graph.float(bitPattern: input.bigEndian(4))
        case 0xcb: return try .double(bitPattern: input.bigEndian(8))
        case 0xcc...0xcf:
            let number = try input.bigEndian(size(after: 0xcc))
            return try number >= 0
                ? .integer(number) : graph.string("\(UInt(bitPattern: number))", as: .number)
        case 0xd0...0xd3: return try .integer(input.signed(size(after: 0xd0)))
        case 0xd4...0xd8: return try readExtension(size(after: 0xd4), isKey: isKey)
        case 0xd9...0xdb: return try readString(input.bigEndian(size(after: 0xd9)), isKey: isKey)
        default: throw .malformed
        }
    }

    @inline(__always)
    private mutating func readString(_ count: Int, isKey: Bool) throws(TranscodingError) -> Value {
        let string = Value.string(try input.bytes(count))
        if evidence < Self.minEvidence + Self.textEvidence { weigh(string, isKey: isKey) }
        return string
    }

    /// Adds text to the evidence, and subtracts binary data.
    private mutating func weigh(_ string: Value, isKey: Bool) {
        let bytes = unsafe graph.bytes(of: string)
        let isText =
            unsafe bytes.prefix(16).allSatisfy { $0 &- 32 < 96 }
            || String(decoding: bytes.prefix(64), as: UTF8.self).unicodeScalars.prefix(16)
                .allSatisfy { $0 != "\u{fffd}" && ($0 >= " " || $0 == "\n") }
        if !isText {
            evidence = max(evidence, 0) - Self.textEvidence
        } else if string.count > 0 {
            evidence += Self.textEvidence * (string.count + (isKey ? 3 : 0))
        }
    }

    /// Reads a timestamp in each of its three sizes, and any other extension as a string.
    private mutating func readExtension(_ count: Int, isKey: Bool) throws(TranscodingError) -> Value
    {
        guard try input.signed(1) == Self.timestampType else {
            return try readString(count, isKey: isKey)
        }
        guard count == 4 || count == 8 || count == 12 else { throw .malformed }
        let start = input.index
        var nanoseconds = try count == 12 ? input.bigEndian(4) : 0
        var seconds = try input.bigEndian(min(count, 8))
        if count == 8 {
            nanoseconds = seconds >> 34 & (1 << 30 - 1)
            seconds = seconds & (1 << 34 - 1)
        }
        return try graph.timestamp(seconds: seconds, nanoseconds: nanoseconds)
            ?? .string(start..<input.index, as: .binary)
    }
}
