package import GrepvineDistCore

/// Runs one query over a sequence of documents. A matcher owns its lazy DFA cache, so each thread
/// needs its own.
///
/// Lines follow ripgrep's rules: a line feed ends a line, a carriage return is part of the line
/// unless the query enables CRLF, a last line without a line feed counts, and no empty line follows
/// a final line feed. Documents are bytes: invalid UTF-8 matches no character class and does not
/// hide other matches. Patterns are Unicode-aware, as in ripgrep. They differ from ripgrep's only
/// in the rejected syntax (`(?-u)`, repetition counts above 1,000), in the Unicode version, and in
/// `$^`, which matches an empty line as it does in grep.
package struct LineMatcher: Sendable {
    let query: GrepQuery
    private var jsonFilter = JSONFilter()
    /// The matchers of `GrepFilter.patterns`.
    private var conditions: [LineMatcher]
    let hasFilter: Bool
    /// See `GrepQuery.reportedEncodings`.
    package let reported: GrepEncodings
    private let sparesUnread: Bool
    var finder: LineFinder
    private let speller: LineSpeller
    /// The builder of the query's fields, which the caller applies to each hit; nil if it has none.
    package let projection: JSONProjection?
    /// The pagination position, if earlier pages returned part of the current document.
    private var position: GrepPosition?
    /// The lines found in the current document, as a block of `HitLineCodec`.
    private var block: [UInt8] = []
    /// The lines to restore in the hit of the current document.
    private var originals: [OriginalLine]?
    /// The search of a document ends once its encoded lines exceed this size. The caller must
    /// truncate or discard such a hit.
    private let maxHitBytes: Int

    package init(_ query: GrepQuery, maxHitBytes: Int = .max) throws(PatternError) {
        self.query = query
        self.maxHitBytes = maxHitBytes
        if let path = query.filter.jsonPath {
            jsonFilter = try JSONFilter(path, isRaw: query.target == .rawValues)
        }
        finder = try LineFinder(query)
        speller = LineSpeller(query)
        projection = try JSONProjection(query)
        conditions = try Self.compileConditions(of: query)
        hasFilter = query.filter.examinesContent
        reported = query.reportedEncodings
        sparesUnread = query.sparesUnread
    }

    /// A callback that is polled periodically, also within a document, and returns true to stop the
    /// search. The caller must reset it to nil before its own call returns.
    package var shouldStop: (() -> Bool)? {
        get { finder.poller.shouldStop }
        set { finder.poller.shouldStop = newValue }
    }

    /// Whether `shouldStop` returned true. The results for the last document are then incomplete
    /// and must be discarded. The getter is mutating to avoid a copy of the matcher.
    package var isStopped: Bool { mutating get { finder.isStopped } }

    /// Chooses the bytes to scan for by how rare they are in `sample`. Only the speed changes.
    package mutating func adapt(to sample: ByteSample) {
        finder.adapt(to: sample)
        jsonFilter.adapt(to: sample)
        for index in conditions.indices { conditions[index].adapt(to: sample) }
    }

    /// The approximate memory of the DFA caches in bytes.
    package var cacheBytes: Int {
        mutating get { conditions.reduce(finder.cacheBytes) { $0 + $1.finder.cacheBytes } }
    }

    /// The approximate memory of the query and its compiled form in bytes, without the caches.
    package var compiledBytes: Int {
        let texts = [query.pattern, query.filter.jsonPath ?? ""] + query.filter.globs
        // Several components keep a copy of the query, or a parsed form of its texts.
        let own = finder.compiledBytes + 4 * texts.reduce(0) { $0 + $1.utf8.count }
        return conditions.reduce(own + jsonFilter.regexBytes) {
            $0 + $1.finder.compiledBytes + 4 * $1.query.pattern.utf8.count
        }
    }

    /// Frees the buffers that a large hit has left, so that an idle matcher is small.
    package mutating func trimBuffers() {
        if block.capacity > 32 << 10 { block = [] }
        if finder.spans.bytes.capacity > 32 << 10 { finder.spans = PackedMatches() }
        if finder.spareOffsets.capacity > 4 << 10 { finder.spareOffsets = [] }
    }

    /// Returns whether `search` would return a hit.
    package mutating func hasMatch(in document: RawSpan) -> Bool {
        unsafe document.withUnsafeBytes { bytes in unsafe selects(bytes) == true }
    }

    /// Like `hasMatch`, but returns nil if that depends on a JSON path that cannot test the text.
    package mutating func selects(_ text: UnsafeRawBufferPointer) -> Bool? {
        hasFilter ? unsafe hasFilteredMatch(text) : unsafe hasMatch(text)
    }

    /// Parsing costs more than any scan, so it comes last.
    @inline(never)
    private mutating func hasFilteredMatch(_ bytes: UnsafeRawBufferPointer) -> Bool? {
        unsafe !pathRulesOut(bytes) && hasMatch(bytes) && meetsConditions(bytes)
            ? evaluatePath(bytes) : false
    }

    /// Returns whether a text passes the query's further patterns and JSON path, or nil if the path
    /// cannot test it.
    package mutating func passesFilter(_ text: UnsafeRawBufferPointer) -> Bool? {
        unsafe meetsConditions(text) && !pathRulesOut(text) ? evaluatePath(text) : false
    }

    /// Returns whether the JSON path, if any, holds for a document; nil if it cannot be tested.
    package mutating func testPath(on document: DocumentText?) -> Bool? {
        if jsonFilter.isEmpty { return true }
        guard let document else { return nil }
        return unsafe document.json.withUnsafeBytes { json in
            guard unsafe jsonFilter.applies(to: json, document.kind) else { return nil }
            return unsafe jsonFilter.test(json, document.kind)
                ?? jsonFilter.verdict(onUntested: json, document.kind)
        }
    }

    @inline(__always)
    private mutating func pathRulesOut(_ text: UnsafeRawBufferPointer) -> Bool {
        unsafe !jsonFilter.mayMatch(text, mayBeEncoded: false) && JSONFilter.resemblesJSON(text)
    }

    @inline(__always)
    private mutating func evaluatePath(_ text: UnsafeRawBufferPointer) -> Bool? {
        guard unsafe jsonFilter.applies(to: text, .plain) else { return nil }
        return unsafe jsonFilter.evaluate(text, .plain)
            ?? jsonFilter.verdict(onUntested: text, .plain)
    }

    /// Appends the hit of one document in the query's output mode to `hits`, without allocating.
    /// Returns false, and appends nothing, if there is none after `position` or the search was
    /// stopped.
    ///
    /// - Parameter hasPassedFilter: Whether `hasMatch` or `passesFilter` has accepted the document,
    ///   which then is not parsed again.
    package mutating func search(
        _ document: RawSpan, key: UnsafeRawBufferPointer, version: GrepvineVersion,
        after position: GrepPosition?, hasPassedFilter: Bool = false, encodings: GrepEncodings = [],
        into hits: inout HitList
    ) -> Bool {
        // The filter runs before any line is collected, and parses the document at most once.
        guard hasPassedFilter || !hasFilter || hasMatch(in: document) else { return false }
        if let position, unsafe key.elementsEqual(position.key.bytes) { self.position = position }
        defer { self.position = nil }
        let totals = unsafe document.withUnsafeBytes { bytes in unsafe search(bytes) }
        guard var totals, !isStopped else { return false }
        totals.encodings = encodings
        if originals?.isEmpty == false { originals?.restore(in: &block) }
        if query.target == .keys, query.idOffset > 0 { unsafe restoreKeyspacePrefix(of: key) }
        let isValid = unsafe block.withUnsafeBytes {
            unsafe hits.append(key: key, version: version, totals, lines: $0)
        }
        precondition(isValid, "the collected lines are malformed")
        return true
    }

    /// Returns the hit of one document, or nil if there is none after `position`.
    package mutating func search(
        _ document: RawSpan, key: GrepvineKey, version: GrepvineVersion,
        after position: GrepPosition? = nil
    ) -> GrepHit? {
        var hits = HitList()
        _ = unsafe key.bytes.withUnsafeBytes {
            unsafe search(document, key: $0, version: version, after: position, into: &hits)
        }
        return hits.first
    }

    /// Polls `shouldStop` now, for a caller that does much work between searches of short texts.
    package mutating func pollStop() -> Bool { finder.pollStop() }

    private var maxHits: Int { maxHits(after: position) }

    /// Returns the maximum number of hit lines to find in one document, of which earlier pages
    /// returned the lines up to `position`.
    package func maxHits(after position: GrepPosition?) -> Int {
        switch query.output {
        case .keys, .keysWithoutMatch: min(1, query.limitPerDocument ?? 1)
        case .lineCounts, .matchCounts: query.limitPerDocument ?? .max
        case .lines:
            // Find one hit more than the page limit, because the reply says whether more hits
            // exist.
            min(
                max(0, (query.limitPerDocument ?? .max) - (position?.matchingLines ?? 0)),
                query.limit.map { $0 == .max ? $0 : $0 + 1 } ?? .max)
        }
    }

    mutating func hasMatch(_ bytes: UnsafeRawBufferPointer) -> Bool {
        let isHit = unsafe hasHit(bytes) != (query.output == .keysWithoutMatch)
        if query.binary == .text || (query.binary == .skip && !isHit) { return isHit }
        guard unsafe bytes.firstNUL != nil else { return isHit }
        return unsafe search(bytes) != nil
    }

    private mutating func hasHit(_ bytes: UnsafeRawBufferPointer) -> Bool {
        // An inverted pattern that matches every line has no hits. Key listings use this to avoid
        // reading values.
        if case .everyLine = finder.strategy {
            return unsafe !query.options.inverted && !bytes.isEmpty
        }
        var lines = HitLineIterator(isInverted: query.options.inverted)
        return unsafe lines.count(in: bytes, upTo: 1, &finder) > 0
    }

    /// Searches a document and leaves its lines in `block`. Returns nil if it is not a hit.
    private mutating func search(_ bytes: UnsafeRawBufferPointer) -> HitList.Totals? {
        var hit = HitList.Totals(matchingLines: 0)
        if !block.isEmpty { block.removeAll(keepingCapacity: true) }
        // Most documents do not match, so check that before scanning for a NUL byte.
        if query.binary == .skip, query.output != .keysWithoutMatch, unsafe !hasHit(bytes) {
            return nil
        }
        switch unsafe query.binary == .text ? nil : bytes.firstNUL {
        case nil: _ = unsafe find(in: bytes, &hit)
        case let offset? where query.binary == .skip:
            unsafe findUpToNUL(at: offset, in: bytes, &hit)
        case let offset?: unsafe findAroundNUL(at: offset, in: bytes, &hit)
        }
        if position != nil, query.output == .lines, block.isEmpty { return nil }
        return hit.matchingLines > 0 ? hit : nil
    }

    /// Finds the hits in `bytes`. Returns true if it read to the end, and false if it stopped at
    /// the maximum number of hits for one document.
    private mutating func find(
        in bytes: UnsafeRawBufferPointer, _ hit: inout HitList.Totals
    ) -> Bool {
        switch query.output {
        case .lines:
            var collector = LineCollector(
                query, afterLine: position?.line ?? 0, maxBytes: maxHitBytes)
            swap(&collector.block, &block)
            unsafe collector.collect(bytes, upTo: maxHits, &finder)
            swap(&collector.block, &block)
            hit.matchingLines = collector.hits
            hit.matches = collector.matches
            return collector.hits < maxHits || collector.pendingContext > 0
        case .matchCounts: unsafe countMatches(in: bytes, &hit)
        case .lineCounts, .keys:
            var lines = HitLineIterator(isInverted: query.options.inverted)
            hit.matchingLines = unsafe lines.count(in: bytes, upTo: maxHits, &finder)
        case .keysWithoutMatch:
            hit.matchingLines = unsafe hasHit(bytes) ? 0 : 1
            return true
        }
        return hit.matchingLines < maxHits
    }

    private mutating func countMatches(
        in bytes: UnsafeRawBufferPointer, _ hit: inout HitList.Totals
    ) {
        var lines = HitLineIterator(isInverted: query.options.inverted)
        while hit.matchingLines < maxHits, let line = unsafe lines.next(in: bytes, &finder) {
            hit.matchingLines += 1
            if query.options.inverted {
                hit.matches += 1
            } else {
                unsafe finder.findSpans(in: bytes, from: line.lowerBound, to: line.upperBound)
                hit.matches += max(1, finder.spans.count)
            }
        }
    }
}

