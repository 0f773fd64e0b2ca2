/// Reads the output of PHP's `serialize`, or a session, which is a sequence of `name|value`.
struct PHPReader: ValueGraphReader, ~Copyable {
    private typealias Value = ValueGraph.Value

    var graph = ValueGraph()
    private var input: SerializedInput
    private let isSession: Bool
    /// False after the private data of a `Serializable`, which holds an unknown number of the
    /// targets of back references.
    private var isNumbering = true

    init(_ bytes: UnsafeRawBufferPointer) {
        input = unsafe SerializedInput(bytes)
        isSession = unsafe bytes.dropFirst().first != UInt8(ascii: ":")
    }

    mutating func readDocument() throws(TranscodingError) -> ValueGraph.ID {
        guard isSession else {
            try pushValue(depth: 0)
            try input.finish()
            return graph.removingSymfonyWrapper(from: graph.stack[0])
        }
        while input.remaining > 0 {
            let name = Value.string(try input.bytes(until: "|"))
            guard unsafe graph.bytes(of: name).allSatisfy({ (0x21...0x7e).contains($0) }) else {
                throw .malformed
            }
            try graph.push(name)
            try pushValue(depth: 1)
        }
        return try graph.add(graph.container(.map, above: 0))
    }

    private mutating func pushValue(depth: Int) throws(TranscodingError) {
        guard depth <= ValueGraph.maxDepth else { throw .oversized }
        let type = try input.code()
        try input.expect(type == "N" ? ";" : ":")
        // Back references count from 1.
        let isReference = type == "r" || type == "R"
        let id =
            try isReference
            ? graph.shareTarget(input.decimal(until: ";") &- 1) : graph.addPlaceholder()
        if isNumbering, type != "R" { graph.targets.append(id) }
        if !isReference { graph[id] = try readContent(type, depth: depth) }
        graph.stack.append(id)
    }

    @inline(__always)
    private mutating func readContent(_ type: Unicode.Scalar, depth: Int) throws(TranscodingError)
        -> Value
    {
        switch type {
        case "s": return try readString(before: ";")
        case "i": return try .integer(input.decimal(until: ";"))
        case "N": return .null
        case "b":
            let number = try input.decimal(until: ";")
            guard number == 0 || number == 1 else { throw .malformed }
            return .bool(number == 1)
        case "d": return try graph.number(.string(input.bytes(until: ";")))
        case "E":  // An enumeration case, as `Class:Case`.
            let name = try readString(before: ";")
            let colon = unsafe graph.bytes(of: name).firstIndex(of: UInt8(ascii: ":"))
            return try name.dropFirst(required(colon) + 1)
        case "a": return try graph.phpArray(above: pushMembers(depth: depth))
        case "O":
            let name = try readString(before: ":")
            return try graph.phpObject(above: pushMembers(depth: depth), className: name)
        case "C":
            _ = try readString(before: ":")
            isNumbering = false
            return try .string(readBytes(between: "{", "}").range, as: .opaque)
        default: throw .malformed
        }
    }

    /// Returns the height of the stack below the keys and values.
    private mutating func pushMembers(depth: Int) throws(TranscodingError) -> Int {
        let count = try input.decimal(until: ":")
        let height = graph.stack.count
        guard count >= 0 else { throw .malformed }
        try input.expect("{")
        for _ in 0..<count {
            let type = try input.code()
            try input.expect(":")
            guard type == "i" || type == "s" else { throw .malformed }
            try graph.push(
                type == "s" ? readString(before: ";") : .integer(input.decimal(until: ";")))
            try pushValue(depth: depth + 1)
        }
        try input.expect("}")
        return height
    }

    @inline(__always)
    private mutating func readString(before end: Unicode.Scalar) throws(TranscodingError) -> Value {
        let string = try readBytes(between: "\"", "\"")
        try input.expect(end)
        return string
    }

    @inline(__always)
    private mutating func readBytes(between opening: Unicode.Scalar, _ closing: Unicode.Scalar)
        throws(TranscodingError) -> Value
    {
        let count = try input.decimal(until: ":")
        try input.expect(opening)
        let range = try input.bytes(count)
        try input.expect(closing)
        return .string(range)
    }
}

/// PHP's data model, shared by `serialize` and igbinary. Keys and values are taken off the stack.
extension ValueGraph {
    /// Returns an array if the keys count up from 0, and otherwise a map, as `json_encode` does.
    mutating func phpArray(above height: Int) throws(TranscodingError) -> Value {
        let positions = 0..<(stack.count - height) / 2
        for position in positions {
            let key = self[stack[height + 2 * position]]
            guard key.kind == .integer, key.start == position else {
                return try container(.map, above: height)
            }
        }
        for position in positions { stack[height + position] = stack[height + 2 * position + 1] }
        stack.truncate(to: height + positions.count)
        return try container(.array, above: height)
    }

    /// Returns an object's properties, without the prefix `\0*\0` or `\0Class\0` of their names.
    mutating func phpObject(above height: Int, className: Value) throws(TranscodingError) -> Value {
        for index in stride(from: height, to: stack.count, by: 2) {
            let name = self[stack[index]]
            guard name.isText, name.count > 0, unsafe bytes(of: name)[0] == 0,
                let end = unsafe bytes(of: name).lastIndex(of: 0)
            else { continue }
            try charge(name.count - end)
            stack[index] = try add(name.dropFirst(end + 1))
        }
        let object = try container(.map, above: height)
        // Symfony's `ValueWrapper` has a name of one byte. The first member is the cached value.
        let isWrapper = unsafe className.count == 1 && bytes(of: className)[0] == 0xa9
        return isWrapper && object.count > 0 ? .alias(self[slot: object.start + 1]) : object
    }

    /// Returns the cached value if `root` is Symfony's array of one member, keyed by the expiry.
    func removingSymfonyWrapper(from root: ID) -> ID {
        let map = self[root]
        guard map.kind == .map, map.count == 2, case let key = self[self[slot: map.start]],
            key.isText, key.count == 10,
            unsafe bytes(of: key)[0] == 0x9d && bytes(of: key)[9] == 0x5f
        else { return root }
        return self[slot: map.start + 1]
    }
}
