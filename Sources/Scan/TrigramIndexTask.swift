import GrepvineDataTypes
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

    /// Builds the index by reading the entire segment, at about 150 MB/s, unless `shouldStop`
    /// cancels it. The index is stored in a file if `directory` is given.
    package func run(
        in buffers: IndexBuildBuffers = IndexBuildBuffers(), directory: String? = nil,
        shouldStop: () -> Bool = { false }
    ) -> IndexBuildResult {
        let segment = order.snapshot
        var builder = SegmentIndexBuilder(segment.bytes, blockSize: blockSize, in: buffers)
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
            let key = offset + RecordLayout.headerSize
            let value = offset + record.valueStart
            if record.isTombstone || segment.isDead(at: offset) {
                builder.skip(record: offset)
            } else if record.contentType == .chunkByName {
                builder.add(record: offset, key: key..<value, text: [])
            } else if record.holdsElements {
                let text = DecodedElements.textToIndex(of: Array(record.value), record.contentType)
                builder.add(record: offset, key: key..<value, text: text)
            } else {
                builder.add(
                    record: offset, key: key..<value, value: value..<value + record.valueLength)
            }
            offset += record.size
        }
        let parts = builder.finish()
        return IndexBuildResult(
            order: order,
            index: SerializedSearchIndex(parts: parts.all, covered: segment.tail, in: directory))
    }

    /// The number of bytes indexed between calls to `shouldStop`.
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
            header: IndexSection(index.part(0)), blockCount: IndexSection(index.part(1)),
            documentCount: IndexSection(index.part(2)), dictionary: IndexSection(index.part(3)),
            postings: IndexSection(index.part(4)))
        guard segmentBytes == index.covered else { return nil }
    }
}