extension LineMatcher {
    /// Searches a document only as far as ripgrep would before it detects the first NUL byte (see
    /// `BinaryDetectionCutoff`). Lines found until then are reported with the NUL's offset. Count
    /// and key outputs omit such a document, because a partial count would be wrong.
    private mutating func findUpToNUL(
        at offset: Int, in bytes: UnsafeRawBufferPointer, _ hit: inout HitList.Totals
    ) {
        let cutoff = unsafe cutoff(of: offset, in: bytes)
        let reachedEnd = unsafe find(in: bytes.part(0..<cutoff.searchedEnd), &hit)
        guard reachedEnd else { return }
        hit.binaryOffset = offset
        if query.output != .lines { hit.matchingLines = 0 }
    }

    /// Searches the document with NUL bytes treated as line terminators.
    private mutating func findAroundNUL(
        at offset: Int, in bytes: UnsafeRawBufferPointer, _ hit: inout HitList.Totals
    ) {
        let lines = unsafe bytes.map { $0 == 0 ? 10 : $0 }
        unsafe lines.withUnsafeBytes { lines in
            guard query.output == .lines, query.binary == .report else {
                if unsafe find(in: lines, &hit) { hit.binaryOffset = offset }
                return
            }
            let cutoff = unsafe cutoff(of: offset, in: bytes)
            let reachedEnd = unsafe find(in: lines.part(0..<cutoff.searchedEnd), &hit)
            guard reachedEnd else { return }
            let rest = unsafe UnsafeRawBufferPointer(rebasing: lines[cutoff.searchedEnd...])
            if hit.matchingLines == 0, unsafe hasHit(rest) { hit.matchingLines = 1 }
            hit.binaryOffset = offset
        }
    }

