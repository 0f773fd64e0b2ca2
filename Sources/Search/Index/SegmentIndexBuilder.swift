/// Builds the trigram index of a segment: splits the segment into blocks, collects each block's
/// trigrams, and sorts the documents by key.
///
/// A block is about `blockSize` bytes of adjacent records, or a slice of one large value that ends
/// at a line boundary. Lines are never split, so a matching line always lies within one block.
@safe package struct SegmentIndexBuilder: ~Copyable {
    /// A block may have this many distinct trigrams, or seven eighths of its text bytes if that is
    /// more. Beyond that limit the data has high entropy, as compressed values do, and postings
    /// would be larger than the text and exclude nothing. Such a block has only its ASCII trigrams
    /// indexed, which are rare in binary data, and is a candidate for every other trigram. If the
    /// ASCII trigrams also exceed the limit, the block is not indexed and is always a candidate.
    private static let minTrigramLimit = 2048

    private let segment: UnsafeRawBufferPointer
    private let blockSize: Int
    private let buffers: IndexBuildBuffers
    private var parts = SegmentIndexParts()
    private var documents: DocumentTableBuilder
    private var unindexedBlocks: [UInt32] = []
    private var asciiOnlyBlocks: [UInt32] = []
    /// The segment offset at which the open block starts. `textBytes` counts the value bytes in
    /// that block.
    private var blockStart: Int?
    private var textBytes = 0

    /// - Parameters:
    ///   - segment: The used bytes of the segment. They must stay valid until `finish`.
    ///   - buffers: Scratch memory, used exclusively by this builder until `finish`.
    package init(
        _ segment: UnsafeRawBufferPointer, blockSize: Int,
        in buffers: IndexBuildBuffers = IndexBuildBuffers()
    ) {
        self.buffers = buffers
        buffers.clear()
        precondition(
            blockSize >= 256 && segment.count < 1 << 31,
            "invalid block size \(blockSize), or the segment is too large")
        unsafe self.segment = segment
        self.blockSize = blockSize
        documents = unsafe DocumentTableBuilder(segment)
    }

    /// Adds the next live record, given the segment offsets of the record, its key and its value.
    package mutating func add(record: Int, key: Range<Int>, value: Range<Int>) {
        documents.add(record, key: key)
        skip(record: record)
        if value.count <= blockSize + blockSize / 2 {
            addText(value)
        } else {
            addSlices(of: value, record)
        }
    }

    /// Adds the next live record, whose value is encoded and is searched as `text`. Such a record
    /// is never split into several blocks.
    package mutating func add(record: Int, key: Range<Int>, text: [UInt8]) {
        documents.add(record, key: key)
        if text.count > blockSize, textBytes > 0 { openBlock(at: record, record) }
        skip(record: record)
        unsafe text.withUnsafeBytes { unsafe buffers.collector.add($0) }
        textBytes += text.count
    }

    /// Adds the next record without indexing it, because it is dead or has no value.
    package mutating func skip(record: Int) {
        if let blockStart, record - blockStart < blockSize { return }
        openBlock(at: record, record)
    }

    package consuming func finish() -> SegmentIndexParts {
        closeBlock()
        parts.documents = documents.sorted()
        var writer = TrigramDictionaryWriter(blockCount: buffers.sorter.blockCount)
        // Two reserved trigrams list the blocks that are unindexed or indexed for ASCII only.
        // Insert them into the sorted sequence of real trigrams.
        var markers = [
            (Trigram.unindexedMarker, unindexedBlocks), (Trigram.asciiOnlyMarker, asciiOnlyBlocks),
        ]
        .filter { !$0.1.isEmpty }[...]
        unsafe buffers.sorter.forEachTrigram { trigram, blocks in
            while let first = markers.first, first.0.bits < trigram.bits {
                writer.append(first.0, first.1)
                markers.removeFirst()
            }
            unsafe writer.append(trigram, blocks)
        }
        for (trigram, blocks) in markers { writer.append(trigram, blocks) }
        (parts.dictionary, parts.postings) = writer.finish()
        for field in [
            blockSize, unsafe segment.count, buffers.sorter.blockCount, parts.documents.count / 4,
            writer.pageCount,
            writer.trigramCount, Int(CaseFoldTable.shared.digest), 0,
        ] { parts.header.append(littleEndian: UInt32(field)) }
        return parts
    }

    private mutating func addText(_ range: Range<Int>) {
        guard !range.isEmpty else { return }
        unsafe buffers.collector.add(UnsafeRawBufferPointer(rebasing: segment[range]))
        textBytes += range.count
    }

    private mutating func addSlices(of value: Range<Int>, _ record: Int) {
        var start = value.lowerBound
        while start < value.upperBound {
            // A large value is split over several index blocks. If the first one is opened here, it
            // starts at the record, so that it includes the header and key.
            if start > value.lowerBound || textBytes > 0 {
                openBlock(at: start > value.lowerBound ? start : record, record)
            }
            let wanted = start + blockSize
            var end = value.upperBound
            if end - wanted > blockSize / 2 {
                end = unsafe min(segment.lineFeed(from: wanted, to: end) + 1, end)
            }
            addText(start..<end)
            start = end
        }
        blockStart = nil
        closeBlock()
    }

    private mutating func openBlock(at offset: Int, _ record: Int) {
        closeBlock()
        parts.blocks.append(littleEndian: UInt32(offset))
        parts.blocks.append(littleEndian: UInt32(record))
        blockStart = offset
    }

    private mutating func closeBlock() {
        guard buffers.sorter.blockCount < parts.blocks.count / 8 else { return }
        let number = UInt32(buffers.sorter.blockCount)
        let limit = max(Self.minTrigramLimit, textBytes / 8 * 7)
        if buffers.collector.isSaturated || buffers.collector.asciiCount > limit {
            unindexedBlocks.append(number)
            buffers.sorter.addUnindexedBlock()
        } else {
            let isHighEntropy = buffers.collector.count > limit
            if isHighEntropy { asciiOnlyBlocks.append(number) }
            buffers.sorter.addBlock(buffers.collector, isASCIIOnly: isHighEntropy)
        }
        buffers.collector.removeAll()
        textBytes = 0
        blockStart = nil
    }
}

