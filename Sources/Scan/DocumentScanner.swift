import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage

/// Scans segments for documents that match a query. Also counts their matching lines when the query
/// asks only for counts. Collections are not matched during the scan, which only rules them out.
struct DocumentScanner {
    /// A string that matches the query, or a collection that may.
    struct MatchedDocument {
        /// The document's record. It points into a segment of the search task's snapshot, which
        /// stays alive as long as the task.
        let record: RecordView
        /// The number of matching lines, or 1 when the query does not count lines.
        var lineCount: Int
    }

    private var task: SearchTask
    let selector: DocumentSelector
    let plan: TrigramPlan
    var matcher: LineMatcher
    /// A fast scanner for bytes that every match must contain, run over many records at once. Nil
    /// when each document must be searched separately.
    private let prefilter: RegionPrefilter?
    private(set) var found: [MatchedDocument] = []
    private var collections = CollectionCandidates()
    private var locator: RecordLocator
    private(set) var work = SearchStats()
    /// The serial number of a segment that is corrupt on disk. When set, `found` is incomplete.
    var corruptSegment: UInt64? { corruptScannedSegment ?? locator.corruptSegment }
    private var corruptScannedSegment: UInt64?
    /// Whether the scan used up its byte budget before it finished.
    private(set) var isBudgetExhausted = false
    private let maxBytes: UInt64
    private let maxLines: Int
    /// The number of bytes scanned between checks of the deadline and the byte budget.
    private static let checkInterval = 128 << 10

    init(_ task: SearchTask) throws(PatternError) {
        self.task = task
        selector = try DocumentSelector(task.query)
        matcher = try LineMatcher(task.query)
        plan = try TrigramPlan(task.query)
        prefilter = task.query.requiresMatchingLine ? matcher.regionPrefilter : nil
        locator = RecordLocator(task.snapshot)
        maxBytes = task.maxBytes.map { UInt64(clamping: $0) } ?? .max
        maxLines = task.query.output == .lineCounts ? task.query.limitPerDocument ?? .max : 1
    }

    /// Returns false once the search has scanned its maximum number of bytes (rule G3).
    mutating func hasBudgetLeft() -> Bool {
        if work.scannedBytes >= maxBytes { isBudgetExhausted = true }
        return !isBudgetExhausted
    }

    /// Scans regions of one segment. Returns false if `shouldStop` or the byte budget ended the
    /// scan early.
    mutating func scan(
        _ regions: [CandidateRegions.Region], of segment: SegmentSnapshot, shouldStop: () -> Bool
    ) -> Bool {
        for region in regions {
            let isComplete =
                if let scope = task.query.scope {
                    !shouldStop() && scan(region, of: segment, within: scope, shouldStop)
                } else {
                    !shouldStop() && hasBudgetLeft() && scan(region, of: segment, shouldStop)
                }
            guard isComplete else {
                // The last document's line count may be incomplete, so drop that document.
                if isBudgetExhausted, maxLines > 1, !found.isEmpty { found.removeLast() }
                collections.removeChunked()
                return false
            }
        }
        return true
    }

    private mutating func scan(
        _ region: CandidateRegions.Region, of segment: SegmentSnapshot, _ shouldStop: () -> Bool
    ) -> Bool {
        guard let prefilter else { return scanRecords(region, of: segment, shouldStop) }
        guard scanRegion(region, of: segment, prefilter, shouldStop) else { return false }
        if task.hasCollections, !prefilter.findsEscapedElements {
            addCollections(in: region, of: segment)
        }
        return true
    }

    /// Scans only those records of a region that belong to keys in `scope`. The values of other
    /// keys are not read, and do not count towards the byte budget.
    private mutating func scan(
        _ region: CandidateRegions.Region, of segment: SegmentSnapshot, within scope: KeyScope,
        _ shouldStop: () -> Bool
    ) -> Bool {
        var offset = region.record
        var nextCheck = offset + Self.checkInterval
        while offset < region.range.upperBound {
            let record = segment.record(at: offset)
            if record.isCorruptSentinel {
                corruptScannedSegment = segment.serial
            } else if !segment.isDead(at: offset), covers(record, within: scope) {
                let range = (offset..<offset + record.size).clamped(to: region.range)
                let part = CandidateRegions.Region(range: range, record: offset)
                guard hasBudgetLeft(), scan(part, of: segment, shouldStop) else { return false }
            }
            offset += record.size
            if offset >= nextCheck {
                if shouldStop() { return false }
                nextCheck = offset + Self.checkInterval
            }
        }
        return true
    }

    /// Returns whether the search covers a record. A chunk has the scope of its collection.
    private func covers(_ record: RecordView, within scope: KeyScope) -> Bool {
        guard record.contentType == .chunk else { return task.isInScope(record, selector) }
        guard task.partitions.contains(record.partition),
            let owner = InternalKey.parseChunk(Array(record.key))
        else { return false }
        return scope.contains(owner.collection.bytes)
    }