    /// Returns how far ripgrep would have searched when it detects the NUL byte at `offset`. With
    /// context lines, the bytes that ripgrep retains between reads depend on which lines it
    /// printed.
    private mutating func cutoff(
        of offset: Int, in bytes: UnsafeRawBufferPointer
    ) -> BinaryDetectionCutoff {
        let context = query.output == .lines ? max(query.contextBefore, query.contextAfter) : 0
        guard context > 0 else { return unsafe BinaryDetectionCutoff(of: offset, in: bytes) }
        var collector = LineCollector(query, maxBytes: maxHitBytes)
        unsafe collector.collect(bytes.part(0..<offset), upTo: maxHits, &finder)
        return unsafe BinaryDetectionCutoff(
            of: offset, in: bytes, context: context, visited: collector.lineEnds)
    }
}

/// The search of a stored string for any `GrepQuery.Target`.
extension LineMatcher {
    /// Appends the hit of a value and returns true, if it has one after `position`. A value that
    /// the summary counts gets an entry even without a hit, which has no matching lines.
    ///
    /// - Parameter forms: The value's forms, if they are known.
    package mutating func search(
        value: UnsafeRawBufferPointer, forms: ValueForms? = nil, key: UnsafeRawBufferPointer,
        version: GrepvineVersion,
        after position: GrepPosition?, into hits: inout HitList
    ) -> Bool {
        func search(
            _ text: UnsafeRawBufferPointer, _ decoded: DecodedText?, passes: Bool?,
            isUnrecognized: Bool
        ) -> Bool {
            let encodings = decoded?.encodings ?? []
            guard let passes else {
                guard unsafe hasMatch(text), !isStopped, !encodings.isUnreadable else {
                    return false
                }
                let reason: GrepEncodings =
                    isUnrecognized && query.filter.jsonPath == nil ? .unrecognized : .untested
                unsafe hits.append(key: key, version: version, matchingLines: 0, encodings: reason)
                return true
            }
            guard passes else { return false }
            originals = decoded?.originals
            defer { originals = nil }
            return unsafe self.search(
                text.bytes, key: key, version: version, after: position, hasPassedFilter: true,
                encodings: encodings, into: &hits)
        }
        let value = unsafe query.target == .keys ? id(of: key) : value
        let forms = query.decodesValues ? unsafe forms ?? ValueForms(of: value) : .plain
        var encodings: GrepEncodings
        if forms == .encoded {
            let decoded = unsafe DecodedValue(value)
            let isUnrecognized = decoded.problems == .unrecognized
            if let (text, passes) = textToSearch(in: decoded),
                unsafe text.bytes.withUnsafeBytes({
                    unsafe search($0, text, passes: passes, isUnrecognized: isUnrecognized)
                })
            {
                return true
            }
            encodings = decoded.problems
            if !encodings.isEmpty { encodings.formUnion(decoded.encodings) }
        } else {
            if !query.target.isListing {
                let text = forms == .plain ? nil : unsafe respell(value)
                var passes: Bool? = true
                if hasFilter { passes = unsafe text == nil ? selects(value) : passesFilter(value) }
                if passes == true, sparesUnread, unsafe value.hasBinaryData { passes = nil }
                let isUnrecognized = unsafe passes == nil && value.isBinary
                let isHit =
                    if let text {
                        unsafe text.bytes.withUnsafeBytes {
                            unsafe search($0, text, passes: passes, isUnrecognized: isUnrecognized)
                        }
                    } else {
                        unsafe search(value, nil, passes: passes, isUnrecognized: isUnrecognized)
                    }
                if isHit { return true }
            }
            encodings =
                unsafe reported.contains(.unrecognized) && value.isBinary ? .unrecognized : []
        }
        guard !encodings.isDisjoint(with: reported), !isStopped else { return false }
        unsafe hits.append(
            key: key, version: version, matchingLines: query.target.isListing ? 1 : 0,
            encodings: encodings)
        return true
    }

