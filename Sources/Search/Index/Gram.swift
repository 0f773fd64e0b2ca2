import CVectors

/// Consecutive bytes of case-folded text, by which an index selects (docs/design/grep.md).
///
/// A trigram selects blocks. A line feed in it represents the start or end of a line. The trigram
/// after `:` or `=` also forms two value grams, because a pattern often has few bytes of a value. A
/// long gram is eight bytes of something like an id or an address, and selects segments. A gram
/// depends on no bytes but its own, so a text has every gram of each of its substrings.
struct Gram: Hashable, Sendable {
    /// The bytes, the first one lowest. None of them is zero.
    let bits: UInt64

    static let longLength = 8
    /// The number of zero bytes with which the text for `forEachLong` must end.
    static let padding = 32
    /// The numbers of grams that are looked up for one string.
    private static let maxTrigrams = 32
    private static let maxLongGrams = 16

    var isLong: Bool { bits >> 32 != 0 }

    @inline(__always)
    static func valueGrams(of trigram: UInt32) -> (UInt32, UInt32) {
        (trigram | 1 << 24, trigram | 2 << 24)
    }

    /// Returns the grams to look up for folded text, those that are probably rarest first.
    static func all(of text: [UInt8]) -> [Gram] {
        var long: [Gram] = []
        unsafe (text + repeatElement(0, count: padding)).withUnsafeBytes {
            unsafe forEachLong(in: $0) { if long.count < maxLongGrams { long.append($0) } }
        }
        var found: [(gram: Gram, rarity: Int)] = []
        for index in text.indices where hasTrigram(text, at: index) {
            let bytes = text[index...index + 2]
            let gram = Gram(bits: bytes.reversed().reduce(0) { $0 << 8 | UInt64($1) })
            let rarity = bytes.reduce(0) { $0 + ByteFrequency.rarity(of: $1) }
            found.append((gram, rarity))
            guard index > 0, ":=".utf8.contains(text[index - 1]), text[index] != 10 else {
                continue
            }
            let (first, second) = valueGrams(of: UInt32(gram.bits))
            found += [first, second].map { (Gram(bits: UInt64($0)), rarity) }
        }
        found.sort { ($1.rarity, $0.gram.bits) < ($0.rarity, $1.gram.bits) }
        let distinct = found.indices.filter { $0 == 0 || found[$0].gram != found[$0 - 1].gram }
        return long + distinct.prefix(maxTrigrams).map { found[$0].gram }
    }

    /// Returns whether a trigram starts at `index`. None spans two lines or has a control byte.
    static func hasTrigram(_ text: [UInt8], at index: Int) -> Bool {
        index + 2 < text.count && text[index + 1] != 10
            && text[index...index + 2].allSatisfy { $0 >= 0x80 || $0.isPrintable }
    }

    /// Visits the long grams of folded text. They consist of ASCII letters, at least one digit, and
    /// punctuation such as `-./:@_`. A hash keeps half of them.
    @inline(__always)
    static func forEachLong(in text: UnsafeRawBufferPointer, _ body: (Gram) -> Void) {
        for start in stride(from: 0, to: text.count - padding, by: padding - longLength + 1) {
            @inline(__always)
            func lanes(_ low: Unicode.Scalar, _ high: Unicode.Scalar) -> UInt32 {
                let low = UInt8(ascii: low)
                let high = UInt8(ascii: high)
                return unsafe UInt32(grepvine_lanes_between(text.address(start), low, high))
                    | UInt32(grepvine_lanes_between(text.address(start + 16), low, high)) << 16
            }
            var members = lanes("-", ":") | lanes("@", "z")
            var digits = lanes("0", "9")
            // Each step doubles the number of bytes that a bit stands for.
            for step in 0..<3 {
                members &= members >> (1 << step)
                digits |= digits >> (1 << step)
            }
            var starts = members & digits
            while starts != 0 {
                let offset = start &+ starts.trailingZeroBitCount
                let bits = unsafe text.loadUnaligned(fromByteOffset: offset, as: UInt64.self)
                    .littleEndian
                if (bits &* 0xbf58_476d_1ce4_e5b9) >> 63 == 0 { body(Gram(bits: bits)) }
                starts &= starts &- 1
            }
        }
    }
}
