/// Reads the cached value in format 7.0 of Rails: the first of an array of value, expiry and
/// version, in Marshal. The byte before the array is 1 if it is compressed, and otherwise 0.
struct RailsEntryReader: ValueGraphReader {
    private var reader: MarshalReader

    init(_ bytes: ArraySlice<UInt8>) { reader = MarshalReader(bytes) }

    var graph: ValueGraph { reader.graph }

    mutating func readDocument() throws(TranscodingError) -> ValueGraph.ID {
        let root = try reader.readDocument()
        let entry = graph[root]
        return entry.kind == .array && (1...3).contains(entry.items.count) ? entry.items[0] : root
    }
}
