import GrepvineJSON

/// Reads the JSON behind a library's header.
struct JSONPayloadReader: ValueGraphReader {
    private(set) var graph: ValueGraph
    private let bytes: [UInt8]
    private var tokenizer: JSONTokenizer

    init(_ bytes: ArraySlice<UInt8>) {
        (self.bytes, graph) = (Array(bytes), ValueGraph(inputSize: bytes.count))
        tokenizer = JSONTokenizer(
            self.bytes, maxDepth: ValueGraph.maxDepth, options: .loneSurrogates)
    }

    mutating func readDocument() throws(TranscodingError) -> ValueGraph.ID {
        do {
            let root = try readValue()
            try tokenizer.finish()
            return root
        } catch {
            throw error as? TranscodingError ?? .malformed
        }
    }

    private mutating func readValue() throws -> ValueGraph.ID {
        var items: [ValueGraph.ID] = []
        switch try tokenizer.nextValue() {
        case .null: return try graph.add(.null)
        case .bool(let flag): return try graph.add(.bool(flag))
        case .number: return try graph.add(.init(kind: .literal, bytes: bytes[tokenizer.range]))
        case .string: return try graph.add(.string(tokenizer.string[...]))
        case .array:
            while try tokenizer.nextElement() { items.append(try readValue()) }
            return try graph.add(.array(items))
        case .object:
            while try tokenizer.nextMember() {
                items += try [graph.add(.string(tokenizer.string[...])), readValue()]
            }
            return try graph.add(.map(items))
        }
    }
}
