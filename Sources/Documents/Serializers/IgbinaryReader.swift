/// Reads version 2 of igbinary, a binary replacement for PHP's `serialize`. Most types have three
/// consecutive codes, for an operand of 1, 2 or 4 bytes.
struct IgbinaryReader: ValueGraphReader {
    private typealias ID = ValueGraph.ID

    private(set) var graph: ValueGraph
    private var input: SerializedInput
    private var strings: [ArraySlice<UInt8>] = []
    /// The targets of back references: arrays, objects and PHP references.
    private var targets: [ID] = []

    init(_ bytes: ArraySlice<UInt8>) {
        (input, graph) = (SerializedInput(bytes.dropFirst(4)), ValueGraph(inputSize: bytes.count))
    }

    mutating func readDocument() throws(TranscodingError) -> ValueGraph.ID {
        let root = try readValue(depth: 0)
        try input.finish()
        // The header and a number could as well be a big-endian integer.
        guard graph[root].kind != .literal else { throw .malformed }
        return graph.removingSymfonyWrapper(from: root)
    }

    private mutating func readValue(depth: Int) throws(TranscodingError) -> ID {
        guard depth <= ValueGraph.maxDepth else { throw .oversized }
        var type = try input.byte()
        let isReference = type == 0x25
        if isReference { type = try input.byte() }
        switch type {
        case 0x01...0x03: return try targets.element(at: readOperand(type - 0x01))
        case 0x22...0x24: return try targets.element(at: readOperand(type - 0x22))
        default:
            let id = try graph.add(.null)
            if isReference || (0x14...0x1c).contains(type) { targets.append(id) }
            try graph.replace(id, with: readContent(type, depth: depth))
            return id
        }
    }

    private mutating func readContent(_ type: UInt8, depth: Int) throws(TranscodingError)
        -> ValueGraph.Value
    {
        switch type {
        case 0x00: return .null
        case 0x04, 0x05: return .bool(type == 0x05)
        case 0x06...0x0b, 0x20, 0x21:
            let magnitude = try readOperand(min((type - 0x06) / 2, 3))
            return .literal(type.isMultiple(of: 2) ? "\(magnitude)" : "-\(magnitude)")
        case 0x0c: return try .float(Double(bitPattern: input.bigEndian(8)))
        case 0x0d: return .text("")
        case 0x0e...0x10: return try .string(strings.element(at: readOperand(type - 0x0e)))
        case 0x11...0x13: return try .string(readNewString(type - 0x11))
        case 0x14...0x16:
            let items = try readMembers(type - 0x14, depth: depth)
            return graph.phpArray(items)
        case 0x17...0x19: return try readObject(readNewString(type - 0x17), depth: depth)
        case 0x1a...0x1c:
            return try readObject(strings.element(at: readOperand(type - 0x1a)), depth: depth)
        default: throw .malformed
        }
    }

    private mutating func readObject(_ className: ArraySlice<UInt8>, depth: Int)
        throws(TranscodingError) -> ValueGraph.Value
    {
        let type = try input.byte()
        switch type {
        case 0x14...0x16:
            return try graph.phpObject(readMembers(type - 0x14, depth: depth), className: className)
        case 0x1d...0x1f: return try .string(input.bytes(readOperand(type - 0x1d)))  // Serializable
        case 0x27: return try .alias(readValue(depth: depth + 1))  // An enumeration case.
        default: throw .malformed
        }
    }

    private mutating func readMembers(_ width: UInt8, depth: Int) throws(TranscodingError) -> [ID] {
        var items: [ID] = []
        for _ in try 0..<readOperand(width) {
            // A null key stands for an omitted property, and has no value.
            let isOmitted = input.rest.first == 0
            let key = try readValue(depth: depth + 1)
            if !isOmitted { items += [key, try readValue(depth: depth + 1)] }
        }
        return items
    }

    private mutating func readNewString(_ width: UInt8) throws(TranscodingError) -> ArraySlice<
        UInt8
    > {
        let string = try input.bytes(readOperand(width))
        strings.append(string)
        return string
    }

    /// Reads an integer of `1 << width` bytes.
    private mutating func readOperand(_ width: UInt8) throws(TranscodingError) -> UInt64 {
        try input.bigEndian(1 << Int(width))
    }
}
