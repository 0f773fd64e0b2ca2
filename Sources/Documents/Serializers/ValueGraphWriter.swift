import GrepvineDistCore
import GrepvineJSON

/// Expands a value graph to JSON. A shared value is repeated, and a reference to an enclosing value
/// becomes `"[Circular]"`, because `null` would satisfy a test for a missing owner or parent.
struct ValueGraphWriter {
    private let graph: ValueGraph
    private let limit: Int
    private var output: [UInt8] = []
    private var binary: [Range<Int>] = []
    /// Whether each value encloses the one being written.
    private var isOpen: [Bool]
    /// Aliases produce no output, so they are counted against the limit separately.
    private var aliasCount = 0

    static func json(of root: ValueGraph.ID, in graph: ValueGraph, limit: Int)
        throws(TranscodingError) -> (json: [UInt8], binary: [Range<Int>])
    {
        var writer = Self(graph, limit: limit)
        try writer.write(root, depth: 0)
        return (writer.output, writer.binary)
    }

    private init(_ graph: ValueGraph, limit: Int) {
        (self.graph, self.limit) = (graph, limit)
        isOpen = Array(repeating: false, count: graph.count)
    }

    private mutating func write(_ id: ValueGraph.ID, depth: Int) throws(TranscodingError) {
        guard depth <= ValueGraph.maxDepth else { throw .oversized }
        let isCycle = isOpen[id]
        let value = isCycle ? .text("[Circular]") : graph[id]
        isOpen[id] = true
        switch value.kind {
        case .literal: output += value.bytes
        case .string: try writeString(value.bytes)
        case .alias:
            aliasCount += 1
            try write(value.items[0], depth: depth + 1)
        case .array:
            put("[")
            for (index, item) in value.items.enumerated() {
                if index > 0 { put(",") }
                try write(item, depth: depth + 1)
            }
            put("]")
        case .map:
            guard value.items.count.isMultiple(of: 2) else { throw .malformed }
            put("{")
            for index in stride(from: 0, to: value.items.count, by: 2) {
                if index > 0 { put(",") }
                try writeKey(value.items[index], depth: depth + 1)
                put(":")
                try write(value.items[index + 1], depth: depth + 1)
            }
            put("}")
        }
        isOpen[id] = isCycle
        guard max(output.count, aliasCount) <= limit else { throw .oversized }
    }

    /// Writes a string as it is, and any other key as a string that contains its JSON.
    private mutating func writeKey(_ id: ValueGraph.ID, depth: Int) throws(TranscodingError) {
        let (start, binaryCount) = (output.count, binary.count)
        try write(id, depth: depth)
        guard output[start] != UInt8(ascii: "\"") else { return }
        let json = Array(output[start...])
        output.removeLast(json.count)
        try writeString(json[...])
        if binary.count > binaryCount { binary[binaryCount...] = [start + 1..<output.count - 1] }
    }

    private mutating func writeString(_ bytes: ArraySlice<UInt8>) throws(TranscodingError) {
        guard output.count + bytes.count <= limit else { throw .oversized }
        if let text = String(validating: bytes, as: UTF8.self) {
            return JSONWriter.append(to: &output) { $0.value(text) }
        }
        put("\"")
        let start = output.count
        Base64.append(Array(bytes), to: &output)
        binary.append(start..<output.count)
        put("\"")
    }

    private mutating func put(_ mark: Unicode.Scalar) { output.append(UInt8(ascii: mark)) }
}
