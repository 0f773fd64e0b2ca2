import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage

/// A document that matches the query, or may.
struct MatchedDocument {
    /// The document's record. It points into a segment of the search task's snapshot, which stays
    /// alive as long as the task.
    let record: RecordView
    /// The number of matching lines, or 1 when the query does not count lines. It is 0 for a string
    /// that the index knows to be unreadable and without a match.
    let lineCount: Int
    /// The forms of a string to search again for its hit; nil if the stored bytes suffice.
    var forms: ValueForms?
}

/// Decides which records match a query, and accounts for the work (rule G3). Collections are not
/// matched here: the scanner only rules them and their chunks out.
struct DocumentScanner {
    let task: SearchTask
    let selector: DocumentSelector
    var matcher: LineMatcher
    /// A fast scanner for bytes that every matching element contains, or nil if collections have to
    /// be decoded first.
    private var elementPrefilter: RegionPrefilter?
    private var collections = CollectionCandidates()
    private var locator: RecordLocator
    var work = SearchStats()
    /// The serial number of a segment that is corrupt on disk. When set, matches may be missing.
    var corruptSegment: UInt64? { corruptScannedSegment ?? locator.corruptSegment }
    private var corruptScannedSegment: UInt64?
    /// Whether the scan used up its byte budget before it finished.
    private(set) var isBudgetExhausted = false
    /// Whether chunks must be inspected, because they decide which collections are candidates.
    private(set) var seeksChunks: Bool
    /// Whether the scan counts only the bytes of a candidate chunk that it has read, and the chunk
    /// counts in full when its collection is searched. A search with a limit searches few of them.
    let countsChunksWhenSearched: Bool
    let decodesValues: Bool
    private let ignoresEscapedQuotes: Bool
    private let target: GrepQuery.Target
    private let requiresMatchingLine: Bool
    private let hasFilter: Bool
    private let maxBytes: UInt64
    private let maxLines: Int
    private var bytesUntilPoll = Self.pollInterval
    /// The first values that were searched. Nil once the matcher has adapted to them.
    private var sample: ByteSample? = ByteSample()

    /// The number of bytes visited between checks of the deadline.
    private static let pollInterval = 128 << 10
    /// The number of bytes after which a search is worth adapting to its data.
    private static let bytesBeforeAdapting: UInt64 = 64 << 10

    init(_ task: SearchTask) throws(PatternError) {
        self.task = task
        selector = DocumentSelector(task.query)
        matcher = try LineMatcher(task.query, maxHitBytes: HitList.maxHitBytes)
        requiresMatchingLine = task.query.requiresMatchingLine
        countsChunksWhenSearched = task.query.limit != nil || !requiresMatchingLine
        hasFilter = task.query.filter.jsonPath != nil
        (decodesValues, target) = (task.query.decodesValues, task.query.target)
        seeksChunks = requiresMatchingLine && task.hasCollections && target != .keys
        ignoresEscapedQuotes = matcher.ignoresEscapedQuotes
        elementPrefilter = matcher.elementPrefilter
        locator = RecordLocator(task.snapshot)
        maxBytes = task.maxBytes.map { UInt64(clamping: $0) } ?? .max
        maxLines = task.query.output == .lineCounts ? task.query.limitPerDocument ?? .max : 1
    }

    /// Returns false once the search has scanned its maximum number of bytes.
    mutating func hasBudgetLeft() -> Bool {
        if work.scannedBytes >= maxBytes { isBudgetExhausted = true }
        return !isBudgetExhausted
    }

    /// Whether the budget or the matcher has ended the scan.
    var hasEnded: Bool { mutating get { isBudgetExhausted || matcher.isStopped } }

    /// Counts bytes that were searched or passed over. Returns true if the scan must be
    /// interrupted, which `poll` decides at intervals.
    @inline(__always)
    mutating func isInterrupted(after bytes: Int, _ poll: () -> Bool) -> Bool {
        bytesUntilPoll -= bytes
        guard bytesUntilPoll <= 0 else { return false }
        bytesUntilPoll = Self.pollInterval
        return poll()
    }

    /// Returns whether the search covers a live record. The value is not read.
    @inline(__always)
    mutating func covers(_ record: RecordView, of segment: borrowing SegmentSnapshot) -> Bool {
        if segment.isCold, record.isCorruptSentinel { corruptScannedSegment = segment.serial }
        guard record.contentType == .chunk else { return task.isInScope(record, selector) }
        return seeksChunks && coversChunk(record)
    }

    /// Returns whether a chunk belongs to a collection in the search's partitions, prefix and
    /// scope.
    private func coversChunk(_ record: RecordView) -> Bool {
        guard !record.isTombstone, task.partitions.contains(record.partition) else { return false }
        if task.query.keyPrefix.isEmpty, task.query.scope == nil { return true }
        guard let key = InternalKey.parseChunk(Array(record.key))?.collection.bytes
        else { return false }
        return key.starts(with: task.query.keyPrefix) && task.query.scope?.contains(key) != false
    }

