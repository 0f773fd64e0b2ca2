import GrepvineDistCore
import GrepvineSearch
package import GrepvineStorage

/// A request to build the trigram index of one segment. The task is immutable, so any thread may
/// run it.
package struct TrigramIndexTask: Sendable {
    let order: SegmentIndexingJob
    let blockSize: Int

    package init(order: SegmentIndexingJob, blockSize: Int) {
        self.order = order
        self.blockSize = blockSize
    }

    /// Builds the index by reading the entire segment, unless `shouldStop`
    /// cancels it. The index is stored in a file if `directory` is given.
    package func run(
        directory: String? = nil, shouldStop: () -> Bool = { false }
    ) -> IndexBuildResult {
        let segment = order.snapshot
        var builder = SegmentIndexBuilder(segment.bytes, sliceSize: blockSize)
        let decompressor = RecordDecompressor()
        defer { withExtendedLifetime(decompressor) {} }
        let corruption = IndexBuildResult(order: order, index: nil, corruptSegment: segment.serial)
        var offset = 0
        var originalBytes = 0
        var plainBytes = 0
        let unit = TrigramIndexView.minRecordBytes
        // The records whose document is part of their indexed text.
        var documents = BlockSet(blockCount: segment.tail / unit + 1)
        var unrecognized = documents
        var tagged: TaggedRecords = []
        var nextCheck = Self.checkInterval
        while offset < segment.tail {
            if originalBytes >= nextCheck {
                if shouldStop() { return failureReport }
                nextCheck = originalBytes + Self.checkInterval
            }
            let record = segment.record(at: offset)
            guard segment.isIntact(record) else { return corruption }
            if !record.isTombstone, !segment.isDead(at: offset) {
                guard let original = decompressor.original(of: record, segment.dictionaries)
                else { return corruption }
                tagged.formUnion(TaggedRecords(of: original))
                let forms = original.valueForms
                if !record.holdsElements, forms != .encoded {
                    if JSONFilter.resemblesJSON(original.value) { documents.insert(offset / unit) }
                    if original.value.isBinary { unrecognized.insert(offset / unit) }
                }
                builder.add(
                    Self.input(record, at: offset, forms: forms),
                    isPartial: record.contentType == .chunk || record.contentType.isChunked)
            }
            offset += record.size
            originalBytes += record.originalSize
            if !record.isCompressed { plainBytes += record.size }
        }
        var isCorrupt = false
        func read(at offset: Int) -> RecordView? {
            let record = segment.record(at: offset)
            let original =
                segment.isIntact(record)
                ? decompressor.original(of: record, segment.dictionaries) : nil
            if original == nil { isCorrupt = true }
            return original
        }
        let parts = builder.finish(
            maxBytes: {
                maxIndexBytes(
                    plain: plainBytes, compressed: originalBytes - plainBytes,
                    decoded: max(0, $0 - originalBytes))
            }, originalBytes: originalBytes,
            decode: { offset in
                guard let decoded = read(at: offset)?.textToIndex() else { return ([], true) }
                if decoded.hasDocument { documents.insert(offset / unit) }
                if decoded.isUnrecognized { unrecognized.insert(offset / unit) }
                return (decoded.text, decoded.isComplete)
            },
            decompress: { offset in read(at: offset).map { Array($0.value) } ?? [] },
            shouldStop: shouldStop, isOpaque: { !documents.contains($0 / unit) },
            isUnrecognized: { unrecognized.contains($0 / unit) })
        // The file may have been damaged during the build.
        if isCorrupt || segment.isCold && !Self.isIntact(segment) { return corruption }
        guard let parts else { return failureReport }
        return IndexBuildResult(
            order: order,
            index: SerializedSearchIndex(
                parts: parts.all + tagged.indexParts, covered: segment.tail, in: directory))
    }

    /// Returns the size that the index may have, given the original sizes of the records. Decoded
    /// text counts up to twice the segment's size.
    private func maxIndexBytes(plain: Int, compressed: Int, decoded: Int) -> Int {
        let stored = order.snapshot.tail
        let text = plain + min(decoded, 2 * stored)
        let share = text / Self.bytesPerIndexByte + compressed / Self.compressedBytesPerIndexByte
        let wanted = max(min(share, stored), Self.minBlocksOfIndex * blockSize)
        return min(wanted, order.maxBytes ?? .max)
    }

    private static func isIntact(_ segment: SegmentSnapshot) -> Bool {
        var isIntact = true
        segment.forEachRecord {
            isIntact = segment.isIntact($0)
            return isIntact
        }
        return isIntact
    }

    private static func input(_ record: RecordView, at offset: Int, forms: ValueForms) -> IndexInput
    {
        let key = offset + RecordLayout.headerSize
        let length = record.contentType == .chunkByName ? 0 : record.valueLength
        let value = record.isCompressed && length > 0 ? 0 : offset + record.valueStart
        return IndexInput(
            record: offset..<offset + record.size, key: key..<key + record.keyLength,
            value: record.holdsElements ? nil : value..<value + length, partition: record.partition,
            forms: forms)
    }

    /// An index may take one byte for this many bytes of the segment, or the size of a few blocks
    /// if that is more.
    private static let bytesPerIndexByte = 6
    private static let minBlocksOfIndex = 8
    private static let compressedBytesPerIndexByte = 8
    /// The number of original bytes read between calls to `shouldStop`.
    private static let checkInterval = 256 << 10

    /// The report for a task that could not be started or did not finish.
    package var failureReport: IndexBuildResult { IndexBuildResult(order: order, index: nil) }
}

/// The result of an `TrigramIndexTask`. `index` is nil if the task could not be run, was cancelled,
/// ran out of memory or found corruption.
package struct IndexBuildResult: Sendable {
    package let order: SegmentIndexingJob
    package let index: SerializedSearchIndex?
    /// The serial number of the segment, if it is corrupt on disk.
    package var corruptSegment: UInt64?
}

extension TrigramIndexView {
    /// Opens an index that `TrigramIndexTask` built. Returns nil if the index is malformed.
    init?(_ index: SerializedSearchIndex) {
        guard index.partCount >= SegmentIndexParts.count else { return nil }
        self.init(sections: { IndexSection(index.part($0)) })
        guard segmentBytes == index.covered else { return nil }
    }
}