    /// Returns whether the query selects a serialized value, which is then one matching line.
    /// Returns nil if that needs all forms of the value.
    ///
    /// - Parameter isReadable: Whether the index knows that no part of the value is unreadable.
    package mutating func selects(_ value: SerializedValue, isReadable: Bool) -> Bool? {
        if query.target == .unrecognizedValues { return false }
        guard query.target == .values, query.requiresMatchingLine else { return nil }
        if unsafe rulesOut(serialized: value.content),
            unsafe !value.isWrapped || !matchesAnySpelling(of: value.stored)
        {
            return false
        }
        guard isReadable || !value.mayHaveEncodedStrings else { return nil }
        if !jsonFilter.isEmpty {
            guard let json = unsafe value.json(reachedBy: jsonFilter.prefixes),
                case let kind = value.kind, unsafe jsonFilter.applies(to: json, kind),
                let holds = unsafe jsonFilter.test(json, kind)
            else { return nil }
            guard holds else { return false }
        }
        guard conditions.isEmpty, query.binary == .text, finder.hasNoAssertions,
            value.isWithinLimits
        else { return nil }
        if case .everyLine = finder.strategy { return true }
        // Without assertions, a match within a string is a match in the line of JSON.
        return unsafe value.containsString { unsafe finder.hasMatchingLine($0) } ? true : nil
    }

