/// The blocks that contain one trigram. A list may also name blocks that do not contain it, but
/// never omits one that does.
struct PostingList {
    enum Encoding: UInt8 {
        /// The differences between consecutive block numbers as varints, starting from -1.
        case deltas = 0
        /// One bit for each block, in 64-bit words.
        case bitmap = 1
        /// A bitmap that is folded into fewer words, which makes it a Bloom filter with one hash
        /// function. Each trigram is folded differently, so the false positives of two lists
        /// are independent and their intersection is far more selective than either.
        case folded = 2
        /// No bytes: the trigram is so common that the list names every block.
        case everyBlock = 3
    }

    let trigram: Trigram
    let encoding: Encoding
    /// The list's byte range in the postings section.
    let range: Range<Int>

    /// Returns where a folded list of `wordCount` words stores word `word` of the bitmap: the
    /// number of its own word, and the bits by which the bitmap's word is rotated to the left.
    @inline(__always)
    static func fold(_ word: Int, of trigram: Trigram, into wordCount: Int)
        -> (word: Int, rotation: UInt64)
    {
        var hash = UInt64(trigram.bits) << 32 | UInt64(truncatingIfNeeded: word)
        hash &*= 0x9e37_79b9_7f4a_7c15
        hash = (hash ^ hash >> 32) &* 0xd6e8_feb8_6659_fd93
        let target = ((hash >> 32) &* UInt64(truncatingIfNeeded: wordCount)) >> 32
        return (Int(truncatingIfNeeded: target), hash >> 26 & 63)
    }

    /// Removes the blocks that the list does not name from `set`. Returns false if the list is
    /// corrupt, in which case the contents of `set` are unspecified.
    func intersect(_ set: inout BlockSet, _ postings: IndexSection) -> Bool {
        guard range.lowerBound >= 0, range.upperBound <= postings.count else { return false }
        let blockCount = set.blockCount
        var words = set.words.mutableSpan
        switch encoding {
        case .everyBlock: return true
        case .deltas: return intersectDeltas(&words, blockCount, postings)
        case .bitmap:
            guard range.count == words.count * 8 else { return false }
            for index in words.indices {
                words[index] &= postings.uint64(range.lowerBound &+ index &* 8)
            }
        case .folded:
            guard range.count >= 8, range.count % 8 == 0 else { return false }
            for index in words.indices where words[index] != 0 {
                let (word, rotation) = Self.fold(index, of: trigram, into: range.count / 8)
                let bits = postings.uint64(range.lowerBound &+ word &* 8)
                words[index] &= bits &>> rotation | bits &<< (64 &- rotation)
            }
        }
        return true
    }

    private func intersectDeltas(
        _ words: inout MutableSpan<UInt64>, _ blockCount: Int, _ postings: IndexSection
    ) -> Bool {
        var (position, block, word, mask) = (range.lowerBound, -1, 0, 0 as UInt64)
        while position < range.upperBound {
            guard let delta = postings.varint(at: &position, before: range.upperBound), delta > 0,
                block + Int(delta) < blockCount
            else { return false }
            block += Int(delta)
            while word < block >> 6 {
                words[word] &= mask
                (word, mask) = (word + 1, 0)
            }
            mask |= 1 << UInt64(block & 63)
        }
        while word < words.count {
            words[word] &= mask
            (word, mask) = (word + 1, 0)
        }
        return true
    }
}

extension [UInt8] {
    /// Appends a LEB128 varint: seven bits per byte, lowest first, with the top bit set on all but
    /// the last byte.
    mutating func appendVarint(_ value: UInt32) {
        var rest = value
        while rest >= 0x80 {
            append(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        append(UInt8(rest))
    }

    mutating func append(littleEndian value: UInt32) {
        for shift in stride(from: 0, to: 32, by: 8) {
            append(UInt8(truncatingIfNeeded: value >> UInt32(shift)))
        }
    }
}
