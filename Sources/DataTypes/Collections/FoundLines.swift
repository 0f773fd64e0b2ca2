/// The live lines that a lookup of several names has found, by the positions of those names.
struct FoundLines {
    private var text: [UInt8] = []
    /// The place in `text` of each name's line. It is empty for a missing or a repeated name.
    private var lines: [Range<Int>]
    private let repeats: [(position: Int, first: Int)]

    init(for batch: NameBatch) {
        lines = Array(repeating: 0..<0, count: batch.items.count + batch.repeats.count)
        repeats = batch.repeats
    }

    mutating func add(_ line: ArraySlice<UInt8>, of item: NameBatch.Item) {
        lines[item.first] = text.count..<text.count + line.count
        // The pointer does not escape.
        unsafe line.withUnsafeBufferPointer { unsafe text.append(contentsOf: $0) }
    }

    /// For each name, the position at which it first occurs.
    var firstPositions: [Int] {
        var positions: [Int] = Array(lines.indices)
        for (position, first) in repeats { positions[position] = first }
        return positions
    }

    /// Returns the line of a name that occurs for the first time, with its line feed.
    subscript(position: Int) -> ArraySlice<UInt8>? {
        lines[position].isEmpty ? nil : text[lines[position]]
    }

    var elements: [CollectionElement?] { map { $0.map(CollectionTextCodec.element) } }

    /// Converts the line of each name. The results for a repeated name share their memory.
    func map<Result>(_ transform: (ArraySlice<UInt8>?) -> Result) -> [Result] {
        var results: [Result] = lines.indices.map { transform(self[$0]) }
        for (position, first) in repeats { results[position] = results[first] }
        return results
    }
}