    /// Makes every collection and chunk in a region a candidate.
    private mutating func addCollections(
        in region: CandidateRegions.Region, of segment: SegmentSnapshot
    ) {
        var offset = region.record
        while offset < region.range.upperBound {
            let record = segment.record(at: offset)
            if record.isCorruptSentinel { corruptScannedSegment = segment.serial }
            if record.holdsElements { addCandidate(record, at: offset, of: segment) }
            offset += record.size
        }
    }

    /// Notes a small collection, a root or a chunk that may match.
    private mutating func addCandidate(
        _ record: RecordView, at offset: Int, of segment: SegmentSnapshot
    ) {
        guard !segment.isDead(at: offset), !record.isTombstone else { return }
        if record.contentType != .chunk {
            guard task.isInScope(record, selector), verifyIntegrity(record, of: segment)
            else { return }
            collections.add(collection: record)
        } else if task.query.requiresMatchingLine, task.partitions.contains(record.partition),
            verifyIntegrity(record, of: segment)
        {
            // Any other query scans every record, and so finds the root itself.
            collections.add(chunk: record)
        }
    }

    /// Runs the prefilter once over all bytes of a region, including record headers and keys.
    /// Candidates outside a value, or in a document that the query excludes, are ignored.
    private mutating func scanRegion(
        _ region: CandidateRegions.Region, of segment: SegmentSnapshot,
        _ prefilter: RegionPrefilter,
        _ shouldStop: () -> Bool
    ) -> Bool {
        let end = region.range.upperBound
        var position = region.range.lowerBound
        var offset = region.record
        var stop = position
        while position < end {
            if position >= stop {
                if stop > region.range.lowerBound, shouldStop() || !hasBudgetLeft() { return false }
                let reached = min(end, position + Self.checkInterval)
                work.scannedBytes += UInt64(reached - stop)
                stop = reached
            }
            // Read slightly past `stop`, the next deadline check, because a possible match may
            // start before it and end after it.
            let last = min(end, stop + prefilter.maxLength - 1)
            guard let candidate = prefilter.next(in: segment.bytes, from: position, to: last) else {
                position = stop
                continue
            }
            var record = segment.record(at: offset)
            while offset + record.size <= candidate {
                offset += record.size
                record = segment.record(at: offset)
            }
            position = inspect(at: record, offset, of: segment, candidate: candidate, before: end)
            if matcher.isStopped { return false }
        }
        work.scannedBytes += UInt64(end - stop)
        return true
    }

    /// Checks whether the possible match that the prefilter found in `record` is a real one.
    /// Returns the segment offset at which the scan resumes.
    private mutating func inspect(
        at record: RecordView, _ offset: Int, of segment: SegmentSnapshot, candidate: Int,
        before end: Int
    ) -> Int {
        let start = offset + record.valueStart
        if candidate < start { return start }
        let next = offset + record.size
        if candidate >= start + record.valueLength, !record.isCorruptSentinel { return next }
        if record.holdsElements {
            if prefilter?.findsEscapedElements == true {
                addCandidate(record, at: offset, of: segment)
            }
            return next
        }
        // A document that already matched has passed the filters and may have more matching lines.
        guard canCountMoreLines(record),
            isLastFound(record) || !segment.isDead(at: offset) && task.isInScope(record, selector)
        else {
            if record.isCorruptSentinel { corruptScannedSegment = segment.serial }
            return next
        }
        guard isLastFound(record) || verifyIntegrity(record, of: segment) else { return next }
        let lines = UnsafeRawBufferPointer(
            rebasing: segment.bytes[start..<min(start + record.valueLength, end)])
        let (isMatch, resumeOffset) = matcher.verify(around: candidate - start, in: lines)
        if isMatch { add(record, 1) }
        return canCountMoreLines(record) ? min(next, start + resumeOffset) : next
    }

    /// Searches the records of a region one at a time, without a prefilter.
    private mutating func scanRecords(
        _ region: CandidateRegions.Region, of segment: SegmentSnapshot, _ shouldStop: () -> Bool
    ) -> Bool {
        var offset = region.record
        let end = region.range.upperBound
        var counted = region.range.lowerBound
        while offset < end {
            let record = segment.record(at: offset)
            if record.isCorruptSentinel { corruptScannedSegment = segment.serial }
            if record.holdsElements {
                addCandidate(record, at: offset, of: segment)
            } else if canCountMoreLines(record), !segment.isDead(at: offset),
                task.isInScope(record, selector),
                verifyIntegrity(record, of: segment)
            {
                let start = offset + record.valueStart
                let lines = (start..<start + record.valueLength).clamped(to: region.range)
                inspect(into: record, UnsafeRawBufferPointer(rebasing: segment.bytes[lines]))
                if matcher.isStopped { return false }
            }
            offset += record.size
            if offset >= counted + Self.checkInterval || offset >= end {
                work.scannedBytes += UInt64(max(0, min(offset, end) - counted))
                counted = max(counted, min(offset, end))
                if offset < end, shouldStop() || !hasBudgetLeft() { return false }
            }
        }
        return true
    }

