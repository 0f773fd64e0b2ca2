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
    let scope: SearchScope
    let order: MatchOrder
    var matcher: LineMatcher
    var counter: HitCounter
    /// The size of the counter's table at which the scan is interrupted.
    var maxTableBytes = Int.max
    /// Whether plain strings are counted as they are found, and yield no match.
    private let countsInPlace: Bool
    /// A fast scanner for bytes that every matching element contains, or nil if collections have to
    /// be decoded first.
    private var elementPrefilter: Prefilter?
    /// The matcher's prefilter, if the search is for values that it can rule out.
    private(set) var prefilter: Prefilter?
    private var collections = CollectionCandidates()
    private var locator: RecordLocator
    var work = SearchStats()
    /// The bytes that compression saves in the indexed records and in those visited without index.
    var savedBytes = 0
    /// The forms of the last value for which `inspect` had to probe.
    var probedForms: ValueForms?
    /// The serial number of a corrupt segment. When set, matches may be missing.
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
    /// Whether the results are the same for any value.
    private let ignoresValues: Bool
    private let ignoresEscapedQuotes: Bool
    private let target: GrepQuery.Target
    private let requiresMatchingLine: Bool
    private let hasFilter: Bool
    private let isUnfiltered: Bool
    private let maxBytes: UInt64
    private let maxLines: Int
    /// While most strings match, `rulesOut` would only search them a second time.
    private var consecutiveMatches = 0
    private var bytesUntilPoll = Self.pollInterval
    /// The bytes that an inspected record counts towards the next poll, in addition to its size.
    private let pathCost: Int
    /// The bytes to visit before the scan is interrupted once, to continue on several threads.
    var bytesUntilLong = Int.max
    /// The first values that were searched, until the matcher has adapted to them.
    private var sample = ByteSample()
    private(set) var isSampling: Bool

    /// The number of bytes visited between checks of the deadline.
    private static let pollInterval = 128 << 10
    /// The number of bytes after which a search is worth adapting to its data.
    private static let bytesBeforeAdapting: UInt64 = 512 << 10

    /// - Parameter isHelper: Whether the scanner runs beside that of the search, on another thread.
    init(_ task: SearchTask, isHelper: Bool = false) throws(PatternError) {
        self.task = task
        scope = SearchScope(task)
        isUnfiltered = scope.isUnfiltered
        let counter = try HitCounter(task.query, seed: task.hashSeed)
        (order, self.counter) = (MatchOrder(task.query), counter)
        matcher = try LineMatcher(task.query, maxHitBytes: HitList.maxHitBytes)
        requiresMatchingLine = task.query.requiresMatchingLine
        countsChunksWhenSearched =
            task.query.limit != nil || !requiresMatchingLine || !task.query.filter.patterns.isEmpty
        hasFilter = task.query.filter.examinesContent
        (decodesValues, target) = (task.query.decodesValues, task.query.target)
        ignoresValues =
            task.query.target == .keys
            || task.query.selectsEveryDocument && !task.query.decodesValues
                && task.query.binary == .text
        seeksChunks = requiresMatchingLine && task.hasCollections && target != .keys
        ignoresEscapedQuotes = matcher.ignoresEscapedQuotes
        let isCostly = [matcher.hasCostlyPath, counter.hasCostlyPath].contains(true)
        pathCost = isCostly ? Self.pollInterval / 16 : 0
        elementPrefilter = matcher.elementPrefilter
        prefilter = ignoresValues || target == .unreadableValues ? nil : matcher.prefilter
        isSampling = !task.query.selectsEveryDocument
        locator = RecordLocator(task.snapshot, copiesDictionaries: isHelper)
        maxBytes = task.maxBytes.map { UInt64(clamping: $0) } ?? .max
        let output = task.query.output
        countsInPlace =
            task.query.sumsAtOwners && task.query.binary == .text
            && [.lineCounts, .keys].contains(output)
        maxLines =
            output == .lineCounts && !counter.readsValues ? task.query.limitPerDocument ?? .max : 1
    }

    /// The state that a helper takes from the search's scanner.
    typealias Progress = (seeksChunks: Bool, maxTableBytes: Int)

    var progress: Progress {
        get { (seeksChunks, maxTableBytes) }
        set { (seeksChunks, maxTableBytes) = newValue }
    }

    /// Hands everything but the matches from a helper to the search's scanner.
    mutating func moveResults(to scanner: inout DocumentScanner) {
        scanner.work += exchange(&work, with: SearchStats())
        scanner.savedBytes += exchange(&savedBytes, with: 0)
        scanner.collections.formUnion(exchange(&collections, with: CollectionCandidates()))
        if let corruptSegment { scanner.corruptScannedSegment = corruptSegment }
        counter.table.forEachName(isSorted: false) { scanner.counter.table.add(name: $0, $1) }
        counter.table.removeAll()
    }

    var isLong: Bool { mutating get { bytesUntilLong <= 0 } }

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
        let wasShort = !isLong
        bytesUntilLong -= Self.pollInterval - bytesUntilPoll
        bytesUntilPoll = Self.pollInterval
        return poll() || isTableFull || wasShort && isLong
    }

    var isTableFull: Bool { mutating get { counter.table.memory > maxTableBytes } }

    /// Returns whether the search covers a live record of its partitions. The value is not read.
    @inline(__always)
    mutating func covers(_ record: RecordView, of segment: borrowing SegmentSnapshot) -> Bool {
        if isUnfiltered, record.isUncompressedString, !record.expires { return true }
        if segment.isCold, record.isCorruptSentinel { corruptScannedSegment = segment.serial }
        return seeksChunks && record.contentType == .chunk
            ? coversChunk(record) : scope.contains(record)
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

    /// The fast path of `inspect`, for a string in memory. Returns true, and counts the
    /// string as searched, if the prefilter finds nothing in it.
    @inline(__always)
    mutating func rulesOut(
        _ record: RecordView, of segment: borrowing SegmentSnapshot, forms: ValueForms
    ) -> Bool {
        guard consecutiveMatches < 2, !segment.isCold, record.isUncompressedString,
            work.scannedBytes < maxBytes
        else {
            return false
        }
        let value = UnsafeRawBufferPointer(
            start: record.start + record.valueStart, count: record.valueLength)
        guard prefilter?.rulesOut(value, forms: forms) == true else { return false }
        work.scannedBytes &+= UInt64(truncatingIfNeeded: record.originalSize)
        work.documents &+= 1
        consecutiveMatches = 0
        if isSampling { learn(from: value) }
        return true
    }

    /// Searches a record that the search covers. The result is meaningless if `hasEnded`.
    ///
    /// - Parameters:
    ///   - forms: The forms of the value, if they are known.
    ///   - slices: The only ranges of the value that may hold a matching line, or nil to search
    ///     the entire value.
    mutating func inspect(
        _ record: RecordView, of segment: borrowing SegmentSnapshot, forms: ValueForms? = nil,
        slices: [Range<Int>]? = nil
    ) -> MatchedDocument? {
        guard hasBudgetLeft(), verifyIntegrity(record, of: segment) else { return nil }
        bytesUntilPoll -= pathCost
        if target == .keys { return inspectKey(of: record) }
        if slices == nil { work.scannedBytes += UInt64(record.originalSize) }
        if ignoresValues {
            if !record.holdsElements { work.documents += 1 }
            return MatchedDocument(record: record, lineCount: 1)
        }
        if target == .unreadableValues, let forms, forms != .encoded { return nil }
        guard let original = locator.original(of: record) else { return nil }
        let forms = decodesValues ? forms ?? probe(original) : .plain
        let value = original.value
        if target == .unreadableValues, forms != .encoded { return nil }
        if record.holdsElements { return inspectElements(record, value, forms) }
        work.documents += 1
        if forms != .plain, forms != .quoted || !ignoresEscapedQuotes,
            needsDecoding(value, forms, slices)
        {
            return MatchedDocument(record: record, lineCount: 1, forms: forms)
        }
        if forms == .encoded { return nil }
        if isSampling { learn(from: value) }
        var untested: MatchedDocument {
            MatchedDocument(record: record, lineCount: 1, forms: .plain)
        }
        guard requiresMatchingLine else {
            guard let isHit = matcher.selects(value) else { return untested }
            return isHit ? MatchedDocument(record: record, lineCount: 1) : nil
        }
        let lineCount =
            if let slices { countLines(in: slices, of: value) } else {
                matcher.count(in: value, upTo: maxLines)
            }
        consecutiveMatches = lineCount > 0 ? consecutiveMatches + 1 : 0
        guard lineCount > 0 else { return nil }
        if hasFilter {
            guard let passes = matcher.passesFilter(value) else { return untested }
            guard passes else { return nil }
        }
        guard countsInPlace else { return MatchedDocument(record: record, lineCount: lineCount) }
        counter.add(record, value: value, count: lineCount)
        return nil
    }

    private mutating func probe(_ record: RecordView) -> ValueForms {
        let forms = record.valueForms
        probedForms = forms
        return forms
    }

    /// Returns the text from which a string's hit is built, or nil if it is corrupt. The text is
    /// valid until the next record is read.
    @inline(__always)
    mutating func text(of record: RecordView) -> UnsafeRawBufferPointer? {
        if ignoresValues { return UnsafeRawBufferPointer(start: record.start, count: 0) }
        return locator.original(of: record)?.value
    }

    mutating func trimBuffers() {
        matcher.trimBuffers()
        locator.decompressor.trim()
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
        _ value: UnsafeRawBufferPointer, _ forms: ValueForms, _ slices: [Range<Int>]?
    ) -> Bool {
        if let slices {
            if forms == .encoded, countLines(in: slices, of: value) > 0 { return true }
            return slices.contains {
                matcher.respell(.init(rebasing: value[$0]), isProbe: true) != nil
            }
        }
        guard forms == .encoded else {
            return prefilter?.rulesOut(value, forms: forms) != true
                && matcher.respell(value, isProbe: true) != nil
        }
        if matcher.rulesOut(serialized: value) { return false }
        let decoded = DecodedValue(value)
        work.scannedBytes += UInt64(decoded.size)
        bytesUntilPoll -= decoded.failures.isEmpty ? decoded.size : Self.pollInterval
        return !decoded.failures.isEmpty || matcher.textToSearch(in: decoded) != nil
    }

    private mutating func countLines(
        in slices: [Range<Int>], of value: UnsafeRawBufferPointer
    ) -> Int {
        var count = 0
        for slice in slices where count < maxLines && !matcher.isStopped {
            work.scannedBytes += UInt64(slice.count)
            let lines = UnsafeRawBufferPointer(rebasing: value[slice])
            count += matcher.count(in: lines, upTo: maxLines - count)
        }
        return count
    }

    /// Returns a small collection or a root that may match, and notes a chunk that may.
    private mutating func inspectElements(
        _ record: RecordView, _ value: UnsafeRawBufferPointer, _ forms: ValueForms
    ) -> MatchedDocument? {
        var offset = 0
        if forms == .plain, let elementPrefilter {
            guard let candidate = elementPrefilter.first(in: value, from: 0, to: value.count)
            else { return nil }
            offset = candidate
        }
        guard record.contentType == .chunk else {
            return MatchedDocument(record: record, lineCount: 1)
        }
        if countsChunksWhenSearched { work.scannedBytes -= UInt64(value.count - offset) }
        collections.add(chunk: record)
        return nil
    }

    /// Samples a value, and lets the matcher choose its literals once enough has been searched.
    @inline(never)
    private mutating func learn(from value: UnsafeRawBufferPointer) {
        sample.add(value)
        guard work.scannedBytes >= Self.bytesBeforeAdapting, sample.isFull else { return }
        matcher.adapt(to: sample)
        if prefilter != nil { prefilter = matcher.prefilter }
        (sample, isSampling) = (ByteSample(), false)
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
        return collections.takeRoots(in: scope, &locator).map {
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
        var search = CollectionSearch(
            reader, task.query, at: task.time, after: task.position(for: record))
        let isHit = search.run(
            &matcher, &locator, candidates: wasScanned ? collections.chunks : nil, into: &hits
        ) { counter.add(document: $0, isFields: reader.type == .hash || reader.type == .stream) }
        // Elements without a hit must not be sent with the next document.
        if !isHit, task.query.consistency == .quorum { counter.table.removeAll() }
        if !wasScanned || countsChunksWhenSearched {
            work.scannedBytes += UInt64(search.reader.chunkBytes)
        }
        return isHit
    }
}
