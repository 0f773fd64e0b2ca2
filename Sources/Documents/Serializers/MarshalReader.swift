/// Reads version 4.8 of Ruby's Marshal format (`doc/marshal.rdoc` in Ruby's sources).
struct MarshalReader: ValueGraphReader {
    private typealias ID = ValueGraph.ID

    private(set) var graph: ValueGraph
    private var input: SerializedInput
    private var symbols: [ID] = []
    /// The targets of object links, in the order in which Ruby numbers them.
    private var targets: [ID] = []
    private var depth = 0

    init(_ bytes: ArraySlice<UInt8>) {
        (input, graph) = (SerializedInput(bytes.dropFirst(2)), ValueGraph(inputSize: bytes.count))
    }

    mutating func readDocument() throws(TranscodingError) -> ValueGraph.ID {
        let root = try readValue()
        try input.finish()
        return root
    }

    /// With `hasVariables`, instance variables such as a string's encoding follow the value.
    private mutating func readValue(hasVariables: Bool = false) throws(TranscodingError) -> ID {
        guard depth <= ValueGraph.maxDepth else { throw .oversized }
        depth += 1
        defer { depth -= 1 }
        let type = try input.code()
        switch type {
        case ";": return try symbols.element(at: readInteger())
        case "@": return try targets.element(at: readInteger())
        case "I": return try readValue(hasVariables: true)
        case "e", "C":  // A module that extends the value, or a subclass of its built-in class.
            _ = try readName()
            return try readValue(hasVariables: hasVariables)
        default: break
        }
        let id = try graph.add(.null)
        switch type {
        case ":": symbols.append(id)
        case "0", "T", "F", "i", "u": break
        default: targets.append(id)
        }
        try graph.replace(id, with: readContent(type))
        if hasVariables { _ = try readItems(2 * readInteger()) }
        // The result of `_dump` is numbered after its instance variables.
        if type == "u" { targets.append(id) }
        return id
    }

    private mutating func readContent(_ type: Unicode.Scalar) throws(TranscodingError)
        -> ValueGraph.Value
    {
        switch type {
        case "0": return .null
        case "T", "F": return .bool(type == "T")
        case "i": return try .integer(readInteger())
        case "l":
            let isNegative = try input.code() == "-"
            return try .integer(magnitude: input.bytes(2 * readInteger()), isNegative: isNegative)
        case "f": return try .float(required(Double(String(decoding: readBytes(), as: UTF8.self))))
        case "\"", ":", "c", "m", "M": return try .string(readBytes())
        case "/":  // A regular expression, and one byte of options.
            return try .string(input.bytes(readInteger() + 1).dropLast())
        case "[": return try .array(readItems(readInteger()))
        case "{": return try .map(readItems(2 * readInteger()))
        case "}":  // A hash, and its default value.
            return try .map(readItems(2 * readInteger() + 1).dropLast())
        case "o", "S":
            return try graph.rubyObject(readName(), variables: readItems(2 * readInteger()))
        case "U", "d":
            let (name, state) = try (readName(), readValue())
            return graph.rubyObject(name, state: state)
        case "u": return try ValueGraph.rubyObject(readName(), dump: readBytes())
        default: throw .malformed
        }
    }

    private mutating func readItems(_ count: Int) throws(TranscodingError) -> [ID] {
        guard count >= 0, count <= input.rest.count else { throw .malformed }
        var items: [ID] = []
        for _ in 0..<count { items.append(try readValue()) }
        return items
    }

    private mutating func readName() throws(TranscodingError) -> String {
        let symbol = try readValue()
        return try required(graph.text(symbol))
    }

    private mutating func readBytes() throws(TranscodingError) -> ArraySlice<UInt8> {
        try input.bytes(readInteger())
    }

    /// Reads a signed byte that is either a small number offset by 5, or the size of a larger one.
    private mutating func readInteger() throws(TranscodingError) -> Int {
        let first = Int(Int8(bitPattern: try input.byte()))
        guard abs(first) <= 4 else { return first - 5 * first.signum() }
        let number = Int(try input.littleEndian(abs(first)))
        return first < 0 ? number - 1 << (8 * -first) : number
    }
}