    private mutating func verifyIntegrity(_ record: RecordView, of segment: SegmentSnapshot) -> Bool
    {
        if segment.isIntact(record) { return true }
        corruptScannedSegment = segment.serial
        return false
    }

    /// Searches `lines`, which are complete lines covering all or part of a document.
    private mutating func inspect(into record: RecordView, _ lines: UnsafeRawBufferPointer) {
        work.documents += 1
        if !task.query.requiresMatchingLine {
            if matcher.hasMatch(in: record.value.bytes) { add(record, 1) }
        } else if maxLines == 1 {
            if matcher.hasMatchingLine(in: lines) { add(record, 1) }
        } else {
            add(record, matcher.count(in: lines, upTo: maxLines))
        }
    }

    /// Returns whether `record` is the last entry of `found`.
    private func isLastFound(_ record: RecordView) -> Bool {
        !found.isEmpty && found[found.count - 1].record.start == record.start
    }

    /// Returns whether the record's line count is still below `maxLines`.
    private func canCountMoreLines(_ record: RecordView) -> Bool {
        !isLastFound(record) || found[found.count - 1].lineCount < maxLines
    }

    private mutating func add(_ record: RecordView, _ lines: Int) {
        guard lines > 0, !matcher.isStopped else { return }
        if isLastFound(record) {
            let last = found.count - 1
            found[last].lineCount = min(maxLines, found[last].lineCount + lines)
        } else {
            // Count the document in the search statistics. Without a prefilter, `inspect(into:_:)`
            // has already done so.
            if prefilter != nil { work.documents += 1 }
            found.append(MatchedDocument(record: record, lineCount: lines))
        }
    }

    /// Adds the index lookup statistics of a segment to `work`.
    mutating func addWork(_ regions: CandidateRegions) { work += regions.work }

    /// Returns the record at a location, or nil if the snapshot has no intact one there.
    mutating func record(at location: RecordLocation) -> RecordView? {
        for segment in task.snapshot {
            guard let offset = location.offset(in: segment) else { continue }
            let record = segment.record(at: offset)
            return verifyIntegrity(record, of: segment) ? record : nil
        }
        return nil
    }

    /// Returns whether one document may match, without adding it to `found`.
    mutating func mayMatch(_ record: RecordView) -> Bool {
        work.scannedBytes += UInt64(record.size)
        if record.holdsElements { return true }
        work.documents += 1
        return matcher.hasMatch(in: record.value.bytes)
    }

    /// Searches a collection for `task`, which may be a later task that shares this scan.
    ///
    /// - Parameter wasScanned: Whether a scan has covered all chunks and ruled some of them out.
    mutating func searchCollection(
        _ record: RecordView, for task: SearchTask, wasScanned: Bool
    ) -> DocumentHit? {
        work.documents += 1
        if task.query.selectsEveryDocument {
            let key = Key(Array(record.key))
            return DocumentHit(key: key, version: record.version, matchingLines: 1)
        }
        guard let reader = CollectionReader(record, &locator) else { return nil }
        var search = CollectionSearch(reader, task)
        let candidates = wasScanned && task.query.requiresMatchingLine ? collections.chunks : nil
        let hit = search.run(&matcher, &locator, candidates: candidates)
        if !wasScanned { work.scannedBytes += UInt64(search.reader.chunkBytes) }
        return hit
    }

    /// Makes the chunked collections whose roots are in unindexed bytes the only chunked
    /// candidates. Key-order iteration visits all other roots, whichever segments hold the chunks.
    mutating func keepUnindexedRoots() {
        guard task.hasCollections, task.query.requiresMatchingLine else { return }
        collections.removeChunked()
        collections.add(roots: locator.unindexedRoots())
    }

    /// Clears `found` and restricts the rest of the scan to keys after `key`.
    mutating func restart(after key: Key?) {
        (found, collections) = ([], CollectionCandidates())
        if let key { task.after = key }
    }

    /// Adds the candidate collections to `found` and sorts it by key. Sorting can take long, so
    /// `pause` is called every 1,024 comparisons.
    mutating func finishScan(pause: () -> Void) {
        let candidates = collections.take(task, selector, &locator)
        found += candidates.map { MatchedDocument(record: $0, lineCount: 1) }
        var comparisons = 0
        found.sort {
            comparisons += 1
            if comparisons % 1024 == 0 { pause() }
            return $0.record.precedes($1.record)
        }
    }
}
