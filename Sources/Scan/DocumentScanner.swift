import GrepvineDataTypes
import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage

/// A document that matches the query, or may.
struct MatchedDocument {
    /// The document's record. It points into a segment of the search task's snapshot, which stays
    /// alive as long as the task.
    let record: RecordView
    /// The number of matching lines, or 1 when the query does not count lines. It is 0 for a string
    /// without a match that the summary counts.
    let lineCount: Int
    /// The forms of a string to search again for its hit; nil if the stored bytes suffice.
    var forms: ValueForms?
    /// Whether the value is a single line, which the query selects as it is stored.
    var isOneLine = false
    /// The encodings of a serialized value that was read in place, or the reason for which the
    /// summary counts a value; otherwise empty.
    var encodings: GrepEncodings = []
    /// See `GrepQuery.Order.rank`. `DocumentScanner.place` sets it.
    var rank: UInt64 = 0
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
    private let countsMatchesInPlace: Bool
    /// A fast scanner for bytes that every matching element contains, or nil if collections have to
    /// be decoded first.
    private var elementPrefilter: Prefilter?
    private var screen: ValueScreen
    /// Whether the pattern is matched against the stored values.
    private let usesScreen: Bool
    /// The kinds of records that are not searched as they are stored.
    let replaced: TaggedRecords
    private var times: RecordTimeReader?
    /// The keys of the chunks that may match, including chunks that no root names. They are not
    /// decoded here; each collection is searched when its hit is built.
    private var candidateChunks: Set<GrepvineKey> = []
    private var locator: RecordLocator
    /// Shared by the copies of a forked search, which take turns on one thread.
    private var serialized = SerializedValue()
    /// Whether the index knows that the values which are being inspected are all readable.
    var areReadable = false
    private let reportsUnrecognized: Bool
    private let sparesUnread: Bool
    /// Whether a hit has only a key and a number of lines.
    private let omitsLines: Bool
    var work = SearchStats()
    /// The bytes that compression saves in the indexed records and in those visited without index.
    var savedBytes = 0
    /// The forms of the last text for which `inspect` had to probe.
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
    /// Whether a match has the exact number of selected lines, up to `maxLines`.
    let countsLines: Bool
    /// The share of the stored partitions that the search covers.
    let ownedShare: Double
    /// Whether a NUL byte is an ordinary one.
    private let isText: Bool
    private let needsMatches: Bool
    private let target: GrepQuery.Target
    let requiresMatchingLine: Bool
    private let hasFilter: Bool
    private let hasFields: Bool
    private let hasTimeField: Bool
    private let maxBytes: UInt64
    private let maxLines: Int
    private var bytesUntilPoll = Self.pollInterval
    /// The bytes that an inspected record counts towards the next poll, in addition to its size.
    private let pathCost: Int
    /// The bytes to visit before the scan is interrupted once, to continue on several threads.
    var bytesUntilLong = Int.max
    /// The first values that were searched, until the matcher has adapted to them.
    private var sample = ByteSample()
    private var isSampling: Bool

    /// The number of bytes visited between checks of the deadline.
    private static let pollInterval = 32 << 10
    /// The number of bytes after which a search is worth adapting to its data.
    private static let bytesBeforeAdapting: UInt64 = 512 << 10

