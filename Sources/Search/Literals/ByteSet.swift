/// A set of bytes, stored as a bitmap.
struct ByteSet: Hashable, Sendable {
    private var words = SIMD4<UInt64>.zero

    init() {}

    init(_ bytes: some Sequence<UInt8>) { for byte in bytes { insert(byte) } }

    /// Returns the bytes at each offset of those scalars whose UTF-8 encoding has `length` bytes.
    /// The later offsets of a large class take most of the time, and `maxOffsets` omits them.
    static func covering(_ set: ScalarSet, length: Int, maxOffsets: Int = 4) -> [ByteSet]? {
        let starts: [UInt32] = [0, 0x80, 0x800, 0x1_0000, 0x11_0000]
        let span = starts[length - 1]...starts[length] - 1
        let ranges = set.ranges(touching: span)
        guard !ranges.isEmpty else { return nil }
        return (0..<min(length, maxOffsets)).map { offset in
            let shift = 6 * (length - 1 - offset)
            let marker: UInt32 = offset > 0 ? 0x80 : length > 1 ? 0xf00 >> length & 0xf0 : 0
            let mask: UInt32 = length > 1 ? 0x3f : 0x7f
            var bytes = ByteSet()
            var next = span.lowerBound >> shift
            for range in ranges {
                let low = max(next, range.lowerBound >> shift)
                next = min(range.upperBound, span.upperBound) >> shift + 1
                for digit in low..<min(low + mask + 1, next) {
                    bytes.insert(UInt8(marker | digit & mask))
                }
            }
            return bytes
        }
    }

    var count: Int { Int(words.nonzeroBitCount.wrappedSum()) }

    var isASCII: Bool { words.highHalf == .zero }

    /// Whether the set lacks the tab and the backslash, which collections store in escaped form.
    var survivesInElements: Bool { !contains(9) && !contains(0x5c) }

    /// The only member; with `foldsCase`, also the lower case of a letter whose two cases are the
    /// members.
    func onlyMember(foldsCase: Bool) -> UInt8? {
        guard count <= 2 else { return nil }
        var highest: UInt8?
        forEachMember { highest = $0 }
        guard count == 2, let letter = highest else { return highest }
        return foldsCase && (0x61...0x7a).contains(letter) && contains(letter - 0x20) ? letter : nil
    }

    @inline(__always)
    func contains(_ byte: UInt8) -> Bool { words[Int(byte >> 6)] &>> UInt64(byte) & 1 == 1 }

    mutating func insert(_ byte: UInt8) { words[Int(byte >> 6)] |= 1 &<< UInt64(byte) }

    func union(_ other: ByteSet) -> ByteSet {
        var union = self
        union.words |= other.words
        return union
    }

    func forEachMember(_ body: (UInt8) -> Void) {
        for index in words.indices {
            var rest = words[index]
            while rest != 0 {
                body(UInt8(index * 64 + rest.trailingZeroBitCount))
                rest &= rest - 1
            }
        }
    }

    /// The bytes that combine the high nibble of one member with the low nibble of another. A
    /// vector test cannot tell them from the members.
    var nibbleClosure: ByteSet {
        var highs = ByteSet()
        var lows = UInt64(0)
        forEachMember {
            highs.insert($0 & 0xf0)
            lows |= 1 << UInt64($0 & 15)
        }
        highs.words &*= lows
        return highs
    }

    /// The estimated fraction of all bytes that belong to this set.
    var frequency: Double {
        var sum = 0.0
        forEachMember { sum += ByteFrequency.frequency(of: $0) }
        return min(1, sum)
    }
}
