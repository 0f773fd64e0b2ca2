import GrepvineDistCore
package import GrepvineSearch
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
        in buffers: IndexBuildBuffers = IndexBuildBuffers(), directory: String? = nil,
        shouldStop: () -> Bool = { false }
    ) -> IndexBuildResult {
        let segment = order.snapshot
        var builder = SegmentIndexBuilder(segment.bytes, sliceSize: blockSize, in: buffers)
        var offset = 0
        var nextCheck = Self.checkInterval
        while offset < segment.tail {
            if offset >= nextCheck {
                if shouldStop() { return failureReport }
                nextCheck = offset + Self.checkInterval
            }
            let record = segment.record(at: offset)
            guard segment.isIntact(record) else {
                return IndexBuildResult(order: order, index: nil, corruptSegment: segment.serial)
            }
            if !record.isTombstone, !segment.isDead(at: offset) {
                builder.add(Self.input(record, at: offset))
            }
            offset += record.size
        }
        var decodedBytes = 0
        let parts = builder.finish(
            maxBytes: maxIndexBytes(decodedBytes: decodedBytes),
            decode: { offset in
                let record = segment.record(at: offset)
                guard segment.isIntact(record) else { return ([], true) }
                let decoded = record.textToIndex()
                decodedBytes += max(
                    0, decoded.text.count - (record.holdsElements ? record.size : 0))
                return decoded
            }, shouldStop: shouldStop)
        // The file may have been damaged during the build.
        if segment.isCold, !Self.isIntact(segment) {
            return IndexBuildResult(order: order, index: nil, corruptSegment: segment.serial)
        }
        guard let parts else { return failureReport }
        return IndexBuildResult(
            order: order,
            index: SerializedSearchIndex(parts: parts.all, covered: segment.tail, in: directory))
    }

    /// Decoded text adds to the size that the index may have, but at most triples it.
    private func maxIndexBytes(decodedBytes: Int) -> Int {
        let text = order.snapshot.tail + min(decodedBytes, 2 * order.snapshot.tail)
        return max(text / Self.bytesPerIndexByte, Self.minBlocksOfIndex * blockSize)
    }

    private static func isIntact(_ segment: SegmentSnapshot) -> Bool {
        var isIntact = true
        segment.forEachRecord {
            isIntact = segment.isIntact($0)
            return isIntact
        }
        return isIntact
    }

    private static func input(_ record: RecordView, at offset: Int) -> IndexInput {
        let key = offset + RecordLayout.headerSize
        let value = offset + record.valueStart
        let length = record.contentType == .chunkByName ? 0 : record.valueLength
        return IndexInput(
            record: offset..<offset + record.size, key: key..<key + record.keyLength,
            value: record.holdsElements ? nil : value..<value + length, partition: record.partition,
            forms: record.valueForms)
    }

    /// An index may take one byte for this many bytes of the segment, or the size of a few blocks
    /// if that is more.
    private static let (bytesPerIndexByte, minBlocksOfIndex) = (6, 8)
    /// The number of bytes read between calls to `shouldStop`.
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
        guard index.partCount == SegmentIndexParts.count else { return nil }
        self.init(
            header: IndexSection(index.part(0)), documents: IndexSection(index.part(1)),
            slices: IndexSection(index.part(2)), dictionary: IndexSection(index.part(3)),
            postings: IndexSection(index.part(4)))
        guard segmentBytes == index.covered else { return nil }
    }
}
