/// Writes the posting lists of a segment in two passes over its blocks, without sorting.
///
/// The first pass counts the blocks of each trigram. `layOut` then chooses each list's encoding and
/// position within a size budget, and the second pass writes every posting to its final place.
/// Both passes must present the same blocks in ascending order.
struct PostingWriter {
    /// A list as the first pass sees it.
    private struct Tally {
        var count: UInt32 = 0
        var deltaBytes: UInt32 = 0
        /// One more than the number of the last block.
        var nextBlock: UInt32 = 0
    }

    /// A list as the second pass sees it.
    private struct Target {
        var trigram = Trigram(bits: 0)
        /// The list's offset in the postings. For deltas, the offset of the next byte.
        var position: UInt32 = 0
        /// The words of a folded list. For deltas, one more than the number of the last block.
        var state: UInt32 = 0
        var encoding = PostingList.Encoding.everyBlock
    }

    /// The number of bits that are set together. They are scattered over megabytes, and only a loop
    /// without branches lets the processor wait for many cache misses at once.
    private static let bitsPerFlush = 4096

    private var numbering = TrigramNumbering()
    /// The lists of the first and second pass, by trigram number.
    private var tallies = [Tally()]
    private var targets: [Target] = []
    private var postings: [UInt8] = []
    private var pendingBits: [Int] = []
    private var pendingCount = 0

    var trigramCount: Int { numbering.count }

    /// Whether further blocks should be left unindexed, to bound the working memory.
    var isFull: Bool { numbering.isFull }

    /// Counts the distinct trigrams of a block, and overwrites them.
    mutating func count(_ trigrams: UnsafeMutableBufferPointer<UInt32>, in block: Int) {
        unsafe numbering.number(trigrams)
        while tallies.count <= numbering.count { tallies.append(Tally()) }
        let next = UInt32(block + 1)
        unsafe tallies.withUnsafeMutableBufferPointer { tallies in
            for index in 0..<trigrams.count {
                let number = Int(unsafe trigrams[index])
                let tally = unsafe tallies[number]
                let bits = 38 &- (next &- tally.nextBlock).leadingZeroBitCount
                unsafe tallies[number] = Tally(
                    count: tally.count &+ 1,
                    deltaBytes: tally.deltaBytes &+ UInt32(truncatingIfNeeded: bits) / 7,
                    nextBlock: next)
            }
        }
    }

    /// Chooses the most precise encodings that fit into `maxBytes` together with the dictionary,
    /// and returns the dictionary.
    mutating func layOut(blockCount: Int, maxBytes: Int) -> [UInt8] {
        let trigrams = numbering.sorted()
        let lists = trigrams.map { trigram, number in
            PostingSizes(
                count: tallies[Int(number)].count, deltaBytes: tallies[Int(number)].deltaBytes,
                isMarker: trigram.isMarker)
        }
        let precision = PostingSizes.precision(
            of: lists, blockCount: blockCount,
            maxBytes: maxBytes - lists.count * TrigramDictionaryWriter.typicalEntryBytes)
        (tallies, targets) = ([], Array(repeating: Target(), count: lists.count + 1))
        var dictionary = TrigramDictionaryWriter()
        for ((trigram, number), list) in zip(trigrams, lists) {
            let (encoding, length) = list.encoding(blockCount: blockCount, precision: precision)
            targets[Int(number)] = Target(
                trigram: trigram, position: UInt32(dictionary.postingBytes),
                state: encoding == .folded ? UInt32(length / 8) : 0, encoding: encoding)
            dictionary.append(trigram, encoding, length: length)
        }
        postings = Array(repeating: 0, count: dictionary.postingBytes)
        return dictionary.bytes
    }

    /// Adds a block to the lists of its trigrams, and overwrites them.
    mutating func write(_ trigrams: UnsafeMutableBufferPointer<UInt32>, in block: Int) {
        unsafe numbering.number(trigrams)
        if pendingCount + trigrams.count > pendingBits.count {
            flush()
            let missing = Self.bitsPerFlush + trigrams.count - pendingBits.count
            if missing > 0 { pendingBits += repeatElement(0, count: missing) }
        }
        pendingCount = unsafe Self.add(
            block, toLists: trigrams, &targets, &postings, &pendingBits, after: pendingCount)
    }

