/// Encoder for a rateless invertible Bloom lookup table (IBLT): produces any number of coded
/// symbols (table cells) for a set (rule A2). The size of the difference between two sets need not
/// be known in advance; decoding takes asymptotically 1.35 symbols per differing entry.
package struct RatelessIBLTEncoder: Sendable {
    package let entries: [UInt64]
    private var mappings: [CodedSymbolIndexGenerator]
    package private(set) var symbols: [CodedSymbol] = []

    /// Creates an encoder for a set. The entries must be distinct and may be in any order.
    package init(_ entries: [UInt64]) {
        self.entries = entries
        mappings = entries.map { CodedSymbolIndexGenerator($0) }
    }

    /// Generates symbols until there are `count`. Each call visits every entry, so request symbols
    /// in large batches.
    package mutating func extend(to count: Int) {
        guard count > symbols.count else { return }
        symbols += repeatElement(CodedSymbol(), count: count - symbols.count)
        let end = UInt64(count)
        for number in entries.indices {
            var mapping = mappings[number]
            guard mapping.index < end else { continue }
            let entry = entries[number]
            repeat {
                symbols[Int(mapping.index)].add(entry, 1)
                mapping.advance()
            } while mapping.index < end
            mappings[number] = mapping
        }
    }
}
