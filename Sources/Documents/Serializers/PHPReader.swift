/// Reads the output of PHP's `serialize`, or a session, which is a sequence of `name|value`.
struct PHPReader: ValueGraphReader {
    private typealias ID = ValueGraph.ID

    private(set) var graph: ValueGraph
    private var input: SerializedInput
    /// The targets of back references, which count from 1.
    private var targets: [ID] = []
    /// False after the private data of a `Serializable`, which holds an unknown number of targets.
    private var isNumbering = true

    init(_ bytes: ArraySlice<UInt8>) {
        (input, graph) = (SerializedInput(bytes), ValueGraph(inputSize: bytes.count))
    }

    mutating func readDocument() throws(TranscodingError) -> ValueGraph.ID {
        if input.rest.dropFirst().first == UInt8(ascii: ":") {
            let root = try readValue(depth: 0)
            try input.finish()
            return graph.removingSymfonyWrapper(from: root)
        }
        var items: [ID] = []
        while !input.rest.isEmpty {
            let name = try input.bytes(until: "|")
            guard name.allSatisfy({ (0x21...0x7e).contains($0) }) else { throw .malformed }
            items += try [graph.add(.string(name)), readValue(depth: 1)]
        }
        return try graph.add(.map(items))
    }

    private mutating func readValue(depth: Int) throws(TranscodingError) -> ID {
        guard depth <= ValueGraph.maxDepth else { throw .oversized }
        let type = try readType()
        let isReference = type == "r" || type == "R"
        let id = try isReference ? targets.element(at: readCount(until: ";") - 1) : graph.add(.null)
        if isNumbering, type != "R" { targets.append(id) }
        if !isReference { try graph.replace(id, with: readContent(type, depth: depth)) }
        return id
    }

    private mutating func readContent(_ type: Unicode.Scalar, depth: Int) throws(TranscodingError)
        -> ValueGraph.Value
    {
        switch type {
        case "N": return .null
        case "b": return try .bool([false, true].element(at: readCount(until: ";")))
        case "i": return try .integer(required(Int(input.text(until: ";"))))
        case "d": return try .number(input.text(until: ";"))
        case "s": return try .string(readBytes(between: "\"", "\";"))
        case "E":  // An enumeration case, as `Class:Case`.
            let name = try readBytes(between: "\"", "\";")
            return .string(name.drop { $0 != UInt8(ascii: ":") }.dropFirst())
        case "a":
            let items = try readMembers(depth: depth)
            return graph.phpArray(items)
        case "O":
            let name = try readBytes(between: "\"", "\":")
            return try graph.phpObject(readMembers(depth: depth), className: name)
        case "C":
            _ = try readBytes(between: "\"", "\":")
            isNumbering = false
            return try .string(readBytes(between: "{", "}"))
        default: throw .malformed
        }
    }

    private mutating func readMembers(depth: Int) throws(TranscodingError) -> [ID] {
        let count = try readCount(until: ":")
        try input.expect("{")
        var items: [ID] = []
        for _ in 0..<count {
            let keyType = try readType()
            guard keyType == "i" || keyType == "s" else { throw .malformed }
            items.append(try graph.add(readContent(keyType, depth: depth)))
            items.append(try readValue(depth: depth + 1))
        }
        try input.expect("}")
        return items
    }

    private mutating func readType() throws(TranscodingError) -> Unicode.Scalar {
        let type = try input.code()
        try input.expect(type == "N" ? ";" : ":")
        return type
    }

    private mutating func readCount(until end: Unicode.Scalar) throws(TranscodingError) -> Int {
        try Int(required(UInt32(input.text(until: end))))
    }

    private mutating func readBytes(between opening: String, _ closing: String)
        throws(TranscodingError) -> ArraySlice<UInt8>
    {
        let count = try readCount(until: ":")
        try input.expect(opening)
        let bytes = try input.bytes(count)
        try input.expect(closing)
        return bytes
    }
}
