/// A set of block numbers of one segment, stored as a bitmap.
package struct BlockSet: Hashable, Sendable {
    package let blockCount: Int
    /// The bits, padded with zeros to a multiple of `lineBytes`.
    var words: [UInt64]

    static let lineBytes = 64

    /// Creates the set of the blocks in `ranges`, which must be below `blockCount`.
    package init(blockCount: Int, _ ranges: [Range<Int>] = []) {
        self.blockCount = blockCount
        words = Array(repeating: 0, count: (blockCount + 511) / 512 * 8)
        for range in ranges { insert(range) }
    }

    package var count: Int { words.reduce(0) { $0 + $1.nonzeroBitCount } }

    package var isEmpty: Bool { words.allSatisfy { $0 == 0 } }

    package func contains(_ block: Int) -> Bool {
        words[block >> 6] >> UInt64(block & 63) & 1 == 1
    }

    /// Returns the lowest member in `range`.
    @inline(__always)
    package func first(in range: Range<Int>) -> Int? {
        var block = range.lowerBound
        while block < range.upperBound {
            let rest = words[block >> 6] >> UInt64(block & 63)
            if rest != 0 {
                block += rest.trailingZeroBitCount
                return block < range.upperBound ? block : nil
            }
            block = (block | 63) + 1
        }
        return nil
    }

    package mutating func insert(_ block: Int) { words[block >> 6] |= 1 << UInt64(block & 63) }

    mutating func insert(bitsOf section: IndexSection) {
        for byte in 0..<min(section.count, 8 * words.count) {
            words[byte / 8] |= UInt64(section[byte]) << (byte % 8 * 8)
        }
    }

    mutating func insert(_ range: Range<Int>) {
        var block = range.lowerBound
        while block < range.upperBound {
            if block & 63 == 0, range.upperBound - block >= 64 {
                let full = block >> 6..<range.upperBound >> 6
                words.replaceSubrange(full, with: repeatElement(.max, count: full.count))
                block = full.upperBound << 6
                continue
            }
            let end = min(range.upperBound, (block | 63) + 1)
            words[block >> 6] |= (UInt64.max >> UInt64(64 - (end - block))) << UInt64(block & 63)
            block = end
        }
    }

    package mutating func formUnion(_ other: BlockSet) {
        var words = words.mutableSpan
        for index in words.indices { words[index] |= other.words[index] }
    }

    mutating func formIntersection(_ other: BlockSet) {
        var words = words.mutableSpan
        for index in words.indices { words[index] &= other.words[index] }
    }

    /// Keeps the blocks of a row, of which only the cache lines with a member are read. A row that
    /// is not within `rows` is corrupt, and removes nothing.
    mutating func formIntersection(_ row: SignatureLayout.Row, of rows: IndexSection) {
        guard row.start + 8 * words.count <= rows.count else { return }
        let low = UInt64(0xff >> row.rotation) &* 0x0101_0101_0101_0101
        let source = unsafe rows.bytes.address(row.start)
        let right = row.rotation
        let left = 8 - row.rotation
        unsafe words.withUnsafeMutableBufferPointer { words in
            for line in stride(from: 0, to: words.count, by: 8)
            where (0..<8).reduce(0, { unsafe $0 | words[line &+ $1] }) != 0 {
                for index in line..<line &+ 8 {
                    let bits = unsafe source.loadUnaligned(
                        fromByteOffset: index &* 8, as: UInt64.self)
                    unsafe words[index] &=
                        (bits &>> right & low | bits &<< left & ~low).littleEndian
                }
            }
        }
    }
}