    /// - Parameter isHelper: Whether the scanner runs beside that of the search, on another thread.
    init(_ task: SearchTask, isHelper: Bool = false) throws(PatternError) {
        self.task = task
        scope = SearchScope(task)
        ownedShare = Double(task.partitions.count) / Double(max(1, task.storedPartitions))
        let counter = try HitCounter(task.query, seed: task.hashSeed)
        order = MatchOrder(task.query)
        self.counter = counter
        matcher =
            if let compiled = task.compiled { compiled.matcher } else {
                try CompiledQuery(task.query).matcher
            }
        requiresMatchingLine = task.query.requiresMatchingLine
        countsChunksWhenSearched =
            task.query.limit != nil || !requiresMatchingLine || !task.query.filter.patterns.isEmpty
        hasFilter = task.query.filter.examinesContent
        hasFields = !task.query.fields.isEmpty
        hasTimeField = task.query.timeField != nil
        decodesValues = task.query.decodesValues
        target = task.query.target
        ignoresValues =
            task.query.target == .keys
            || task.query.selectsEveryDocument && !task.query.decodesValues
                && task.query.binary == .text
        seeksChunks = requiresMatchingLine && task.hasCollections && target != .keys
        screen = matcher.screen
        needsMatches = matcher.needsMatches
        times = try RecordTimeReader(task)
        isText = task.query.binary == .text
        let isCostly = [matcher.hasCostlyPath, counter.hasCostlyPath].contains(true)
        pathCost = isCostly ? Self.pollInterval / 4 : 0
        elementPrefilter = matcher.elementPrefilter
        usesScreen = !ignoresValues && !target.isListing
        reportsUnrecognized = matcher.reported.contains(.unrecognized)
        sparesUnread = task.query.sparesUnread
        isSampling = !task.query.selectsEveryDocument
        locator = RecordLocator(task.snapshot, copiesDictionaries: isHelper)
        locator.tagReader = TagViewReader(task.query)
        replaced = locator.tagReader?.replaced ?? []
        maxBytes = task.maxBytes.map { UInt64(clamping: $0) } ?? .max
        let output = task.query.output
        countsLines = requiresMatchingLine || isText && output != .keysWithoutMatch
        countsInPlace =
            task.query.grouping != nil && isText
            && (counter.readsLines || output == .lineCounts || output == .keys)
        omitsLines = output == .lineCounts || output == .keys
        countsMatchesInPlace = countsInPlace && counter.readsLines
        maxLines = min(
            output == .lineCounts && !counter.readsValues ? .max : 1,
            task.query.limitPerDocument ?? .max)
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
        scanner.candidateChunks.formUnion(exchange(&candidateChunks, with: []))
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

    /// Counts the bytes that a sweep has ruled out. They may belong to any user.
    mutating func count(swept bytes: Int) {
        if task.query.scope == nil { work.scannedBytes += UInt64(bytes) }
    }

    /// Returns whether the search covers a live record of its partitions. The value is not read.
    @inline(never)
    mutating func covers(_ record: RecordView, of segment: borrowing SegmentSnapshot) -> Bool {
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

    /// Returns the screen for the next records; nil if every record must be inspected.
    ///
    /// The matcher chooses its prefilter here, once enough has been searched.
    mutating func nextScreen() -> ValueScreen? {
        if isSampling, work.scannedBytes >= Self.bytesBeforeAdapting, sample.isFull {
            matcher.adapt(to: sample)
            screen = matcher.screen
            sample = ByteSample()
            isSampling = false
        }
        return usesScreen && work.scannedBytes < maxBytes ? screen : nil
    }

    /// Whether values in which the pattern has no match are of interest.
    var inspectsMisses: Bool { mutating get { !requiresMatchingLine || isSampling } }

    /// Searches a candidate. The result is meaningless if `hasEnded`.
    @inline(__always)
    mutating func inspect(_ candidate: Candidate, of segment: borrowing SegmentSnapshot)
        -> MatchedDocument?
    {
        // A screened record is a string in memory that is not encoded, and within the budget.
        guard candidate.screen == screen.identity, !isSampling, let forms = candidate.forms else {
            return inspect(candidate, of: segment, slices: nil)
        }
        let record = candidate.record
        bytesUntilPoll &-= pathCost
        work.scannedBytes &+= UInt64(truncatingIfNeeded: record.size)
        work.documents &+= 1
        return inspectString(record, record.inlineValue, forms, candidate.first, nil)
    }

    /// - Parameter slices: The only ranges of the value that may hold a matching line, or nil to
    ///   search the entire value.
    @inline(never)
    mutating func inspect(
        _ candidate: Candidate, of segment: borrowing SegmentSnapshot, slices: [Range<Int>]?
    ) -> MatchedDocument? {
        let record = candidate.record
        // The slices, and the forms in the index and the memo, are those of the stored bytes.
        let isView = locator.tagReader != nil
        let slices = isView ? nil : slices
        guard hasBudgetLeft(), verifyIntegrity(record, of: segment) else { return nil }
        bytesUntilPoll -= pathCost
        if target == .keys { return inspectKey(of: record) }
        if slices == nil { work.scannedBytes += UInt64(record.originalSize) }
        if ignoresValues {
            if !record.holdsElements { work.documents += 1 }
            return MatchedDocument(record: record, lineCount: 1)
        }
        if target == .unreadableValues, let forms = candidate.forms, forms != .encoded {
            return nil
        }
        guard let original = locator.original(of: record) else { return nil }
        let forms: ValueForms =
            !decodesValues
            ? .plain : isView ? original.valueForms : candidate.forms ?? probe(original)
        let value = original.value
        if target.isListing, forms != .encoded {
            return record.holdsElements ? nil : unrecognized(record, value)
        }
        if record.holdsElements { return inspectElements(record, value, forms) }
        work.documents += 1
        if forms == .encoded { return inspectEncoded(record, value, slices) }
        if isSampling { sample.add(value) }
        // The offset of another prefilter's candidate says nothing about those of this one.
        var first = candidate.first
        if case .possible? = first, candidate.screen != screen.identity {
            first = slices == nil ? screen.firstMatch(in: value, forms) : .possible(0)
        }
        return inspectString(record, value, forms, first, slices) ?? unrecognized(record, value)
    }

    /// Returns a string without encodings if the search reports it for its unknown format.
    private func unrecognized(_ record: RecordView, _ value: UnsafeRawBufferPointer)
        -> MatchedDocument?
    {
        guard reportsUnrecognized, value.isBinary else { return nil }
        return MatchedDocument(
            record: record, lineCount: target.isListing ? 1 : 0, encodings: .unrecognized)
    }

    /// - Parameter first: The result of the screen.
    @inline(__always)
    private mutating func inspectString(
        _ record: RecordView, _ value: UnsafeRawBufferPointer, _ forms: ValueForms,
        _ first: FirstMatch?, _ slices: [Range<Int>]?
    ) -> MatchedDocument? {
        if first == nil, requiresMatchingLine { return nil }
        if sparesUnread, value.hasBinaryData {
            return MatchedDocument(record: record, lineCount: 1, forms: forms)
        }
        let isOneLine = isText && slices == nil && LineMatcher.isOneLine(value)
        let isMatch: Bool? =
            switch first {
            case _ where !isOneLine: nil
            case nil, .absent?: false
            case _ where countsMatchesInPlace: matcher.findMatches(inLine: value)
            case .at?: true
            case let first?: matcher.count(in: value, upTo: 1, first: first) > 0
            }
        if forms != .plain, first != nil,
            isMatch == false ? screen.mayHideMatches(forms) : mayChangeMatches(forms, isMatch),
            hasOtherSpelling(value, slices, isMatch: isMatch)
        {
            return MatchedDocument(record: record, lineCount: 1, forms: forms)
        }
        var untested: MatchedDocument {
            MatchedDocument(record: record, lineCount: 1, forms: .plain)
        }
        guard countsLines else {
            guard let isHit = matcher.selects(value) else { return untested }
            return isHit ? MatchedDocument(record: record, lineCount: 1) : nil
        }
        let lineCount =
            if let isMatch {
                isMatch == requiresMatchingLine ? min(1, maxLines) : 0
            } else if !requiresMatchingLine {
                matcher.countOthers(in: value, upTo: maxLines)
            } else if let slices { countLines(in: slices, of: value) } else {
                matcher.count(in: value, upTo: maxLines, first: first ?? .absent)
            }
        guard lineCount > 0 else { return nil }
        if hasFilter {
            guard let passes = matcher.passesFilter(value) else { return untested }
            guard passes else { return nil }
        }
        guard countsInPlace, isOneLine || !counter.readsLines else {
            return MatchedDocument(record: record, lineCount: lineCount, isOneLine: isOneLine)
        }
        count(record, value, lines: lineCount)
        return nil
    }

    @inline(__always)
    private mutating func count(_ record: RecordView, _ value: UnsafeRawBufferPointer, lines: Int) {
        var time: RecordTime?
        if hasTimeField {
            time = times?.time(ofString: value)
            if times?.isDoubtful == true { counter.table[.doubtfulTime] += 1 }
            guard let time else {
                if times?.isDoubtful != true { counter.table[.untimed] += 1 }
                return
            }
            guard times?.admits(time) == true else { return }
        }
        guard counter.readsLines else {
            return counter.add(record, value: value, isPlain: true, at: time, count: lines)
        }
        counter.addMatches(inLine: value, &matcher)
    }

    /// Gives a match its rank. Returns nil if its time field puts it outside the search.
    @inline(__always)
    mutating func place(_ match: MatchedDocument) -> MatchedDocument? {
        var match = match
        guard hasTimeField else {
            match.rank = order.rank(of: match.record)
            return match
        }
        let time = times?.time(of: match.record, &locator)
        match.rank = order.rank(of: match.record, at: time ?? task.query.order.firstTime)
        let isInBounds = time.map { times?.admits($0) == true } ?? true
        return isInBounds && scope.isAfterPositions(match.record, rank: match.rank) ? match : nil
    }

    /// Applies the query's fields and time field to the last of `hits`, which is that of `record`.
    /// Returns false, and removes the hit, if it is not wanted.
    mutating func finishHit(of record: RecordView, in hits: inout HitList) -> Bool {
        guard hasTimeField || hasFields else { return true }
        let isOneRecord = !record.holdsElements || record.contentType.unchunked == .hash
        let time = times?.time(of: record, &locator)
        // A record's fields are one line, which the page that ended in the record has returned.
        let wasReturned =
            hasFields && isOneRecord && task.position?.key.bytes.elementsEqual(record.key) == true
        guard !wasReturned, time.map({ times?.admits($0) == true }) != false else {
            hits.removeLast()
            return false
        }
        if hasFields, !record.holdsElements, let value = text(of: record) {
            matcher.projection?.apply(toLastOf: &hits, value)
        }
        guard hasTimeField else { return true }
        let totals = hits.entries[hits.count - 1].totals
        let isDoubtful = times?.isDoubtful == true && totals.matchingLines > 0
        if time == nil, totals.matchingLines > 0 {
            let encodings = totals.encodings.intersection(.unreadable).union(
                isDoubtful ? [] : .untimed)
            hits.replaceLast(.init(matchingLines: 0, encodings: encodings), lines: [])
        }
        hits.setTimeOfLastIsDoubtful(isDoubtful)
        hits.setTimeOfLast(time ?? task.query.order.firstTime)
        return true
    }

    private mutating func probe(_ record: RecordView) -> ValueForms {
        let forms = record.valueForms
        // The screen passes over a value whose forms are known, and would hide a binary one.
        probedForms = forms == .encoded || record.value.isBinary ? nil : forms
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
        serialized = SerializedValue()
    }

    private mutating func inspectKey(of record: RecordView) -> MatchedDocument? {
        work.scannedBytes += UInt64(record.keyLength)
        work.documents += 1
        let candidate = MatchedDocument(record: record, lineCount: 1, forms: .plain)
        // The name of a lease is matched when its hit is built.
        if record.contentType == .system { return candidate }
        let id = matcher.id(of: record.key)
        return matcher.hasMatch(in: id.bytes) ? candidate : nil
    }

    /// Returns the key for the hit of a lock's record; nil unless the search covers its lease.
    mutating func hitKey(ofLock record: RecordView) -> [UInt8]? {
        guard let value = locator.original(of: record)?.value,
            let name = LockRecord(Array(value))?.lease?.name,
            name.withUnsafeBytes({ scope.selector.admits(name: $0) })
        else { return nil }
        return HiddenName.hitKey(ofLease: name, record: Array(record.key))
    }

    /// Returns whether the escapes of a string may matter, if it matches or has several lines.
    private mutating func mayChangeMatches(_ forms: ValueForms, _ isMatch: Bool?) -> Bool {
        needsMatches ? screen.mayMoveMatches(forms) : isMatch == nil && screen.mayHideMatches(forms)
    }

    /// Returns whether escapes hide a match in a string, or move one.
    @inline(never)
    private mutating func hasOtherSpelling(
        _ value: UnsafeRawBufferPointer, _ slices: [Range<Int>]?, isMatch: Bool?
    ) -> Bool {
        guard let slices else {
            return matcher.respell(value, isProbe: true, isKnownMatch: isMatch) != nil
        }
        return slices.contains { matcher.respell(.init(rebasing: value[$0]), isProbe: true) != nil }
    }

    /// Returns an encoded string if it may have a hit, or if the summary counts it.
    @inline(never)
    private mutating func inspectEncoded(
        _ record: RecordView, _ value: UnsafeRawBufferPointer, _ slices: [Range<Int>]?
    ) -> MatchedDocument? {
        let candidate = MatchedDocument(record: record, lineCount: 1, forms: .encoded)
        if let slices {
            let mayMatch =
                countLines(in: slices, of: value) > 0
                || hasOtherSpelling(value, slices, isMatch: nil)
            return mayMatch ? candidate : nil
        }
        let serialized = serialized
        guard serialized.read(value),
            let isHit = matcher.selects(serialized, isReadable: areReadable)
        else {
            let decoded = serialized.decoded()
            count(decoded: decoded.size)
            if !decoded.failures.isEmpty { bytesUntilPoll -= Self.pollInterval }
            let isReported = !decoded.problems.isDisjoint(with: matcher.reported)
            return isReported || matcher.textToSearch(in: decoded) != nil ? candidate : nil
        }
        count(decoded: serialized.decodedBytes)
        guard isHit, maxLines > 0 else { return nil }
        // The matches of a pattern in a line may need its other spellings.
        guard omitsLines || task.query.pattern.isEmpty else { return candidate }
        guard countsInPlace, !hasTimeField else {
            return MatchedDocument(record: record, lineCount: 1, encodings: serialized.encodings)
        }
        counter.add(record, serialized)
        return nil
    }

    /// Appends the hit of a match that has `encodings`. Returns false if it has none.
    mutating func appendHit(
        of match: MatchedDocument, after position: GrepPosition?, to hits: inout HitList
    ) -> Bool {
        let record = match.record
        guard match.lineCount > 0, !omitsLines else {
            hits.append(
                key: record.key, version: record.version, matchingLines: match.lineCount,
                encodings: match.encodings)
            return true
        }
        guard let value = text(of: record) else { return false }
        // Keys within keys can expand a small value beyond the limit. It is then reported.
        guard serialized.read(value), let json = serialized.wholeJSON() else {
            return matcher.search(
                value: value, key: record.key, version: record.version, after: position, into: &hits
            )
        }
        return matcher.search(
            json.bytes, key: record.key, version: record.version, after: position,
            hasPassedFilter: true, encodings: match.encodings, into: &hits)
    }

    private mutating func count(decoded bytes: Int) {
        work.scannedBytes += UInt64(bytes)
        bytesUntilPoll -= bytes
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
        candidateChunks.insert(GrepvineKey(Array(record.key)))
        return nil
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
        let keys = Set(
            candidateChunks.lazy.compactMap { InternalKey.parseChunk($0.bytes)?.collection })
        let roots = keys.sorted().compactMap { locator.find($0) }.filter(scope.contains)
        return roots.compactMap { place(MatchedDocument(record: $0, lineCount: 1)) }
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
            &matcher, &locator, candidates: wasScanned ? candidateChunks : nil, into: &hits
        ) { counter.add(document: $0) }
        if !wasScanned || countsChunksWhenSearched {
            work.scannedBytes += UInt64(search.reader.chunkBytes)
        }
        return isHit
    }
}
