import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage

/// Iterates over the documents of several segments in key order. A search that may end early, or
/// that covers few keys, uses it to avoid reading the other documents.
struct KeyOrderWalk {
    /// An indexed segment and the current position in its sorted document table.
    private struct Source {
        let segment: SegmentSnapshot
        let index: SegmentIndex
        var next: Int
        let end: Int
        var head: RecordView?
    }

    private let task: SearchTask
    private let selector: DocumentSelector
    private var sources: [Source] = []
    /// Matching documents from the bytes that no index covers, in key order.
    private var others: ArraySlice<DocumentScan.Candidate> = []
    /// The total size in bytes of the records returned so far.
    private(set) var walkedBytes = 0
    private(set) var last: Key?
    /// The serial number of a segment that is corrupt on disk. When set, the iteration skips
    /// documents.
    private(set) var damaged: UInt64?
    /// The number of indexed documents in the requested key range, including dead ones.
    let documents: Int

    /// A document, and whether it is already known to match.
    struct Step {
        let record: RecordView
        let matches: Bool
    }

    init(_ task: SearchTask, _ selector: DocumentSelector) {
        self.task = task
        self.selector = selector
        let prefix = task.query.keyPrefix
        let bounds = [prefix, task.after?.bytes ?? [], task.position?.key.bytes ?? []]
        let first = bounds.max { $0.lexicographicallyPrecedes($1) } ?? []
        var documents = 0
        for segment in task.snapshot {
            guard let index = segment.index.flatMap(SegmentIndex.init) else { continue }
            let range = Self.range(in: segment, index, from: first, prefix)
            documents += range.count
            sources.append(
                Source(
                    segment: segment, index: index, next: range.lowerBound, end: range.upperBound))
        }
        self.documents = documents
    }

    /// Starts the iteration and merges in the matches from unindexed bytes. Call once, before
    /// `next`.
    mutating func start(with others: [DocumentScan.Candidate]) {
        self.others = others[...]
        for number in sources.indices { advance(number) }
    }

    mutating func next() -> Step? {
        var best: Int?
        for number in sources.indices {
            guard let head = sources[number].head else { continue }
            if let champion = best, let least = sources[champion].head, least.precedes(head) {
                continue
            }
            best = number
        }
        let step: Step
        if let other = others.first,
            best.flatMap({ sources[$0].head }).map(other.record.precedes) ?? true
        {
            others.removeFirst()
            step = Step(record: other.record, matches: true)
        } else {
            guard let best, let head = sources[best].head else { return nil }
            advance(best)
            step = Step(record: head, matches: false)
        }
        walkedBytes += step.record.size
        last = Key(Array(step.record.key))
        return step
    }

    /// Advances a cursor to its next live document that is in the search's scope.
    private mutating func advance(_ number: Int) {
        sources[number].head = nil
        let (segment, index) = (sources[number].segment, sources[number].index)
        while sources[number].next < sources[number].end {
            let offset = index.document(sources[number].next)
            sources[number].next += 1
            guard let offset, !segment.isDead(at: offset) else { continue }
            let record = segment.record(at: offset)
            guard record.isEndless || task.wants(record, selector) else { continue }
            guard segment.isTrusted(record) else {
                damaged = segment.serial
                return
            }
            sources[number].head = record
            return
        }
    }

    /// Returns the range of a segment's document table whose keys have `prefix` and are not below
    /// `first`.
    private static func range(
        in segment: SegmentSnapshot, _ index: SegmentIndex, from first: [UInt8], _ prefix: [UInt8]
    ) -> Range<Int> {
        func partition(_ isBefore: (UnsafeRawBufferPointer) -> Bool) -> Int {
            var (low, high) = (0, index.documents)
            while low < high {
                let middle = (low + high) / 2
                guard let offset = index.document(middle) else { return 0 }
                if isBefore(segment.record(at: offset).key) {
                    low = middle + 1
                } else {
                    high = middle
                }
            }
            return low
        }
        let start = partition { $0.lexicographicallyPrecedes(first) }
        let end =
            prefix.isEmpty
            ? index.documents
            : partition { $0.lexicographicallyPrecedes(prefix) || $0.starts(with: prefix) }
        return start..<max(start, end)
    }
}

extension GrepPosition {
    /// Returns whether the document with the given key may have hits that earlier pages did not
    /// return.
    fileprivate func leaves(_ other: UnsafeRawBufferPointer) -> Bool {
        key.bytes.withUnsafeBytes {
            line > 0 ? !other.lexicographicallyPrecedes($0) : $0.lexicographicallyPrecedes(other)
        }
    }
}

extension SearchTask {
    /// Returns whether the search covers this record: an unexpired value in a requested partition
    /// that passes the filters and follows the resume position.
    func wants(_ record: RecordView, _ selector: DocumentSelector) -> Bool {
        guard record.kind == .value, partitions.contains(record.partition) else { return false }
        if let expiry = record.expiry, expiry <= time { return false }
        guard
            selector.admits(
                key: record.key, contentType: record.contentType, written: record.clock.wall)
        else { return false }
        if let position, !position.leaves(record.key) { return false }
        guard let after else { return true }
        return after.bytes.withUnsafeBytes { $0.lexicographicallyPrecedes(record.key) }
    }
}
