import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage

/// Scans segments for documents that match a query. Also counts their matching lines when the query
/// asks only for counts.
struct DocumentScan {
    /// A document that matches the query.
    struct Candidate {
        /// Points into a segment of the task's snapshot, which stays alive as long as the task.
        let record: RecordView
        /// The number of matching lines, or 1 when the query does not count lines.
        var lines: Int
    }

    private var task: SearchTask
    let selector: DocumentSelector
    let plan: TrigramPlan
    var matcher: LineMatcher
    /// The prefilter that runs across record boundaries. Nil when each document must be searched
    /// separately.
    private let scanner: RegionScanner?
    private(set) var found: [Candidate] = []
    private(set) var work = SearchWork()
    /// The serial number of a segment that is corrupt on disk. When set, `found` is incomplete.
    private(set) var damaged: UInt64?
    /// Whether the scan used up its byte budget before it finished.
    private(set) var isSpent = false
    private let mostBytes: UInt64
    private let mostLines: Int
    /// The number of bytes scanned between checks of the deadline and the byte budget.
    private static let stride = 128 << 10

    init(_ task: SearchTask) throws(PatternError) {
        self.task = task
        selector = try DocumentSelector(task.query)
        matcher = try LineMatcher(task.query)
        plan = try TrigramPlan(task.query)
        scanner = task.query.isDecidedByLines ? matcher.regionScanner : nil
        mostBytes = task.mostBytes.map { UInt64(clamping: $0) } ?? .max
        mostLines = task.query.output == .counts ? task.query.limitPerDocument ?? .max : 1
    }

    /// Returns false once the search has scanned its maximum number of bytes (G3).
    mutating func mayGoOn() -> Bool {
        if work.scannedBytes >= mostBytes { isSpent = true }
        return !isSpent
    }

    /// Scans regions of one segment. Returns false if `shouldStop` or the byte budget ended the
    /// scan early.
    mutating func scan(
        _ pieces: [SegmentPieces.Piece], of segment: SegmentSnapshot, isOver: () -> Bool
    ) -> Bool {
        for piece in pieces {
            guard !isOver(), mayGoOn(), scan(piece, of: segment, isOver) else {
                // The last document's line count may be incomplete, so drop that document.
                if isSpent, mostLines > 1, !found.isEmpty { found.removeLast() }
                return false
            }
        }
        return true
    }

    private mutating func scan(
        _ piece: SegmentPieces.Piece, of segment: SegmentSnapshot, _ isOver: () -> Bool
    ) -> Bool {
        if let scanner { return scanRegion(piece, of: segment, scanner, isOver) }
        return scanRecords(piece, of: segment, isOver)
    }

    /// Runs the prefilter once over all bytes of a region, including record headers and keys.
    /// Candidates outside a value, or in a document that the query excludes, are ignored.
    private mutating func scanRegion(
        _ piece: SegmentPieces.Piece, of segment: SegmentSnapshot, _ scanner: RegionScanner,
        _ isOver: () -> Bool
    ) -> Bool {
        let end = piece.range.upperBound
        var position = piece.range.lowerBound
        var offset = piece.record
        var stop = position
        while position < end {
            if position >= stop {
                if stop > piece.range.lowerBound, isOver() || !mayGoOn() { return false }
                let reached = min(end, position + Self.stride)
                work.scannedBytes += UInt64(reached - stop)
                stop = reached
            }
            // A candidate may start before `stop` and end after it.
            let last = min(end, stop + scanner.reach - 1)
            guard let place = scanner.next(in: segment.bytes, from: position, to: last) else {
                position = stop
                continue
            }
            var record = segment.record(at: offset)
            while offset + record.size <= place {
                offset += record.size
                record = segment.record(at: offset)
            }
            position = look(at: record, offset, of: segment, place: place, before: end)
            if matcher.isStopped { return false }
        }
        work.scannedBytes += UInt64(end - stop)
        return true
    }

