/// Reads the JSON behind a library's header.
struct JSONPayloadReader: ValueGraphReader {
    private(set) var graph: ValueGraph
    private let bytes: [UInt8]

    init(_ bytes: ArraySlice<UInt8>) {
        (self.bytes, graph) = (Array(bytes), ValueGraph(inputSize: bytes.count))
    }

    mutating func readDocument() throws(TranscodingError) -> ValueGraph.ID {
        guard
            var json = try? JSONReader(
                bytes, maxDepth: ValueGraph.maxDepth, allowsLoneSurrogates: true)
        else { throw .malformed }
        return try readValue(&json)
    }

    private mutating func readValue(_ json: inout JSONReader) throws(TranscodingError)
        -> ValueGraph.ID
    {
        var items: [ValueGraph.ID] = []
        switch json.nextValue() {
        case .null: return try graph.add(.null)
        case .bool(let flag): return try graph.add(.bool(flag))
        case .number: return try graph.add(.init(kind: .literal, bytes: json.token))
        case .string: return try graph.add(.string(json.string[...]))
        case .array:
            while json.nextElement() { items.append(try readValue(&json)) }
            return try graph.add(.array(items))
        case .object:
            while json.nextMember() {
                items += try [graph.add(.string(json.string[...])), readValue(&json)]
            }
            return try graph.add(.map(items))
        }
    }
}
