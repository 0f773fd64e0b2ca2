/// Writes the posting lists of a segment in two passes over its blocks, without sorting.
///
/// The first pass counts the blocks of each trigram. `layOut` then chooses each list's encoding and
/// position within a size budget, and the second pass writes every posting to its final place.
/// Both passes must present the same blocks in ascending order.
@safe struct PostingWriter: ~Copyable {
    /// The state of one trigram, in an open-addressing hash table.
    private struct Entry {
        /// Zero for a free entry. No text has this trigram, because NUL is folded.
        var trigram: UInt32 = 0
        var count: UInt32 = 0
        /// One more than the number of the last block that was added.
        var nextBlock: UInt32 = 0
        /// The list's bytes: as deltas in the first pass, and in its encoding afterwards.
        var length: UInt32 = 0
        /// The list's offset in the postings. For deltas, the offset of the next byte.
        var position: UInt32 = 0
        var encoding = PostingList.Encoding.deltas
    }

    private static let minCapacity = 1 << 12
    /// The table, and so the working memory, stops growing at this many entries.
    private static let maxCapacity = 1 << 20

    private var entries: UnsafeMutablePointer<Entry>
    private var capacity = Self.minCapacity
    private var postings: [UInt8] = []
    private(set) var trigramCount = 0

    init() { unsafe entries = Self.allocate(Self.minCapacity) }

    deinit { unsafe entries.deallocate() }

    /// Makes room for `count` more trigrams and the markers. Returns false if the segment has too
    /// many distinct trigrams.
    mutating func reserve(_ count: Int) -> Bool {
        while (trigramCount + count + Trigram.markerCount) * 3 > capacity * 2 {
            guard capacity < Self.maxCapacity else { return false }
            grow()
        }
        return true
    }

    /// Counts the distinct trigrams of a block, for which `reserve` has made room.
    mutating func count(_ trigrams: UnsafeBufferPointer<UInt32>, in block: Int) {
        let next = UInt32(block + 1)
        for index in 0..<trigrams.count {
            let trigram = unsafe trigrams[index]
            let entry = unsafe entry(of: trigram)
            if unsafe entry.pointee.trigram == 0 {
                unsafe entry.pointee.trigram = trigram
                trigramCount &+= 1
            }
            let bits = unsafe 38 &- (next &- entry.pointee.nextBlock).leadingZeroBitCount
            unsafe entry.pointee.length &+= UInt32(truncatingIfNeeded: bits) / 7
            unsafe entry.pointee.count &+= 1
            unsafe entry.pointee.nextBlock = next
        }
    }

    /// Chooses the most precise encodings that fit into `maxBytes` together with the dictionary,
    /// and returns the dictionary.
    mutating func layOut(blockCount: Int, maxBytes: Int) -> [UInt8] {
        var slots: [UInt64] = []
        var lists: [PostingSizes] = []
        for slot in 0..<capacity where unsafe entries[slot].trigram != 0 {
            slots.append(unsafe UInt64(entries[slot].trigram) << 32 | UInt64(slot))
        }
        slots.sort()
        for slot in slots {
            let entry = unsafe entries[Int(slot & 0xffff_ffff)]
            lists.append(
                PostingSizes(
                    count: entry.count, deltaBytes: entry.length,
                    isMarker: Trigram(bits: entry.trigram).isMarker))
        }
        let precision = PostingSizes.precision(
            of: lists, blockCount: blockCount,
            maxBytes: maxBytes - lists.count * TrigramDictionaryWriter.typicalEntryBytes)
        var dictionary = TrigramDictionaryWriter()
        for (slot, list) in zip(slots, lists) {
            let (encoding, length) = list.encoding(blockCount: blockCount, precision: precision)
            let trigram = UInt32(slot >> 32)
            unsafe entries[Int(slot & 0xffff_ffff)] = Entry(
                trigram: trigram, length: UInt32(length), position: UInt32(dictionary.postingBytes),
                encoding: encoding)
            dictionary.append(Trigram(bits: trigram), encoding, length: length)
        }
        postings = Array(repeating: 0, count: dictionary.postingBytes)
        return dictionary.bytes
    }

    /// Adds a block to the lists of its trigrams.
    mutating func write(_ trigrams: UnsafeBufferPointer<UInt32>, in block: Int) {
        var output: [UInt8] = []
        swap(&output, &postings)
        defer { swap(&output, &postings) }
        var bytes = output.mutableSpan
        let next = UInt32(block + 1)
        for index in 0..<trigrams.count {
            let trigram = unsafe trigrams[index]
            let entry = unsafe entry(of: trigram)
            var position = Int(unsafe entry.pointee.position)
            switch unsafe entry.pointee.encoding {
            case .everyBlock: break
            case .bitmap: bytes[position &+ block >> 3] |= 1 &<< UInt8(truncatingIfNeeded: block)
            case .folded:
                let (word, rotation) = unsafe PostingList.fold(
                    block >> 6, of: Trigram(bits: trigram), into: Int(entry.pointee.length) >> 3)
                let bit = (block &+ Int(truncatingIfNeeded: rotation)) & 63
                bytes[position &+ word &* 8 &+ bit >> 3] |= 1 &<< UInt8(truncatingIfNeeded: bit)
            case .deltas:
                var rest = unsafe next &- entry.pointee.nextBlock
                while rest >= 0x80 {
                    bytes[position] = UInt8(truncatingIfNeeded: rest) | 0x80
                    (position, rest) = (position &+ 1, rest >> 7)
                }
                bytes[position] = UInt8(truncatingIfNeeded: rest)
                unsafe entry.pointee.position = UInt32(truncatingIfNeeded: position &+ 1)
                unsafe entry.pointee.nextBlock = next
            }
        }
    }

    /// The postings section, once every block has been written.
    var bytes: [UInt8] { postings }

    /// Returns the entry of a trigram, or the free entry where it belongs.
    @inline(__always)
    private func entry(of trigram: UInt32) -> UnsafeMutablePointer<Entry> {
        var slot = Int(truncatingIfNeeded: (UInt64(trigram) &* 0x9e37_79b9_7f4a_7c15) >> 44)
        while true {
            let entry = unsafe entries + (slot & (capacity &- 1))
            let found = unsafe entry.pointee.trigram
            if found == trigram || found == 0 { return unsafe entry }
            slot &+= 1
        }
    }

    private mutating func grow() {
        let (old, oldCapacity) = unsafe (entries, capacity)
        capacity *= 2
        unsafe entries = Self.allocate(capacity)
        for slot in 0..<oldCapacity where unsafe old[slot].trigram != 0 {
            unsafe entry(of: old[slot].trigram).pointee = old[slot]
        }
        unsafe old.deallocate()
    }

    private static func allocate(_ capacity: Int) -> UnsafeMutablePointer<Entry> {
        let entries = UnsafeMutablePointer<Entry>.allocate(capacity: capacity)
        unsafe entries.initialize(repeating: Entry(), count: capacity)
        return unsafe entries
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