/// Scratch memory for building an index, about 12 MB, reused from one build to the next.
package final class IndexBuildBuffers {
    fileprivate var collector = TrigramCollector()
    fileprivate var sorter = PostingSorter()

    package init() {}

    fileprivate func clear() {
        collector.removeAll()
        sorter.removeAll()
    }
}

/// Writes the dictionary and postings sections of an index. Trigrams must be appended in ascending
/// order.
private struct TrigramDictionaryWriter {
    private var pageTable: [UInt8] = []
    private var entries: [UInt8] = []
    private var postings: [UInt8] = []
    private var previous = Trigram(bits: 0)
    private let blockCount: Int
    private(set) var trigramCount = 0
    private(set) var pageCount = 0

    init(blockCount: Int) { self.blockCount = blockCount }

    mutating func append(_ trigram: Trigram, _ numbers: [UInt32]) {
        unsafe numbers.withUnsafeBufferPointer { unsafe append(trigram, $0) }
    }

    mutating func append(_ trigram: Trigram, _ numbers: UnsafeBufferPointer<UInt32>) {
        if trigramCount % TrigramIndexView.trigramsPerPage == 0 {
            pageTable.append(littleEndian: trigram.bits)
            pageTable.append(littleEndian: UInt32(entries.count))
            pageTable.append(littleEndian: UInt32(postings.count))
            pageCount += 1
            previous = trigram
        }
        let start = postings.count
        let encoding = unsafe PostingList.encode(numbers, blockCount: blockCount, into: &postings)
        entries.appendVarint(trigram.bits - previous.bits)
        entries.appendVarint(UInt32(postings.count - start) << 1 | UInt32(encoding.rawValue))
        previous = trigram
        trigramCount += 1
    }

    func finish() -> (dictionary: [UInt8], postings: [UInt8]) { (pageTable + entries, postings) }
}