    /// Returns the text that decides about a value's hit, or nil if it cannot have one. `passes` is
    /// true, or nil if a condition could not test the value.
    package mutating func textToSearch(in value: DecodedValue) -> (
        text: DecodedText, passes: Bool?
    )? {
        // What could not be read may hold a match.
        guard query.target == .values, query.requiresMatchingLine || value.failures.isEmpty
        else { return nil }
        let (text, isMatch) = text(of: value)
        guard isMatch || !query.requiresMatchingLine, meetsConditions(decoded: value) else {
            return nil
        }
        if value.exceedsTranscodingLimit, query.testsAbsence { return (text, nil) }
        let passes = testPath(on: value.documentText)
        guard passes != false else { return nil }
        return (text, sparesUnread && value.hasUnreadPart ? nil : passes)
    }

    /// Returns the innermost layer that has a matching line, or else the decoded text, with its
    /// lines spelled so that they match. `isMatch` ignores the query's inversion.
    package mutating func text(of value: DecodedValue) -> (text: DecodedText, isMatch: Bool) {
        var chosen = (text: value.layers[value.layers.count - 1].text, isMatch: false)
        for (depth, layer) in value.layers.reversed().enumerated()
        where !layer.isSuperseded && (!layer.isCompressed || !query.options.inverted) {
            let expansions = layer.expansions.filter {
                unsafe $0.bytes.withUnsafeBytes {
                    unsafe finder.hasMatchingLine($0) || respell($0) != nil
                }
            }
            var text =
                unsafe layer.text.bytes.withUnsafeBytes { unsafe respell($0, expansions) }
                ?? layer.text
            guard unsafe text.bytes.withUnsafeBytes({ unsafe finder.hasMatchingLine($0) }) else {
                continue
            }
            // Any short word occurs by chance in the base64 that stands for an image.
            if let rest = layer.withoutBinary,
                unsafe !rest.withUnsafeBytes({ unsafe matchesAnySpelling(of: $0) }),
                unsafe layer.text.bytes.withUnsafeBytes({ unsafe matchesAnySpelling(of: $0) })
            {
                chosen.text.bytes = rest
                continue
            }
            text.encodings.formUnion(layer.text.encodings)
            // A serialized value is one line, which has matched, whatever bytes it is stored in.
            // Nor can the bytes of marked text be divided into its lines.
            if query.options.inverted, depth > 0, layer.isMarked || !value.serializers.isEmpty {
                text = DecodedText(bytes: [], encodings: [])
            }
            chosen = (text, true)
            break
        }
        chosen.text.encodings.formUnion(value.failures)
        return chosen
    }