    /// Appends a block to lists of deltas, and queues the bits that it sets in other lists. Returns
    /// the new number of queued bits.
    private static func add(
        _ block: Int, toLists numbers: UnsafeMutableBufferPointer<UInt32>,
        _ targets: inout [Target],
        _ postings: inout [UInt8], _ pendingBits: inout [Int], after pendingCount: Int
    ) -> Int {
        var count = pendingCount
        var bits = pendingBits.mutableSpan
        var lists = targets.mutableSpan
        var bytes = postings.mutableSpan
        for index in 0..<numbers.count {
            let number = Int(unsafe numbers[index])
            let list = lists[number]
            guard list.encoding != .deltas else {
                Self.appendDelta(to: &lists[number], block, &bytes)
                continue
            }
            let (word, rotation) = PostingList.fold(
                block >> 6, of: list.trigram, into: Int(list.state))
            let folded = word &* 64 | (block &+ Int(truncatingIfNeeded: rotation)) & 63
            bits[count] = Int(list.position) &* 8 &+ (list.state == 0 ? block : folded)
            count &+= list.encoding == .everyBlock ? 0 : 1
        }
        return count
    }

    @inline(__always)
    private static func appendDelta(
        to list: inout Target, _ block: Int, _ bytes: inout MutableSpan<UInt8>
    ) {
        var rest = UInt32(block + 1) &- list.state
        while rest >= 0x80 {
            bytes[Int(list.position)] = UInt8(truncatingIfNeeded: rest) | 0x80
            (list.position, rest) = (list.position &+ 1, rest >> 7)
        }
        bytes[Int(list.position)] = UInt8(truncatingIfNeeded: rest)
        (list.position, list.state) = (list.position &+ 1, UInt32(block + 1))
    }

    private mutating func flush() {
        Self.set(pendingBits[..<pendingCount], in: &postings)
        pendingCount = 0
    }

    private static func set(_ bits: ArraySlice<Int>, in postings: inout [UInt8]) {
        var bytes = postings.mutableSpan
        for bit in bits { bytes[bit >> 3] |= 1 &<< UInt8(truncatingIfNeeded: bit) }
    }

    /// Returns the postings section, once every block has been written.
    mutating func finish() -> [UInt8] {
        flush()
        return postings
    }
}

/// The facts about a posting list from which its encoding is chosen.
struct PostingSizes {
    let count: UInt32
    let deltaBytes: UInt32
    /// Whether the list belongs to a marker. Such lists are united with others, which would not
    /// remove false positives, so they are always exact.
    let isMarker: Bool

    /// The range of precisions, in eighths of a bit per posting. At the highest, all lists are
    /// exact.
    private static let precisions = 8...320

    /// Returns the highest precision at which `lists` fit into `maxBytes`, or else the lowest.
    static func precision(of lists: [PostingSizes], blockCount: Int, maxBytes: Int) -> Int {
        var (low, high) = (precisions.lowerBound, precisions.upperBound)
        while low < high {
            let middle = (low + high + 1) / 2
            let bytes = lists.reduce(0) {
                $0 + $1.encoding(blockCount: blockCount, precision: middle).length
            }
            if bytes <= maxBytes { low = middle } else { high = middle - 1 }
        }
        return low
    }

    /// Returns the encoding and its bytes. A list is exact if that takes at most `precision`
    /// eighths of a bit per posting, and is folded to that size otherwise.
    func encoding(blockCount: Int, precision: Int) -> (encoding: PostingList.Encoding, length: Int)
    {
        if !isMarker, Int(count) * 4 > blockCount * 3 { return (.everyBlock, 0) }
        let bitmapBytes = (blockCount + 63) / 64 * 8
        let foldedBytes = max(1, (Int(count) * precision + 256) / 512) * 8
        if !isMarker, foldedBytes < min(bitmapBytes, Int(deltaBytes)) {
            return (.folded, foldedBytes)
        }
        return bitmapBytes < deltaBytes ? (.bitmap, bitmapBytes) : (.deltas, Int(deltaBytes))
    }
}

/// Writes the dictionary section of an index. Trigrams must be appended in ascending order.
private struct TrigramDictionaryWriter {
    static let typicalEntryBytes = 3

    private var pageTable: [UInt8] = []
    private var entries: [UInt8] = []
    private var previous = Trigram(bits: 0)
    private var trigramCount = 0
    /// The total length of the lists so far.
    private(set) var postingBytes = 0

    mutating func append(_ trigram: Trigram, _ encoding: PostingList.Encoding, length: Int) {
        if trigramCount % TrigramIndexView.trigramsPerPage == 0 {
            pageTable.append(littleEndian: trigram.bits)
            pageTable.append(littleEndian: UInt32(entries.count))
            pageTable.append(littleEndian: UInt32(postingBytes))
            previous = trigram
        }
        entries.appendVarint(trigram.bits - previous.bits)
        entries.appendVarint(UInt32(length) << 2 | UInt32(encoding.rawValue))
        previous = trigram
        trigramCount += 1
        postingBytes += length
    }

    var bytes: [UInt8] { pageTable + entries }
}
