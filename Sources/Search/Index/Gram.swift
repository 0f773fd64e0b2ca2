/// Three consecutive bytes of case-folded text. A line feed represents the start or end of a line.
/// It is never the middle byte, because no match spans two lines.
struct Gram: Hashable, Sendable {
    /// The three bytes in the low 24 bits, the first byte most significant.
    let bits: UInt32

    /// A reserved trigram that no text produces. Its posting list holds the unindexed blocks, which
    /// are candidates for every query.
    static let opaque = Gram(bits: 0x0a0a0a)
    /// A reserved trigram whose posting list holds the blocks in which only ASCII trigrams are
    /// indexed.
    static let opaqueBeyondASCII = Gram(bits: 0x0a0a8a)

    var isASCII: Bool { bits & 0x80_8080 == 0 }

    /// Returns the distinct trigrams of `text`, ordered by estimated frequency, rarest first.
    static func all(of text: [UInt8]) -> [Gram] {
        guard text.count >= 3 else { return [] }
        var seen: Set<Gram> = []
        var found: [(gram: Gram, rarity: Int)] = []
        for index in 0..<text.count - 2 where text[index + 1] != 10 {
            let bytes = text[index...index + 2]
            let gram = Gram(bits: bytes.reduce(0) { $0 << 8 | UInt32($1) })
            guard seen.insert(gram).inserted else { continue }
            found.append((gram, bytes.reduce(0) { $0 + ByteFrequency.rarity(of: $1) }))
        }
        found.sort { ($1.rarity, $0.gram.bits) < ($0.rarity, $1.gram.bits) }
        return found.map(\.gram)
    }
}
