/// Three consecutive bytes of case-folded text. A line feed represents the start or end of a line.
/// It is never the middle byte, because no match spans two lines.
struct Trigram: Hashable, Sendable {
    /// The three bytes in the low 24 bits, the first byte most significant.
    let bits: UInt32

    /// The marker of the unindexed blocks, which are candidates for every query. A marker is a
    /// reserved trigram that no text produces.
    static let unindexedMarker = Trigram(bits: 0x0a0a0a)
    /// The marker of the blocks in which only printable trigrams are indexed.
    static let binaryMarker = Trigram(bits: 0x0a0a0b)
    /// The marker of the documents that could not be decoded in full.
    static let unreadableMarker = Trigram(bits: 0x0a0a0c)
    /// The marker of the roots and chunks of collections, which hold only part of a document.
    static let partialMarker = Trigram(bits: 0x0a0a0d)
    static let markerCount = 4

    var isMarker: Bool { bits >> 8 & 0xff == 10 }

    /// Whether every byte is printable ASCII, a tab or a line ending.
    var isPrintable: Bool {
        Self.isPrintable(bits >> 16) && Self.isPrintable(bits >> 8 & 0xff)
            && Self.isPrintable(bits & 0xff)
    }

    private static func isPrintable(_ byte: UInt32) -> Bool {
        UInt8(truncatingIfNeeded: byte).isPrintable
    }

    /// Returns the distinct trigrams of `text`, ordered by estimated frequency, rarest first.
    static func all(of text: [UInt8]) -> [Trigram] {
        guard text.count >= 3 else { return [] }
        var seen: Set<Trigram> = []
        var found: [(trigram: Trigram, rarity: Int)] = []
        for index in 0..<text.count - 2 where text[index + 1] != 10 {
            let bytes = text[index...index + 2]
            let trigram = Trigram(bits: bytes.reduce(0) { $0 << 8 | UInt32($1) })
            guard seen.insert(trigram).inserted else { continue }
            found.append((trigram, bytes.reduce(0) { $0 + ByteFrequency.rarity(of: $1) }))
        }
        found.sort { ($1.rarity, $0.trigram.bits) < ($0.rarity, $1.trigram.bits) }
        return found.map(\.trigram)
    }
}
