/// Builds the trigram index of a segment (docs/design/grep.md).
///
/// The index maps trigrams to blocks. Each document is a block, numbered by its position in key
/// order. A large value is instead divided into slices of about `sliceSize` bytes, whose blocks
/// follow those of all documents. Lines are never split, so a matching line lies within one block.
/// An encoded string is always divided, and its own block holds the decoded text.
@safe package struct SegmentIndexBuilder: ~Copyable {
    /// The decoded text of a record, and whether that is all of it.
    package typealias Decoded = (text: [UInt8], isComplete: Bool)
    private typealias Block = BlockReader.Block

    /// About how many groups of blocks are read to estimate the counts of terms.
    private static let sampledGroups = 128
    /// Above this compression ratio, slices grow in size instead of number.
    private static let maxSlicedRatio = 8

    private let segment: UnsafeRawBufferPointer
    private var sliceSize: Int
    private var table: DocumentTableBuilder
    private var partialRecords: Set<Int> = []

    /// - Parameter segment: The used bytes of the segment. They must stay valid until `finish`.
    package init(_ segment: UnsafeRawBufferPointer, sliceSize: Int) {
        precondition(
            sliceSize >= 256 && segment.count < 1 << 31,
            "invalid slice size \(sliceSize), or the segment is too large")
        unsafe self.segment = segment
        self.sliceSize = sliceSize
        table = unsafe DocumentTableBuilder(segment)
    }

    package mutating func add(_ input: IndexInput, isPartial: Bool = false) {
        table.add(input)
        if isPartial { partialRecords.insert(input.record.lowerBound) }
    }

    /// Returns the index, or nil if `shouldStop` cancelled the build or a value is corrupt.
    ///
    /// - Parameters:
    ///   - maxBytes: Returns the size that the index should not exceed, given the estimated bytes
    ///     of all its text. The rows lose precision to fit, down to one bit per posting.
    ///   - originalBytes: The size of the segment without compression, if that differs.
    ///   - decode: Returns the text of the encoded value of the record at an offset.
    ///   - decompress: Returns the original value of the compressed record at an offset.
    ///   - isOpaque: Returns a record's bit of `SegmentIndexParts.opaque`, after all decoding.
    ///   - isUnrecognized: The same for `SegmentIndexParts.unrecognized`.
    package consuming func finish(
        maxBytes: (_ textBytes: Int) -> Int, originalBytes: Int? = nil, decode: (Int) -> Decoded,
        decompress: (Int) -> [UInt8] = { _ in [] }, shouldStop: () -> Bool = { false },
        isOpaque: (Int) -> Bool = { _ in false }, isUnrecognized: (Int) -> Bool = { _ in false }
    ) -> SegmentIndexParts? {
        var parts = SegmentIndexParts()
        let storedBytes = unsafe segment.count
        let textBytes = originalBytes ?? storedBytes
        sliceSize = max(
            sliceSize, textBytes / max(1, storedBytes) * sliceSize / Self.maxSlicedRatio)
        let entries = table.takeSorted()
        let records = entries.map(\.record)
        guard let blocks = makeBlocks(of: consume entries, &parts, decompress, shouldStop) else {
            return nil
        }
        let range = SignatureLayout.termBitRange
        let termBits = min(
            max(59 - textBytes.leadingZeroBitCount, range.lowerBound), range.upperBound)
        let layout = SignatureLayout(blockCount: blocks.count, termBits: termBits)
        var reader = unsafe BlockReader(segment, blocks)
        var collector = GramCollector(layout)
        var counts = TermCounts(layout)
        var estimatedBytes = 0
        for (group, weight) in reader.sample(groups: Self.sampledGroups) {
            let bytes = unsafe reader.read(group, decode, decompress, shouldStop) { block, text in
                unsafe collector.add(text, block: block) { counts.add(long: $0, weight: weight) }
            }
            guard let bytes else { return nil }
            estimatedBytes += weight * bytes
            collector.drain { counts.blocks[$0] += weight * $1.nonzeroBitCount }
        }
        let budget =
            maxBytes(estimatedBytes) - parts.all.reduce(records.count / 8) { $0 + $1.count }
        var writer = SignatureWriter(
            layout, counts, maxBytes: budget, maxSharedBytes: max(budget, storedBytes / 10))
        for group in 0..<layout.rowBytes {
            let bytes = unsafe reader.read(group, decode, decompress, shouldStop) { block, text in
                unsafe collector.add(text, block: block) { writer.add(long: $0) }
            }
            guard bytes != nil else { return nil }
            writer.write(group: group, from: &collector)
        }
        writer.finish(into: &parts)
        for block in reader.unreadable.sorted() {
            parts.unreadable.append(littleEndian: UInt32(block))
        }
        parts.opaque = Self.bits(of: records, where: isOpaque)
        parts.unrecognized = Self.bits(of: records, where: isUnrecognized)
        for field in [
            storedBytes, parts.documents.count / TrigramIndexView.documentBytes,
            parts.slices.count / TrigramIndexView.sliceBytes,
            textBytes / 8, termBits, writer.layout.hashCount, writer.layout.sharedBytes,
        ] { parts.header.append(littleEndian: UInt32(clamping: field)) }
        return parts
    }

    private static func bits(of records: [UInt32], where isSet: (Int) -> Bool) -> [UInt8] {
        var bits: [UInt8] = []
        for (number, record) in records.enumerated() where isSet(Int(record)) {
            while bits.count <= number / 8 { bits.append(0) }
            bits[number / 8] |= 1 << (number % 8)
        }
        return bits
    }

    /// Writes the tables of documents and slices, and returns all blocks in order; nil if stopped.
    private mutating func makeBlocks(
        of entries: [DocumentTableBuilder.Entry], _ parts: inout SegmentIndexParts,
        _ decompress: (Int) -> [UInt8], _ shouldStop: () -> Bool
    ) -> [Block]? {
        var documents: [Block] = []
        var slices: [Block] = []
        for (number, entry) in entries.enumerated() {
            if partialRecords.contains(Int(entry.record)) {
                parts.partial.append(littleEndian: UInt32(number))
            }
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
                    ranges = unsafe self.slices(of: segment.part(value))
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
}
