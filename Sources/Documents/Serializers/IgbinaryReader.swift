/// Reads version 2 of igbinary, a binary replacement for PHP's `serialize`. Most types have three
/// consecutive codes, for an operand of 1, 2 or 4 bytes.
///
/// The targets of back references are arrays, objects and PHP references. The auxiliary table has
/// the strings.
struct IgbinaryReader: ValueGraphReader, ~Copyable {
    private typealias Value = ValueGraph.Value

    var graph = ValueGraph()
    private var input: SerializedInput

    init(_ bytes: UnsafeRawBufferPointer) { input = unsafe SerializedInput(bytes, at: 4) }

    mutating func readDocument() throws(TranscodingError) -> ValueGraph.ID {
        let root = try readValue(depth: 0)
        try input.finish()
        // The header and a number could as well be a big-endian integer.
        let value = graph[root]
        guard value.isText || value.isContainer || value.kind == .alias else { throw .malformed }
        return graph.removingSymfonyWrapper(from: root)
    }

    private mutating func readValue(depth: Int) throws(TranscodingError) -> ValueGraph.ID {
        guard depth <= ValueGraph.maxDepth else { throw .oversized }
        var type = try input.byte()
        let isReference = type == 0x25
        if isReference { type = try input.byte() }
        switch type {
        case 0x01...0x03: return try graph.shareTarget(readOperand(type - 0x01))
        case 0x22...0x24: return try graph.shareTarget(readOperand(type - 0x22))
        default:
            let id = try graph.addPlaceholder()
            if isReference || (0x14...0x1c).contains(type) { graph.targets.append(id) }
            graph[id] = try readContent(type, depth: depth)
            return id
        }
    }

    @inline(__always)
    private mutating func readContent(_ type: UInt8, depth: Int) throws(TranscodingError) -> Value {
        switch type {
        case 0x00: return .null
        case 0x04, 0x05: return .bool(type == 0x05)
        case 0x06...0x0b, 0x20, 0x21:
            let magnitude = try readOperand(min((type - 0x06) / 2, 3))
            return .integer(type.isMultiple(of: 2) ? magnitude : 0 &- magnitude)
        case 0x0c: return try .double(bitPattern: input.bigEndian(8))
        case 0x0d: return .string(0..<0)
        case 0x0e...0x10: return try readKnownString(type - 0x0e)
        case 0x11...0x13: return try readNewString(type - 0x11)
        case 0x14...0x16: return try graph.phpArray(above: pushMembers(type - 0x14, depth: depth))
        case 0x17...0x19: return try readObject(readNewString(type - 0x17), depth: depth)
        case 0x1a...0x1c: return try readObject(readKnownString(type - 0x1a), depth: depth)
        default: throw .malformed
        }
    }

    private mutating func readObject(_ className: Value, depth: Int) throws(TranscodingError)
        -> Value
    {
        let type = try input.byte()
        switch type {
        case 0x14...0x16:
            let height = try pushMembers(type - 0x14, depth: depth)
            return try graph.phpObject(above: height, className: className)
        case 0x1d...0x1f:  // Serializable
            return try .string(input.bytes(readOperand(type - 0x1d)), as: .opaque)
        case 0x27: return try .alias(readValue(depth: depth + 1))  // An enumeration case.
        default: throw .malformed
        }
    }

    /// Returns the height of the stack below the keys and values.
    private mutating func pushMembers(_ width: UInt8, depth: Int) throws(TranscodingError) -> Int {
        let height = graph.stack.count
        for _ in try 0..<readOperand(width) {
            // A null key stands for an omitted property, and has no value.
            let isOmitted = input.next == 0
            let key = try readValue(depth: depth + 1)
            if isOmitted { continue }
            let value = try readValue(depth: depth + 1)
            try graph.charge(2 * MemoryLayout<ValueGraph.ID>.stride)
            graph.stack.append(key)
            graph.stack.append(value)
        }
        return height
    }

    @inline(__always)
    private mutating func readNewString(_ width: UInt8) throws(TranscodingError) -> Value {
        let string = Value.string(try input.bytes(readOperand(width)))
        graph.auxiliary.append(try graph.add(string))
        return string
    }

    private mutating func readKnownString(_ width: UInt8) throws(TranscodingError) -> Value {
        let number = try readOperand(width)
        let id = graph.share(try graph.auxiliary.element(at: number))
        return graph[id]
    }

    /// Reads an integer of `1 << width` bytes.
    @inline(__always)
    private mutating func readOperand(_ width: UInt8) throws(TranscodingError) -> Int {
        try input.bigEndian(1 << Int(width))
    }
}
