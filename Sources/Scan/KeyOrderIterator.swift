import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage

/// Iterates over the documents of several segments in key order. A search that may end early, or
/// that covers few keys, uses it to avoid reading the other documents.
struct KeyOrderIterator {
    /// An indexed segment and the current position in its sorted document table.
    private struct SegmentCursor {
        let segment: SegmentSnapshot
        let index: TrigramIndexView
        var next: Int
        let end: Int
        var head: RecordView?
    }

    private let task: SearchTask
    private let selector: DocumentSelector
    private var cursors: [SegmentCursor] = []
    /// Matching documents from the bytes that no index covers, in key order.
    private var unindexedMatches: ArraySlice<DocumentScanner.MatchedDocument> = []
    /// The total size in bytes of the records returned so far.
    private(set) var visitedBytes = 0
    private(set) var lastKey: Key?
    /// The serial number of a segment that is corrupt on disk. When set, the iteration may have
    /// missed documents.
    private(set) var corruptSegment: UInt64?
    /// The number of indexed documents in the requested key range, including those since
    /// overwritten or deleted.
    let documentCount: Int

    /// A document, and whether the scan of the unindexed bytes found it.
    struct Item {
        let record: RecordView
        let isKnownMatch: Bool
    }

    init(_ task: SearchTask, _ selector: DocumentSelector) {
        self.task = task
        self.selector = selector
        let prefix = task.query.keyPrefix
        let bounds = [prefix, task.after?.bytes ?? [], task.position?.key.bytes ?? []]
        let first = bounds.max { $0.lexicographicallyPrecedes($1) } ?? []
        var documentCount = 0
        for segment in task.snapshot {
            guard let index = segment.index.flatMap(TrigramIndexView.init) else { continue }
            let range = Self.range(in: segment, index, from: first, prefix)
            documentCount += range.count
            cursors.append(
                SegmentCursor(
                    segment: segment, index: index, next: range.lowerBound, end: range.upperBound))
        }
        self.documentCount = documentCount
    }

    /// Starts the iteration and merges in the matches from unindexed bytes. Call once, before
    /// `next`.
    mutating func start(with unindexedMatches: [DocumentScanner.MatchedDocument]) {
        self.unindexedMatches = unindexedMatches[...]
        for number in cursors.indices { advance(number) }
    }

    mutating func next() -> Item? {
        var best: Int?
        for number in cursors.indices {
            guard let head = cursors[number].head else { continue }
            if let bestIndex = best, let lowest = cursors[bestIndex].head, lowest.precedes(head) {
                continue
            }
            best = number
        }
        let item: Item
        if let otherItem = unindexedMatches.first,
            best.flatMap({ cursors[$0].head }).map(otherItem.record.precedes) ?? true
        {
            unindexedMatches.removeFirst()
            item = Item(record: otherItem.record, isKnownMatch: true)
        } else {
            guard let best, let head = cursors[best].head else { return nil }
            advance(best)
            item = Item(record: head, isKnownMatch: false)
        }
        visitedBytes += item.record.size
        lastKey = Key(Array(item.record.key))
        return item
    }

    /// Advances a cursor to its next live document that is in the search's scope.
    private mutating func advance(_ number: Int) {
        cursors[number].head = nil
        let (segment, index) = (cursors[number].segment, cursors[number].index)
        while cursors[number].next < cursors[number].end {
            let offset = index.document(cursors[number].next)
            cursors[number].next += 1
            guard let offset, !segment.isDead(at: offset) else { continue }
            let record = segment.record(at: offset)
            guard record.isCorruptSentinel || task.isInScope(record, selector) else { continue }
            guard segment.isIntact(record) else {
                corruptSegment = segment.serial
                return
            }
            cursors[number].head = record
            return
        }
    }

    /// Returns the range of a segment's document table whose keys have `prefix` and are not below
    /// `first`.
    private static func range(
        in segment: SegmentSnapshot, _ index: TrigramIndexView, from first: [UInt8],
        _ prefix: [UInt8]
    ) -> Range<Int> {
        let start = index.partitionPoint(in: segment) { $0.lexicographicallyPrecedes(first) }
        guard !prefix.isEmpty else { return start..<index.documentCount }
        let end = index.partitionPoint(in: segment) {
            $0.lexicographicallyPrecedes(prefix) || $0.starts(with: prefix)
        }
        return start..<max(start, end)
    }
}

extension GrepPosition {
    /// Returns whether the document with the given key may have hits that earlier pages did not
    /// return.
    fileprivate func mayHaveUnreturnedHits(_ candidateKey: UnsafeRawBufferPointer) -> Bool {
        key.bytes.withUnsafeBytes {
            line > 0
                ? !candidateKey.lexicographicallyPrecedes($0)
                : $0.lexicographicallyPrecedes(candidateKey)
        }
    }
}

extension SearchTask {
    /// Returns whether the search covers this record: an unexpired value in a requested partition
    /// that passes the filters and follows the resume position.
    func isInScope(_ record: RecordView, _ selector: DocumentSelector) -> Bool {
        guard record.kind == .value, partitions.contains(record.partition) else { return false }
        if let expiry = record.expiry, expiry <= time { return false }
        guard
            selector.admits(
                key: record.key, contentType: record.contentType, written: record.clock.wall)
        else { return false }
        if let position, !position.mayHaveUnreturnedHits(record.key) { return false }
        guard let after else { return true }
        return after.bytes.withUnsafeBytes { $0.lexicographicallyPrecedes(record.key) }
    }
}