    /// Calls `LineSpeller.respell` with this matcher's pattern.
    package mutating func respell(
        _ text: UnsafeRawBufferPointer, _ expansions: [DecodedText] = [], isProbe: Bool = false,
        isKnownMatch: Bool? = nil
    ) -> DecodedText? {
        unsafe speller.respell(
            text, expansions, isProbe: isProbe, isKnownMatch: isKnownMatch, &finder)
    }

    /// Returns the part of a hit's key that a pattern with the target `keys` is matched against.
    package func id(of key: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
        let start = unsafe HiddenName.start(in: key) ?? query.idStart(in: key.bytes)
        return unsafe key.part(start..<key.count)
    }

    /// Turns the lines of an ID into those of the key's name, which has the keyspace's prefix too.
    private mutating func restoreKeyspacePrefix(of key: UnsafeRawBufferPointer) {
        let nameStart = unsafe DatabaseKeyPrefix.split(key.bytes).nameStart
        let prefix = unsafe Array(key[nameStart..<query.idStart(in: key.bytes)])
        var restored: [UInt8] = []
        unsafe block.withUnsafeBytes { lines in
            var reader = unsafe HitLineReader(lines)
            while let line = reader.next() {
                let lead = line.offset == 0 ? prefix : []
                let matches = PackedMatches(
                    line.matches.map { $0.lowerBound + lead.count..<$0.upperBound + lead.count })
                unsafe (lead + line.text).withUnsafeBytes { text in
                    unsafe HitLineCodec.append(
                        number: line.number, offset: line.offset + prefix.count - lead.count,
                        text: text, isMatch: line.isMatch, matches: matches,
                        hasLineFeed: line.hasLineFeed, to: &restored)
                }
            }
        }
        block = restored
    }
}

extension GrepQuery {
    /// Whether a value can be selected because a pattern does not match it.
    package var testsAbsence: Bool { !requiresMatchingLine || !filter.excluded.isEmpty }

    /// Whether the absence of a match selects whole values or elements, which binary data in them
    /// could make wrong. An inverted search for lines is left to show what it has selected.
    package var sparesUnread: Bool {
        guard target == .values, !selectsEveryDocument else { return false }
        return !filter.excluded.isEmpty || output == .keysWithoutMatch
            || options.inverted && (output == .keys || options.isForChange)
    }

    /// Whether the search looks beyond the stored bytes of values.
    package var decodesValues: Bool {
        target.isListing || target == .values && !selectsEveryDocument
    }

    /// The problems for which a value is listed or counted, although it has no match.
    ///
    /// A count of unrecognized values takes time for each of them. It is therefore left to the
    /// searches for text on which an erasure relies: those for keys, and those that name QUORUM.
    package var reportedEncodings: GrepEncodings {
        if target == .unrecognizedValues { return .unrecognized }
        let seeksText = requiresMatchingLine && !(pattern.isEmpty && filter.required.isEmpty)
        let isThorough = grouping == nil && (output == .keys || consistency == .quorum)
        return target == .values && seeksText && isThorough
            ? [.unreadable, .unrecognized] : .unreadable
    }
}

/// The required and excluded patterns of a query. A document passes if `grep -l` would list it for
/// each required pattern, and `grep -L` for each excluded one.
extension LineMatcher {
    /// Compiles the patterns. Together they have the size limits and the cache of one pattern.
    private static func compileConditions(of query: GrepQuery) throws(PatternError) -> [LineMatcher]
    {
        let queries = query.filter.patterns.map(query.condition)
        var syntaxes = [RegexAST]()
        var matchers = [LineMatcher]()
        do throws(PatternError) {
            for query in queries { syntaxes.append(try PatternParser.syntax(of: query)) }
            if queries.count > 1 { _ = try LineFinder(.alternation(syntaxes)) }
            for query in queries { matchers.append(try LineMatcher(query)) }
        } catch {
            throw PatternError("in an AND or NOT pattern: \(error.message)", at: error.position)
        }
        for index in matchers.indices { matchers[index].finder.shareCache(among: queries.count) }
        return matchers
    }

