/// Reads the JSON behind a library's header.
struct JSONPayloadReader: ValueGraphReader, ~Copyable {
    var graph = ValueGraph()
    private let bytes: [UInt8]

    init(_ bytes: UnsafeRawBufferPointer) { self.bytes = unsafe Array(bytes) }

    mutating func readDocument() throws(TranscodingError) -> ValueGraph.ID {
        guard
            var json = try? JSONReader(
                bytes, maxDepth: ValueGraph.maxDepth, allowsLoneSurrogates: true,
                allowsNonFinite: true)
        else { throw .malformed }
        return try graph.add(readValue(&json))
    }

    private mutating func readValue(_ json: inout JSONReader) throws(TranscodingError)
        -> ValueGraph.Value
    {
        let height = graph.stack.count
        switch json.nextValue() {
        case .null: return .null
        case .bool(let flag): return .bool(flag)
        case .number: return .string(json.range, as: .number)
        case .string: return try string(in: json)
        case .array:
            while json.nextElement() { try graph.push(readValue(&json)) }
            return try graph.container(.array, above: height)
        case .object:
            while json.nextMember() {
                try graph.push(string(in: json))
                try graph.push(readValue(&json))
            }
            return try graph.container(.map, above: height)
        }
    }

    private mutating func string(in json: JSONReader) throws(TranscodingError) -> ValueGraph.Value {
        guard json.hasEscape else { return .string(json.range.dropFirst().dropLast()) }
        let start = graph.text.count
        for byte in json.string { graph.text.append(byte) }
        return try graph.generated(since: start)
    }
}