    /// Searches a record that the search covers. The result is meaningless if `hasEnded`.
    ///
    /// - Parameters:
    ///   - forms: The forms of the value, if they are known.
    ///   - slices: The only ranges of the segment that may hold a matching line, or nil to search
    ///     the entire value.
    mutating func inspect(
        _ record: RecordView, of segment: borrowing SegmentSnapshot, forms: ValueForms? = nil,
        slices: [Range<Int>]? = nil
    ) -> MatchedDocument? {
        guard hasBudgetLeft(), verifyIntegrity(record, of: segment) else { return nil }
        if target == .keys { return inspectKey(of: record) }
        if slices == nil { work.scannedBytes += UInt64(record.size) }
        let forms = decodesValues ? forms ?? record.valueForms : .plain
        if target == .unreadableValues, forms != .encoded { return nil }
        if record.holdsElements { return inspectElements(record, forms) }
        work.documents += 1
        if forms != .plain, forms != .quoted || !ignoresEscapedQuotes,
            needsDecoding(record, forms, slices, of: segment)
        {
            return MatchedDocument(record: record, lineCount: 1, forms: forms)
        }
        if forms == .encoded { return nil }
        if sample != nil { learn(from: record) }
        guard requiresMatchingLine else {
            return matcher.hasMatch(in: record.value.bytes)
                ? MatchedDocument(record: record, lineCount: 1) : nil
        }
        let lineCount =
            if let slices { countLines(in: slices, of: segment) } else {
                matcher.count(in: record.value, upTo: maxLines)
            }
        guard lineCount > 0, !hasFilter || matcher.passesFilter(record.value.bytes)
        else { return nil }
        return MatchedDocument(record: record, lineCount: lineCount)
    }

    private mutating func inspectKey(of record: RecordView) -> MatchedDocument? {
        work.scannedBytes += UInt64(record.keyLength)
        work.documents += 1
        let name = LineMatcher.name(of: record.key)
        return matcher.hasMatch(in: name.bytes)
            ? MatchedDocument(record: record, lineCount: 1, forms: .plain) : nil
    }

    /// Returns whether an encoded string may have a hit or is unreadable, or whether escapes hide a
    /// match in another string.
    @inline(never)
    private mutating func needsDecoding(
        _ record: RecordView, _ forms: ValueForms, _ slices: [Range<Int>]?,
        of segment: borrowing SegmentSnapshot
    ) -> Bool {
        if let slices {
            let bytes = segment.bytes
            if forms == .encoded, countLines(in: slices, of: segment) > 0 { return true }
            return slices.contains { matcher.respell(.init(rebasing: bytes[$0])) != nil }
        }
        guard forms == .encoded else { return matcher.respell(record.value) != nil }
        let decoded = DecodedValue(record.value)
        work.scannedBytes += UInt64(decoded.size)
        bytesUntilPoll -= decoded.failures.isEmpty ? decoded.size : Self.pollInterval
        return !decoded.failures.isEmpty || matcher.textToSearch(in: decoded) != nil
    }

    private mutating func countLines(
        in slices: [Range<Int>], of segment: borrowing SegmentSnapshot
    ) -> Int {
        var count = 0
        for slice in slices where count < maxLines && !matcher.isStopped {
            work.scannedBytes += UInt64(slice.count)
            let lines = UnsafeRawBufferPointer(rebasing: segment.bytes[slice])
            count += matcher.count(in: lines, upTo: maxLines - count)
        }
        return count
    }

    /// Returns a small collection or a root that may match, and notes a chunk that may.
    private mutating func inspectElements(_ record: RecordView, _ forms: ValueForms)
        -> MatchedDocument?
    {
        var offset = 0
        if forms == .plain, let elementPrefilter {
            guard
                let candidate = elementPrefilter.next(
                    in: record.value, from: 0, to: record.valueLength)
            else { return nil }
            offset = candidate
        }
        guard record.contentType == .chunk else {
            return MatchedDocument(record: record, lineCount: 1)
        }
        if countsChunksWhenSearched { work.scannedBytes -= UInt64(record.valueLength - offset) }
        collections.add(chunk: record)
        return nil
    }

    /// Samples a value, and lets the matcher choose its literals once enough has been searched.
    private mutating func learn(from record: RecordView) {
        guard !task.query.selectsEveryDocument else {
            sample = nil
            return
        }
        sample?.add(record.value)
        guard work.scannedBytes >= Self.bytesBeforeAdapting, sample?.isFull == true,
            let sample = sample.take()
        else { return }
        matcher.adapt(to: sample)
    }

    @inline(__always)
    private mutating func verifyIntegrity(
        _ record: RecordView, of segment: borrowing SegmentSnapshot
    ) -> Bool {
        if !segment.isCold || segment.isIntact(record) { return true }
        corruptScannedSegment = segment.serial
        return false
    }

    /// Returns the roots of the collections that have a candidate chunk, in key order. Call once,
    /// after every chunk has been inspected.
    mutating func takeRoots() -> [MatchedDocument] {
        seeksChunks = false
        return collections.takeRoots(task, selector, &locator).map {
            MatchedDocument(record: $0, lineCount: 1)
        }
    }

    /// Returns the record at a location, or nil if the snapshot has no intact one there.
    mutating func record(at location: RecordLocation) -> RecordView? {
        for segment in task.snapshot {
            guard let offset = location.offset(in: segment) else { continue }
            let record = segment.record(at: offset)
            return verifyIntegrity(record, of: segment) ? record : nil
        }
        return nil
    }

    /// Searches a collection for `task`, which may be a later task that shares this scan.
    ///
    /// - Parameter wasScanned: Whether a scan has inspected all chunks and ruled some of them out.
    /// - Returns: Whether a hit was appended.
    mutating func searchCollection(
        _ record: RecordView, for task: SearchTask, wasScanned: Bool, into hits: inout HitList
    ) -> Bool {
        work.documents += 1
        if task.query.selectsEveryDocument {
            hits.append(key: record.key, version: record.version, matchingLines: 1)
            return true
        }
        guard let reader = CollectionReader(record, &locator) else { return false }
        var search = CollectionSearch(reader, task.query, at: task.time, after: task.position)
        let isHit = search.run(
            &matcher, &locator, candidates: wasScanned ? collections.chunks : nil, into: &hits)
        if !wasScanned || countsChunksWhenSearched {
            work.scannedBytes += UInt64(search.reader.chunkBytes)
        }
        return isHit
    }
}
