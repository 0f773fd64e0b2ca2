import GrepvineDistCore
package import GrepvineSearch
package import GrepvineStorage

/// A request to build the trigram index of one segment. The task is immutable, so any thread may
/// run it.
package struct IndexTask: Sendable {
    let order: IndexingOrder
    let unitSize: Int

    package init(order: IndexingOrder, unitSize: Int) {
        self.order = order
        self.unitSize = unitSize
    }

    /// Builds the index by reading the entire segment, at about 150 MB/s, unless `shouldStop`
    /// cancels it. The index is stored in a file if `directory` is given.
    package func run(
        in workspace: IndexWorkspace = IndexWorkspace(), directory: String? = nil,
        isOver: () -> Bool = { false }
    ) -> IndexReport {
        let segment = order.snapshot
        var builder = SegmentIndexBuilder(segment.bytes, unitSize: unitSize, in: workspace)
        var offset = 0
        var nextLook = Self.stride
        while offset < segment.tail {
            if offset >= nextLook {
                if isOver() { return refusal }
                nextLook = offset + Self.stride
            }
            let record = segment.record(at: offset)
            guard segment.isTrusted(record) else {
                return IndexReport(order: order, index: nil, damaged: segment.serial)
            }
            let key = offset + RecordLayout.header
            let value = offset + record.valueStart
            if record.isTombstone || segment.isDead(at: offset) {
                builder.pass(record: offset)
            } else {
                builder.add(
                    record: offset, key: key..<value, value: value..<value + record.valueLength)
            }
            offset += record.size
        }
        let parts = builder.finish()
        return IndexReport(
            order: order,
            index: SearchIndex(parts: parts.all, covered: segment.tail, in: directory))
    }

    /// The number of bytes indexed between calls to `shouldStop`.
    private static let stride = 256 << 10

    /// The report for a task that could not be started or did not finish.
    package var refusal: IndexReport { IndexReport(order: order, index: nil) }
}

/// The result of an `IndexTask`. `index` is nil if the task could not be run, was cancelled, ran
/// out of memory or found corruption.
package struct IndexReport: Sendable {
    package let order: IndexingOrder
    package let index: SearchIndex?
    /// The serial number of the segment, if it is corrupt on disk.
    package var damaged: UInt64?
}

extension SegmentIndex {
    /// Opens an index that `IndexTask` built. Returns nil if the index is malformed.
    init?(_ index: SearchIndex) {
        guard index.partCount == SegmentIndexParts.count else { return nil }
        self.init(
            facts: ByteSection(index.part(0)), units: ByteSection(index.part(1)),
            documents: ByteSection(index.part(2)), dictionary: ByteSection(index.part(3)),
            postings: ByteSection(index.part(4)))
        guard segmentBytes == index.covered else { return nil }
    }
}