    /// Returns whether a text without compressed streams or base64 passes.
    package mutating func meetsConditions(_ text: UnsafeRawBufferPointer) -> Bool {
        checkConditions { unsafe $0.matchesAnySpelling(of: text) }
    }

    /// Returns whether a line matches as it is stored, or without its JSON escapes.
    package mutating func matchesAnySpelling(of text: UnsafeRawBufferPointer) -> Bool {
        unsafe finder.hasMatchingLine(text) || query.target == .values && respell(text) != nil
    }

    /// Returns whether a value passes.
    package mutating func meetsConditions(decoded value: DecodedValue) -> Bool {
        guard value.failures.isEmpty || query.admitsUnreadable else { return false }
        return checkConditions { $0.text(of: value).isMatch }
    }

    private mutating func checkConditions(_ matches: (inout LineMatcher) -> Bool) -> Bool {
        for index in conditions.indices {
            let isMatch = withCondition(index, matches)
            if finder.isStopped || isMatch != (index < query.filter.required.count) { return false }
        }
        return true
    }

    /// Calls `body` with the matcher of one of `GrepFilter.patterns`.
    package mutating func withCondition(_ index: Int, _ body: (inout LineMatcher) -> Bool) -> Bool {
        // The condition borrows the poller, so that stopping it stops the entire search.
        swap(&finder.poller, &conditions[index].finder.poller)
        defer { swap(&finder.poller, &conditions[index].finder.poller) }
        return body(&conditions[index])
    }
}

extension GrepQuery {
    /// Whether a value can pass the filter although a part of it is unreadable. That part may match
    /// an excluded pattern, or hold the member that should have prevented a deletion.
    package var admitsUnreadable: Bool {
        !sparesUnread && filter.excluded.isEmpty
            && (filter.jsonPath == nil || !options.isForChange)
    }

    /// Returns the query that finds the lines of a required or excluded pattern.
    func condition(_ pattern: String) -> GrepQuery {
        var query = GrepQuery(pattern)
        query.options = options
        query.target = target
        query.binary = binary
        query.options.inverted = false
        query.output = .keys
        return query
    }

    /// The well-formed patterns that the value of every hit matches, in any output mode.
    var requiredSyntaxes: [RegexAST] {
        guard target != .keys else { return [] }
        return filter.required.compactMap { try? PatternParser.syntax(of: condition($0)) }
    }
}

/// Support for ruling out documents, or parts of them, before `search` builds their hits.
///
/// The results are exact for a document without a NUL byte. Where a NUL byte can end a line, they
/// may include a document that `search` then rejects, but never omit one.
extension LineMatcher {
    /// A scanner for bytes that every hit contains, or nil if there are none.
    package var prefilter: Prefilter? { query.requiresMatchingLine ? finder.prefilter : nil }

    /// A scanner for bytes that the stored form of every matching element of a collection contains,
    /// or nil if collections have to be decoded first.
    package var elementPrefilter: Prefilter? {
        prefilter?.findsEscapedElements == true ? prefilter : nil
    }

    /// Returns true if a value is serialized, and has no hit whatever its document is.
    package mutating func rulesOut(serialized value: UnsafeRawBufferPointer) -> Bool {
        unsafe query.requiresMatchingLine && finder.serializedPrefilter?.rulesOut(value) == true
    }

    /// Whether the JSON path may take long even for a small document.
    package var hasCostlyPath: Bool { !jsonFilter.isEmpty && !jsonFilter.hasFastPath }

    /// The cheap tests for the pattern, until the next call of `adapt`.
    package var screen: ValueScreen { finder.screen }

    /// Whether the result for a value depends on the places of the matches in its lines.
    package var needsMatches: Bool { speller.needsMatches }

    /// Whether `findFirstMatches` is faster than `count` for each value.
    package var prefersBatches: Bool { mutating get { finder.readsWholeLines } }

    /// Searches several short values at once, given as non-empty ranges of `bytes`. Calls `found`
    /// with the index and the result of those that it has decided.
    package mutating func findFirstMatches(
        in bytes: UnsafeRawBufferPointer, _ values: [Range<Int>], found: (Int, FirstMatch) -> Void
    ) {
        unsafe finder.findFirstMatches(in: bytes, values, found: found)
    }

