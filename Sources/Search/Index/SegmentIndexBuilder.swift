/// Builds the trigram index of a segment (design decision 0086).
///
/// The index maps trigrams to blocks. Each document is a block, numbered by its position in key
/// order. A large value is instead divided into slices of about `sliceSize` bytes, whose blocks
/// follow those of all documents. Lines are never split, so a matching line lies within one block.
/// An encoded string is always divided, and its own block holds the decoded text.
@safe package struct SegmentIndexBuilder: ~Copyable {
    /// The decoded text of a record, and whether that is all of it.
    package typealias Decoded = (text: [UInt8], isComplete: Bool)

    /// How much of a block's text is indexed.
    private enum Coverage {
        case full
        /// Only trigrams of printable ASCII, which are rare in binary data. The block is a
        /// candidate for every other trigram.
        case printable
        /// Nothing. The block is a candidate for every search.
        case none
    }

    /// A block may have this many distinct trigrams, or seven eighths of its bytes if that is more.
    /// Beyond that limit the data has high entropy, and postings would exclude nothing.
    private static let minTrigramLimit = 2048
    /// A block that is too small for that test counts as binary if more than one of this many bytes
    /// is not valid UTF-8.
    private static let bytesPerInvalidByte = 32
    /// The number of bytes indexed between calls to `shouldStop`.
    private static let checkInterval = 4 << 10
    /// Above this compression ratio, slices grow in size instead of number.
    private static let maxSlicedRatio = 8

    private let segment: UnsafeRawBufferPointer
    private var sliceSize: Int
    private let buffers: IndexBuildBuffers
    private var table: DocumentTableBuilder
    private var writer = PostingWriter()
    private var coverage: [Coverage] = []
    /// A hash of each block's trigrams in the first pass. A segment that is mapped from a damaged
    /// file can change before the second, whose postings would then not fit their lists.
    private var fingerprints: [UInt32] = []
    private var hasChanged = false
    /// The offsets and the blocks of the records that get `Trigram.partialMarker`.
    private var partial: (records: Set<Int>, blocks: Set<Int>) = ([], [])

    /// - Parameters:
    ///   - segment: The used bytes of the segment. They must stay valid until `finish`.
    ///   - buffers: Scratch memory, used exclusively by this builder until `finish`.
    package init(
        _ segment: UnsafeRawBufferPointer, sliceSize: Int,
        in buffers: IndexBuildBuffers = IndexBuildBuffers()
    ) {
        precondition(
            sliceSize >= 256 && segment.count < 1 << 31,
            "invalid slice size \(sliceSize), or the segment is too large")
        self.buffers = buffers
        unsafe self.segment = segment
        self.sliceSize = sliceSize
        table = unsafe DocumentTableBuilder(segment)
    }

    package mutating func add(_ input: IndexInput, isPartial: Bool = false) {
        table.add(input)
        if isPartial { partial.records.insert(input.record.lowerBound) }
    }

    /// Returns the index, or nil if `shouldStop` cancelled the build or the text changed meanwhile.
    ///
    /// - Parameters:
    ///   - maxBytes: The size that the index should not exceed, evaluated once every record has
    ///     been decoded. Posting lists lose precision to fit, down to one bit per posting.
    ///   - originalBytes: The size of the segment without compression, if that differs.
    ///   - decode: Returns the text of the encoded value of the record at an offset.
    ///   - decompress: Returns the original value of the compressed record at an offset.
    package consuming func finish(
        maxBytes: @autoclosure () -> Int, originalBytes: Int? = nil, decode: (Int) -> Decoded,
        decompress: (Int) -> [UInt8] = { _ in [] }, shouldStop: () -> Bool = { false }
    ) -> SegmentIndexParts? {
        var parts = SegmentIndexParts()
        let storedBytes = unsafe segment.count
        let textBytes = originalBytes ?? storedBytes
        sliceSize = max(
            sliceSize, textBytes / max(1, storedBytes) * sliceSize / Self.maxSlicedRatio)
        guard let blocks = makeBlocks(&parts, decompress, shouldStop) else { return nil }
        let isCounted = unsafe Self.forEachText(of: blocks, segment, decode, decompress, shouldStop)
        {
            unsafe count($1, in: $0, isComplete: $2)
        }
        guard isCounted else { return nil }
        parts.dictionary = writer.layOut(
            blockCount: blocks.count,
            maxBytes: maxBytes() - parts.documents.count - parts.slices.count)
        let isWritten = unsafe Self.forEachText(of: blocks, segment, decode, decompress, shouldStop)
        {
            unsafe write($1, in: $0, isComplete: $2)
        }
        guard isWritten, !hasChanged else { return nil }
        parts.postings = writer.finish()
        for field in [
            storedBytes, parts.documents.count / TrigramIndexView.documentBytes,
            parts.slices.count / TrigramIndexView.sliceBytes, writer.trigramCount,
            Int(CaseFoldTable.shared.digest), textBytes / 8,
        ] { parts.header.append(littleEndian: UInt32(clamping: field)) }
        return parts
    }

    /// The text of a block: a range of the segment or of a compressed value, or a decoded value.
    private enum Block {
        case bytes(Range<UInt32>)
        case encoded(record: UInt32)
        case compressed(record: UInt32, range: Range<UInt32>)

        /// Creates the block for a range of an entry's value.
        init(_ part: Range<Int>, of entry: DocumentTableBuilder.Entry) {
            let start = entry.value?.lowerBound ?? 0
            let range = UInt32(start + part.lowerBound)..<UInt32(start + part.upperBound)
            self =
                entry.isCompressed ? .compressed(record: entry.record, range: range) : .bytes(range)
        }
    }

    /// Writes the tables of documents and slices, and returns all blocks in order; nil if stopped.
    private mutating func makeBlocks(
        _ parts: inout SegmentIndexParts, _ decompress: (Int) -> [UInt8], _ shouldStop: () -> Bool
    ) -> [Block]? {
        var (documents, slices): ([Block], [Block]) = ([], [])
        for (number, entry) in table.takeSorted().enumerated() {
            if partial.records.contains(Int(entry.record)) { partial.blocks.insert(number) }
            var attributes = entry.attributes
            let isEncoded = attributes.forms == .encoded
            if let value = entry.value, isEncoded || value.count > sliceSize + sliceSize / 2 {
                attributes.markSliced()
                documents.append(isEncoded ? .encoded(record: entry.record) : .bytes(0..<0))
                let ranges: [Range<Int>]
                if entry.isCompressed {
                    if shouldStop() { return nil }
                    let text = decompress(Int(entry.record))
                    ranges = unsafe text.withUnsafeBytes { unsafe self.slices(of: $0) }
                } else {
                    ranges = unsafe self.slices(
                        of: UnsafeRawBufferPointer(rebasing: segment[value]))
                }
                for slice in ranges {
                    slices.append(Block(slice, of: entry))
                    for field in [number, slice.lowerBound, slice.upperBound] {
                        parts.slices.append(littleEndian: UInt32(field))
                    }
                }
            } else {
                let block = entry.value.map { Block(0..<$0.count, of: entry) }
                documents.append(block ?? .encoded(record: entry.record))
            }
            parts.documents.append(littleEndian: entry.record)
            parts.documents.append(UInt8(attributes.bits & 0xff))
            parts.documents.append(UInt8(attributes.bits >> 8))
        }
        return documents + slices
    }

    private func slices(of value: UnsafeRawBufferPointer) -> [Range<Int>] {
        var slices: [Range<Int>] = []
        var start = 0
        while start < value.count {
            var end = value.count
            if end - start > sliceSize + sliceSize / 2 {
                end = unsafe min(value.lineFeed(from: start + sliceSize, to: end) + 1, end)
            }
            slices.append(start..<end)
            start = end
        }
        return slices
    }

    /// Calls `body` with the number and text of each block. Returns false if it was stopped.
    private static func forEachText(
        of blocks: [Block], _ segment: UnsafeRawBufferPointer, _ decode: (Int) -> Decoded,
        _ decompress: (Int) -> [UInt8], _ shouldStop: () -> Bool,
        _ body: (Int, UnsafeRawBufferPointer, _ isComplete: Bool) -> Void
    ) -> Bool {
        var unchecked = 0
        // The slices of a value are adjacent, so it is decompressed once.
        var last: (record: UInt32, value: [UInt8]) = (.max, [])
        for (number, block) in blocks.enumerated() {
            switch block {
            case .bytes(let range):
                let text = unsafe segment[Int(range.lowerBound)..<Int(range.upperBound)]
                unsafe body(number, UnsafeRawBufferPointer(rebasing: text), true)
                unchecked += range.count
            case .compressed(let record, let range):
                if last.record != record { last = (record, decompress(Int(record))) }
                guard Int(range.upperBound) <= last.value.count else { return false }
                let part = Int(range.lowerBound)..<Int(range.upperBound)
                unsafe last.value.withUnsafeBytes {
                    unsafe body(number, UnsafeRawBufferPointer(rebasing: $0[part]), true)
                }
                unchecked += range.count
            case .encoded(let record):
                let (text, isComplete) = decode(Int(record))
                unsafe text.withUnsafeBytes { unsafe body(number, $0, isComplete) }
                unchecked += isComplete ? text.count : checkInterval
            }
            guard unchecked >= checkInterval else { continue }
            if shouldStop() { return false }
            unchecked = 0
        }
        return true
    }

    /// Decides how much of a block to index, and counts those trigrams.
    private mutating func count(_ text: UnsafeRawBufferPointer, in block: Int, isComplete: Bool) {
        unsafe buffers.collector.collect(text)
        let limit = max(Self.minTrigramLimit, text.count / 8 * 7)
        let distinct = buffers.collector.count
        if buffers.collector.isSaturated || buffers.collector.asciiCount > limit
            || writer.isFull
        {
            coverage.append(.none)
        } else {
            let isBinary =
                text.count < 2 * Self.minTrigramLimit
                && buffers.collector.invalidBytes * Self.bytesPerInvalidByte > text.count
            coverage.append(isBinary || distinct > limit ? .printable : .full)
        }
        let trigrams = unsafe trigrams(of: block, isComplete: isComplete)
        fingerprints.append(unsafe Self.fingerprint(of: trigrams))
        unsafe writer.count(trigrams, in: block)
    }

    private mutating func write(_ text: UnsafeRawBufferPointer, in block: Int, isComplete: Bool) {
        if coverage[block] != .none { unsafe buffers.collector.collect(text) }
        if coverage[block] != .none, buffers.collector.isSaturated { hasChanged = true }
        guard !hasChanged else { return }
        let trigrams = unsafe trigrams(of: block, isComplete: isComplete)
        hasChanged = unsafe Self.fingerprint(of: trigrams) != fingerprints[block]
        if !hasChanged { unsafe writer.write(trigrams, in: block) }
    }

    private static func fingerprint(of trigrams: UnsafeMutableBufferPointer<UInt32>) -> UInt32 {
        var sum: UInt32 = 0
        for index in 0..<trigrams.count {
            let hash = unsafe trigrams[index] &* 0x9e37_79b1
            sum &+= hash ^ hash >> 15
        }
        return sum
    }

    /// Returns the trigrams and markers to record for the block that was collected last.
    private func trigrams(of block: Int, isComplete: Bool) -> UnsafeMutableBufferPointer<UInt32> {
        let coverage = self.coverage[block]
        let list = unsafe buffers.trigrams
        var count = 0
        func append(_ marker: Trigram) {
            unsafe list[count] = marker.bits
            count += 1
        }
        if coverage == .none {
            append(.unindexedMarker)
        } else {
            count = unsafe buffers.collector.write(to: list, isPrintableOnly: coverage != .full)
            if coverage == .printable { append(.binaryMarker) }
        }
        if !isComplete { append(.unreadableMarker) }
        if partial.blocks.contains(block) { append(.partialMarker) }
        return unsafe UnsafeMutableBufferPointer(start: list, count: count)
    }
}

/// Scratch memory for building an index, about 3 MB, reused from one build to the next.
@safe package final class IndexBuildBuffers {
    fileprivate var collector = TrigramCollector()
    fileprivate let trigrams = UnsafeMutablePointer<UInt32>.allocate(
        capacity: TrigramCollector.maxTrigrams + Trigram.markerCount)

    package init() {}

    deinit { unsafe trigrams.deallocate() }
}