    /// Verifies a prefilter candidate that lies in `record`. Returns the segment offset at which
    /// the scan resumes.
    private mutating func look(
        at record: RecordView, _ offset: Int, of segment: SegmentSnapshot, place: Int,
        before end: Int
    ) -> Int {
        let start = offset + record.valueStart
        if place < start { return start }
        let next = offset + record.size
        // A document that already matched has passed the filters and may have more matching lines.
        guard isOpen(record),
            isLatest(record) || !segment.isDead(at: offset) && task.wants(record, selector)
        else {
            if record.isEndless { damaged = segment.serial }
            return next
        }
        guard isLatest(record) || trusts(record, of: segment) else { return next }
        let lines = UnsafeRawBufferPointer(
            rebasing: segment.bytes[start..<min(start + record.valueLength, end)])
        let (isMatch, onwards) = matcher.look(around: place - start, in: lines)
        if isMatch { add(record, 1) }
        return isOpen(record) ? min(next, start + onwards) : next
    }

    /// Searches the records of a region one at a time, without a prefilter.
    private mutating func scanRecords(
        _ piece: SegmentPieces.Piece, of segment: SegmentSnapshot, _ isOver: () -> Bool
    ) -> Bool {
        var offset = piece.record
        let end = piece.range.upperBound
        var counted = piece.range.lowerBound
        while offset < end {
            let record = segment.record(at: offset)
            if record.isEndless { damaged = segment.serial }
            if isOpen(record), !segment.isDead(at: offset), task.wants(record, selector),
                trusts(record, of: segment)
            {
                let start = offset + record.valueStart
                let lines = (start..<start + record.valueLength).clamped(to: piece.range)
                look(into: record, UnsafeRawBufferPointer(rebasing: segment.bytes[lines]))
                if matcher.isStopped { return false }
            }
            offset += record.size
            if offset >= counted + Self.stride || offset >= end {
                work.scannedBytes += UInt64(max(0, min(offset, end) - counted))
                counted = max(counted, min(offset, end))
                if offset < end, isOver() || !mayGoOn() { return false }
            }
        }
        return true
    }

    private mutating func trusts(_ record: RecordView, of segment: SegmentSnapshot) -> Bool {
        if segment.isTrusted(record) { return true }
        damaged = segment.serial
        return false
    }

    /// Searches `lines`, which are complete lines covering all or part of a document.
    private mutating func look(into record: RecordView, _ lines: UnsafeRawBufferPointer) {
        work.documents += 1
        if !task.query.isDecidedByLines {
            if matcher.hasMatch(in: record.value.bytes) { add(record, 1) }
        } else if mostLines == 1 {
            if matcher.hasMatchingLine(in: lines) { add(record, 1) }
        } else {
            add(record, matcher.count(in: lines, upTo: mostLines))
        }
    }

    /// Returns whether `record` is the last entry of `found`.
    private func isLatest(_ record: RecordView) -> Bool {
        !found.isEmpty && found[found.count - 1].record.start == record.start
    }

    /// Returns whether the record's line count is still below `maxLines`.
    private func isOpen(_ record: RecordView) -> Bool {
        !isLatest(record) || found[found.count - 1].lines < mostLines
    }

    private mutating func add(_ record: RecordView, _ lines: Int) {
        guard lines > 0, !matcher.isStopped else { return }
        if isLatest(record) {
            let last = found.count - 1
            found[last].lines = min(mostLines, found[last].lines + lines)
        } else {
            // Without a prefilter, `inspect(into:_:)` has already counted the document.
            if scanner != nil { work.documents += 1 }
            found.append(Candidate(record: record, lines: lines))
        }
    }

    /// Adds the index lookup statistics of a segment to `work`.
    mutating func count(_ pieces: SegmentPieces) { work += pieces.work }

    /// Returns whether one document matches, without adding it to `found`.
    mutating func matches(_ record: RecordView) -> Bool {
        work.documents += 1
        work.scannedBytes += UInt64(record.size)
        return matcher.hasMatch(in: record.value.bytes)
    }

    /// Clears `found` and restricts the rest of the scan to keys after `key`.
    mutating func restart(after key: Key?) {
        found = []
        if let key { task.after = key }
    }

    /// Sorts `found` by key. Sorting can take long, so `pause` is called every 1,024 comparisons.
    mutating func sort(pause: () -> Void) {
        var comparisons = 0
        found.sort {
            comparisons += 1
            if comparisons % 1024 == 0 { pause() }
            return $0.record.precedes($1.record)
        }
    }
}