    /// Counts the matching lines in `lines`, which must be complete lines of one document, up to
    /// `limit`.
    package mutating func count(
        in lines: UnsafeRawBufferPointer, upTo limit: Int, first: FirstMatch = .possible(0)
    ) -> Int {
        let count = unsafe finder.count(in: lines, upTo: limit, first: first)
        return unsafe count == 0 && mayMatchAtNUL && lines.firstNUL != nil ? 1 : count
    }

    /// Counts the lines of a text that do not match, up to `limit`.
    package mutating func countOthers(in text: UnsafeRawBufferPointer, upTo limit: Int) -> Int {
        var lines = HitLineIterator(isInverted: true)
        return unsafe lines.count(in: text, upTo: limit, &finder)
    }

    package static func isOneLine(_ text: UnsafeRawBufferPointer) -> Bool {
        unsafe !text.isEmpty && text.first(of: 10, from: 0, to: text.count) >= text.count - 1
    }

    /// Finds the matches in a text that is one line, and returns whether it has any.
    package mutating func findMatches(inLine text: UnsafeRawBufferPointer) -> Bool {
        unsafe finder.findSpans(in: text, from: 0, to: text.count - (text.last == 10 ? 1 : 0))
        return finder.spans.count > 0
    }

    /// Calls `body` with each non-empty match that the last `findMatches` has found in `text`.
    package mutating func forEachMatch(
        in text: UnsafeRawBufferPointer, _ body: (UnsafeRawBufferPointer) -> Void
    ) {
        finder.spans.forEachRange { if !$0.isEmpty { unsafe body(text.part($0)) } }
    }

    /// The fast path of `search` for the lines of a text that is one line, which the query selects.
    package mutating func appendHit(
        ofLine text: UnsafeRawBufferPointer, key: UnsafeRawBufferPointer, version: GrepvineVersion,
        to hits: inout HitList
    ) {
        let line = unsafe text.part(0..<text.count - (text.last == 10 ? 1 : 0))
        if query.options.inverted {
            finder.spans.removeAll()
        } else {
            unsafe finder.findSpans(in: text, from: 0, to: line.count)
        }
        unsafe hits.append(
            key: key, version: version, onlyLine: line, matches: finder.spans,
            hasLineFeed: line.count < text.count)
    }

    /// Whether a NUL byte can satisfy an assertion such as `^`, because it ends a line.
    private var mayMatchAtNUL: Bool { query.endsLinesAtNUL && !finder.hasNoAssertions }

    /// Returns whether a document's hit needs only its count of matching lines: the query asks for
    /// counts or keys, has no JSON filter, and is not affected by a NUL byte in the document.
    package func needsOnlyLineCount(_ document: UnsafeRawBufferPointer) -> Bool {
        guard query.output == .lineCounts || query.output == .keys, jsonFilter.isEmpty else {
            return false
        }
        return unsafe query.binary == .text || document.firstNUL == nil
    }
}

extension GrepQuery {
    /// Whether a document can be a hit only if one of its lines matches on its own, so that lines
    /// can be searched independently of their document.
    package var requiresMatchingLine: Bool { !options.inverted && output != .keysWithoutMatch }

    var endsLinesAtNUL: Bool { binary == .report || binary == .splitAtNUL }
}

/// Support for searching the elements of a collection. An element may have several lines, so the
/// caller decides which elements are hits. The matching here ignores `inverted`.
extension LineMatcher {
    /// Returns the start offset of each matching line, in ascending order.
    package mutating func matchingLineOffsets(in text: [UInt8]) -> [Int] {
        unsafe finder.splitAtNUL(text).withUnsafeBytes { bytes in
            var lines = HitLineIterator(isInverted: false)
            var offsets: [Int] = []
            while let line = unsafe lines.next(in: bytes, &finder) {
                offsets.append(line.lowerBound)
            }
            return offsets
        }
    }

    /// Returns the ranges of the matches in all lines, in ascending order.
    package mutating func matchRanges(in text: [UInt8]) -> PackedMatches {
        finder.matchRanges(in: text)
    }
}

extension GrepQuery {
    /// Whether every document in scope is a hit whatever it contains, as in a key listing.
    package var selectsEveryDocument: Bool {
        pattern.isEmpty && options.inverted && !options.wholeWords && output == .keysWithoutMatch
            && !filter.examinesContent
    }
}
