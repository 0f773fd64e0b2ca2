/// Decoder for a rateless invertible Bloom lookup table (IBLT): recovers the symmetric difference
/// between the local set and a peer's set from the peer's coded symbols (table cells).
package struct RatelessIBLTDecoder: Sendable {
    private var own: RatelessIBLTEncoder
    /// The peer's symbols minus the local symbols and the entries decoded so far.
    private var symbols: [CodedSymbol] = []
    private var decoded: [DecodedEntry] = []
    /// Indexes of symbols that may be pure (hold exactly one entry).
    private var pureCandidates: [Int] = []
    private var known: Set<UInt64> = []
    /// Whether decoding failed because the same entry was decoded twice.
    package private(set) var hasFailed = false

    /// An entry of the set difference, and the next symbol to subtract it from.
    private struct DecodedEntry {
        let entry: UInt64
        let isTheirs: Bool
        var mapping: CodedSymbolIndexGenerator
    }

    package init(_ entries: [UInt64]) { own = RatelessIBLTEncoder(entries) }

    /// Number of symbols received so far.
    package var count: Int { symbols.count }

    /// Whether the entire difference has been decoded. Checking the first symbol suffices, because
    /// every entry maps to it.
    package var isComplete: Bool { symbols.first?.isEmpty ?? false }

    /// The entries that only the peer has (`theirs`) and that only this replica has (`ours`),
    /// sorted.
    package var theirs: [UInt64] { decoded.filter(\.isTheirs).map(\.entry).sorted() }
    package var ours: [UInt64] { decoded.filter { !$0.isTheirs }.map(\.entry).sorted() }

    /// Adds the peer's next symbols and decodes as many entries as possible.
    package mutating func add(_ next: [CodedSymbol]) {
        let start = symbols.count
        let end = start + next.count
        own.extend(to: end)
        symbols += next
        for index in start..<end { symbols[index].subtract(own.symbols[index]) }
        for number in decoded.indices { subtractDecoded(number, before: end) }
        pureCandidates += (start..<end).filter { symbols[$0].isPure }
        while let index = pureCandidates.popLast(), !hasFailed { peel(index) }
    }

    private mutating func peel(_ index: Int) {
        guard symbols[index].isPure else { return }
        let symbol = symbols[index]
        guard known.insert(symbol.sum).inserted else {
            hasFailed = true
            return
        }
        decoded.append(
            DecodedEntry(
                entry: symbol.sum, isTheirs: symbol.count == 1,
                mapping: CodedSymbolIndexGenerator(symbol.sum)))
        subtractDecoded(decoded.count - 1, before: symbols.count)
    }

    /// Subtracts a decoded entry from its remaining symbols below index `end`.
    private mutating func subtractDecoded(_ number: Int, before end: Int) {
        let entry: UInt64 = decoded[number].entry
        let sign: Int64 = decoded[number].isTheirs ? -1 : 1
        var mapping = decoded[number].mapping
        while mapping.index < UInt64(end) {
            let index = Int(mapping.index)
            symbols[index].add(entry, sign)
            if symbols[index].isPure { pureCandidates.append(index) }
            mapping.advance()
        }
        decoded[number].mapping = mapping
    }
}
