/// A set of block numbers of one segment, stored as a bitmap.
package struct BlockSet: Hashable, Sendable {
    /// The number of blocks in the segment.
    package let blockCount: Int
    private(set) var words: [UInt64]

    init(blockCount: Int, all: Bool = false) {
        self.blockCount = blockCount
        words = Array(repeating: all ? .max : 0, count: (blockCount + 63) / 64)
        if all, blockCount % 64 != 0 { words[words.count - 1] = 1 << UInt64(blockCount % 64) - 1 }
    }

    package var count: Int { words.reduce(0) { $0 + $1.nonzeroBitCount } }

    package var isEmpty: Bool { words.allSatisfy { $0 == 0 } }

    package func contains(_ block: Int) -> Bool {
        words[block >> 6] >> UInt64(block & 63) & 1 == 1
    }

    /// Inserts a block. Returns false, leaving the set unchanged, if the number is out of range.
    @inline(__always)
    mutating func insert(_ block: Int) -> Bool {
        guard block >= 0, block < blockCount else { return false }
        words[block >> 6] |= 1 << UInt64(block & 63)
        return true
    }

    /// ORs `bits` into the eight blocks starting at `8 * byte`.
    mutating func insert(bits: UInt8, at byte: Int) {
        words[byte >> 3] |= UInt64(bits) << UInt64(8 * (byte & 7))
    }

    mutating func formUnion(_ other: BlockSet) {
        for index in words.indices { words[index] |= other.words[index] }
    }

    mutating func formIntersection(_ other: BlockSet) {
        for index in words.indices { words[index] &= other.words[index] }
    }

    /// The maximal ranges of consecutive blocks, in ascending order.
    package var runs: [Range<Int>] {
        var runs: [Range<Int>] = []
        for (index, word) in words.enumerated() {
            var rest = word
            while rest != 0 {
                let block = index * 64 + rest.trailingZeroBitCount
                rest &= rest - 1
                if let last = runs.last, last.upperBound == block {
                    runs[runs.count - 1] = last.lowerBound..<block + 1
                } else {
                    runs.append(block..<block + 1)
                }
            }
        }
        return runs
    }
}
