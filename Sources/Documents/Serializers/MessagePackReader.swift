import CMsgpack

/// Reads MessagePack. msgpack-c decodes everything but the headers of arrays and maps, because it
/// would allocate their declared size before checking that the elements exist.
struct MessagePackReader: ValueGraphReader {
    /// The prefix that `ActiveSupport::MessagePack` writes.
    private static let railsSignature: [UInt8] = [0xcc, 0x80]
    private static let timestampType: Int8 = -1
    /// The evidence of one byte of text. A scalar counts as 1, and a name as three more bytes.
    private static let textEvidence = 12
    private static let minEvidence = 3 * textEvidence

    private(set) var graph: ValueGraph
    private var input: SerializedInput
    /// A score for content that is rare in random bytes. The format has no magic bytes, so a hash
    /// or binary identifier is now and then a valid array.
    private var evidence = 0
    /// Whether the root declares its length in 16 or 32 bits, which are rarely right by chance.
    private let hasLongHeader: Bool

    init(_ bytes: ArraySlice<UInt8>) {
        input = SerializedInput(bytes.dropFirst(bytes.starts(with: Self.railsSignature) ? 2 : 0))
        graph = ValueGraph(inputSize: bytes.count)
        hasLongHeader = input.rest.first ?? 0 >= 0xdc
    }

    mutating func readDocument() throws(TranscodingError) -> ValueGraph.ID {
        do {
            let root = try readValue(depth: 0, isKey: false)
            try input.finish()
            if evidence >= Self.minEvidence { return root }
        } catch {
            if evidence >= Self.minEvidence { throw error }
        }
        throw .malformed
    }

    private mutating func readValue(depth: Int, isKey: Bool) throws(TranscodingError)
        -> ValueGraph.ID
    {
        guard depth <= ValueGraph.maxDepth else { throw .oversized }
        let type = try required(input.rest.first)
        let count: UInt64
        switch type {
        case 0x80...0x9f: count = try input.bigEndian(1) & 0xf
        case 0xdc, 0xde: count = try input.bigEndian(3) & 0xffff
        case 0xdd, 0xdf: count = try input.bigEndian(5) & 0xffff_ffff
        default: return try graph.add(readScalar(isKey: isKey))
        }
        guard count <= input.rest.count else { throw .malformed }
        let isMap = type < 0x90 || type >= 0xde
        var items: [ValueGraph.ID] = []
        for _ in 0..<count {
            if isMap { items.append(try readValue(depth: depth + 1, isKey: true)) }
            items.append(try readValue(depth: depth + 1, isKey: false))
        }
        return try graph.add(isMap ? .map(items) : .array(items))
    }

    private mutating func readScalar(isKey: Bool) throws(TranscodingError) -> ValueGraph.Value {
        var unpacked = unsafe msgpack_unpacked()
        defer { unsafe msgpack_unpacked_destroy(&unpacked) }
        var size = 0
        // The result's pointers into the input are never followed; only its sizes are used.
        let status = unsafe input.rest.withUnsafeBytes {
            unsafe msgpack_unpack_next(&unpacked, $0.baseAddress, $0.count, &size)
        }
        guard status == MSGPACK_UNPACK_SUCCESS else { throw .malformed }
        let bytes = try input.bytes(size)
        let content = unsafe unpacked.data.via
        // Most bytes of a sparse bitmap are valid scalars.
        if size > 1 || hasLongHeader { evidence += 1 }
        switch unsafe unpacked.data.type {
        case MSGPACK_OBJECT_NIL: return .null
        case MSGPACK_OBJECT_BOOLEAN: return unsafe .bool(content.boolean)
        case MSGPACK_OBJECT_POSITIVE_INTEGER: return unsafe .integer(content.u64)
        case MSGPACK_OBJECT_NEGATIVE_INTEGER: return unsafe .integer(content.i64)
        case MSGPACK_OBJECT_FLOAT32: return unsafe .float(Float(content.f64))
        case MSGPACK_OBJECT_FLOAT64: return unsafe .float(content.f64)
        case MSGPACK_OBJECT_STR:
            return unsafe weigh(bytes.suffix(Int(content.str.size)), isKey: isKey)
        case MSGPACK_OBJECT_BIN:
            return unsafe weigh(bytes.suffix(Int(content.bin.size)), isKey: isKey)
        case MSGPACK_OBJECT_EXT:
            let data = unsafe bytes.suffix(Int(content.ext.size))
            guard unsafe content.ext.type == Self.timestampType, let text = try Self.timestamp(data)
            else { return weigh(data, isKey: isKey) }
            return .text(text)
        default: throw .malformed
        }
    }

    /// Returns a string. Until the evidence is ample, text adds to it and binary data reduces it.
    private mutating func weigh(_ bytes: ArraySlice<UInt8>, isKey: Bool) -> ValueGraph.Value {
        guard evidence < Self.minEvidence + Self.textEvidence else { return .string(bytes) }
        let sample = String(decoding: bytes.prefix(64), as: UTF8.self).unicodeScalars.prefix(16)
        if sample.contains(where: { $0 == "\u{fffd}" || ($0 < " " && $0 != "\n") }) {
            evidence = max(evidence, 0) - Self.textEvidence
        } else if !bytes.isEmpty {
            evidence += Self.textEvidence * (bytes.count + (isKey ? 3 : 0))
        }
        return .string(bytes)
    }

    /// Decodes the timestamp extension, in each of its three sizes.
    private static func timestamp(_ bytes: ArraySlice<UInt8>) throws(TranscodingError) -> String? {
        var input = SerializedInput(bytes)
        var nanoseconds = try bytes.count == 12 ? input.bigEndian(4) : 0
        var seconds = try input.bigEndian(bytes.count == 4 ? 4 : 8)
        try input.finish()
        if bytes.count == 8 { (nanoseconds, seconds) = (seconds >> 34, seconds & (1 << 34 - 1)) }
        return ISO8601.timestamp(
            seconds: Int(truncatingIfNeeded: seconds), microseconds: nanoseconds / 1000)
    }
}
