import GrepvineDataTypes
import GrepvineDistCore
import GrepvineSearch

/// The search of one collection (docs/design/grep.md). Each element counts as one line, and matches
/// if any of its own lines does. The filter tests a hash as a whole, and each element of another
/// collection on its own (docs/design/documents.md). For a deletion or expiry, it also tests each
/// field of a hash that holds many documents (docs/design/jobs.md).
///
/// The search first selects the elements, and then collects them with their context. Both passes
/// decode one chunk at a time.
struct CollectionSearch {
    /// An element, the part that holds it, and its other forms if it is encoded.
    private typealias Entry = (
        element: DecodedElements.Element, part: DecodedElements, value: DecodedValue?
    )

    private(set) var reader: CollectionReader
    private var query: GrepQuery
    private let time: GrepvineTime
    private let findsGroups: Bool
    /// Whether the filter tests the collection as a whole.
    private var isOneDocument: Bool
    /// The selected elements, if the query is that of a change by content.
    private var selection: DocumentSelection.Builder?
    /// The pagination position, if earlier pages returned part of this collection.
    private let position: GrepPosition?
    /// The line numbers of the selected elements, ascending. Filled only for `lines` output.
    private var selected: [Int] = []
    private var selectedBytes = 0
    /// Whether an element has passed the filter.
    private var hasElements = false
    /// Whether the pattern has selected an element, whatever the filter says.
    private var hasCandidates = false
    /// Whether a negation has spared an element that could not be read.
    private var hasUnreadElements = false
    private var lastDecoded: (part: Int, elements: DecodedElements)?
    /// The forms that the elements in `lastDecoded` may have.
    private var forms: ValueForms = .plain
    private var hit = HitList.Totals(matchingLines: 0)
    /// The lines of the hit, as a block of `HitLineCodec`.
    private var block: [UInt8] = []

    /// No more elements are selected, and no more context is added, after this many bytes. The hit
    /// is then too large for a frame already, so it is truncated and the result is incomplete.
    private static let maxSelectedBytes = HitList.maxHitBytes + (1 << 20)
    /// The least that the encoding adds to an element, except to the first few thousand.
    private static let lineOverhead = 7

    /// - Parameter isExcerpt: Whether the reader has only some of a collection's many documents.
    init(
        _ reader: CollectionReader, _ query: GrepQuery, at time: GrepvineTime,
        after position: GrepPosition? = nil, isExcerpt: Bool = false
    ) {
        isOneDocument = reader.type == .hash && !isExcerpt
        if query.options.isForChange, query.selectsByContent {
            selection = DocumentSelection.Builder(reader.type)
        }
        self.reader = reader
        self.query = query
        self.time = time
        findsGroups = query.findsConsumerGroups
        self.position = position?.key == reader.key ? position : nil
    }

    /// Appends the hit, or returns false if there is none or a chunk is missing. The node has
    /// reported the partition of a missing chunk before the search started. If an element is
    /// one that the summary counts, there is a hit even without matching lines.
    ///
    /// - Parameter count: Receives each selected document, if the query counts by a JSON path.
    /// - Parameter candidates: The keys of the only chunks whose stored lines may match, or nil to
    ///   search all.
    mutating func run(
        _ matcher: inout LineMatcher, _ locator: inout RecordLocator, candidates: Set<GrepvineKey>?,
        into hits: inout HitList,
        count: (DocumentText?) -> Void = { _ in }
    ) -> Bool {
        var limit = matcher.maxHits(after: position)
        if selection != nil {
            guard prepareSelection(&matcher, &locator) else { return false }
            if !isOneDocument { limit = .max }
        }
        let resumeLine = position?.line ?? 0
        for index in reader.parts.indices where hit.matchingLines < limit {
            let part = reader.parts[index]
            if part.lines.upperBound - 1 <= resumeLine { continue }
            let isRuledOut = part.chunk.map { candidates?.contains($0) == false } ?? false
            if isRuledOut, !mayMatch(part.addedLines, &matcher) { continue }
            guard let decoded = decode(index, &matcher, &locator) else { return false }
            select(from: decoded, ofPart: index, upTo: limit, &matcher, count)
            if selectedBytes > Self.maxSelectedBytes { break }
        }
        if query.output == .keysWithoutMatch {
            let passesFilter = (hasElements || !query.filter.examinesContent) && !hasUnreadElements
            hit.matchingLines =
                hit.matchingLines == 0 && passesFilter && !hit.encodings.isUnreadable ? 1 : 0
        }
        if hit.matchingLines > 0, !passesAsWhole(&matcher, &locator, count) {
            hit.matchingLines = 0
            hit.matches = 0
            selected = []
        }
        if reader.type == .hash, !isOneDocument, hasCandidates, query.filter.jsonPath != nil {
            testPathAcrossFields(&matcher, &locator)
        }
        let hasHit = hit.matchingLines > 0 && !query.target.isListing
        if hasHit && !hasUnreadElements || hit.encodings.isUnreadable {
            hit.encodings.remove(.unrecognized)
        }
        guard hit.matchingLines > 0 || hit.encodings.isReported,
            selected.isEmpty || collectLines(&matcher, &locator), !matcher.isStopped
        else { return false }
        if let selection, hit.matchingLines > 0 { block = selection.finish(&hit) }
        hits.append(reader.key, version: reader.version, hit, block: block)
        return true
    }

    /// Decides on the unit of a change. Returns false if a hash could not be read.
    private mutating func prepareSelection(
        _ matcher: inout LineMatcher, _ locator: inout RecordLocator
    ) -> Bool {
        if isOneDocument {
            guard let holdsMany = hashHoldsMany(&matcher, &locator) else { return false }
            isOneDocument = !holdsMany
        }
        // The documents without a match are now elements.
        if !isOneDocument, query.output == .keysWithoutMatch {
            query.output = .keys
            query.options.inverted.toggle()
        }
        return true
    }

    /// Returns whether a hash has many fields, or only objects and arrays; nil if it is unreadable.
    private mutating func hashHoldsMany(
        _ matcher: inout LineMatcher, _ locator: inout RecordLocator
    )
        -> Bool?
    {
        var fields = 0
        var hasOnlyContainers = true
        for index in reader.parts.indices {
            guard let decoded = decode(index, &matcher, &locator) else { return nil }
            fields += decoded.elements.count
            if fields > DocumentSelection.maxFieldsOfDocument { return true }
            hasOnlyContainers =
                hasOnlyContainers
                && decoded.elements.allSatisfy { !matcher.pollStop() && decoded.mayBeContainer($0) }
        }
        return hasOnlyContainers
    }

    /// Returns false if none of some encoded lines can match.
    private func mayMatch(_ lines: [UInt8], _ matcher: inout LineMatcher) -> Bool {
        guard !lines.isEmpty else { return false }
        guard let prefilter = matcher.elementPrefilter else { return true }
        return lines.withUnsafeBytes {
            prefilter.first(in: $0, from: 0, to: $0.count) != nil
                || query.decodesValues && ValueForms(ofStoredElements: $0) != .plain
        }
    }

    /// Decodes a part. Returns nil if its chunk is missing or the search was stopped.
    private mutating func decode(
        _ index: Int, _ matcher: inout LineMatcher, _ locator: inout RecordLocator
    ) -> DecodedElements? {
        if let lastDecoded, lastDecoded.part == index { return lastDecoded.elements }
        guard !matcher.pollStop(), let text = reader.text(index, &locator) else { return nil }
        forms =
            query.decodesValues ? text.withUnsafeBytes(ValueForms.init(ofStoredElements:)) : .plain
        let decoded = DecodedElements(text, of: reader.type, at: time, includesGroups: findsGroups)
        lastDecoded = (index, decoded)
        return decoded
    }

    private func entry(_ element: DecodedElements.Element, of decoded: DecodedElements) -> Entry {
        (element, decoded, forms == .encoded ? decoded.decodedValue(of: element) : nil)
    }

    /// Returns the text in which an element is searched, and whether it has a matching line.
    /// Returns nil if that text is the stored one.
    private func text(of entry: Entry, _ matcher: inout LineMatcher) -> (
        text: DecodedText, isMatch: Bool
    )? {
        guard forms != .plain else { return nil }
        if let value = entry.value { return matcher.pollStop() ? nil : matcher.text(of: value) }
        return entry.part.withBytes(of: entry.element) { matcher.respell($0) }.map { ($0, true) }
    }

    private mutating func select(
        from decoded: DecodedElements, ofPart index: Int, upTo limit: Int,
        _ matcher: inout LineMatcher,
        _ count: (DocumentText?) -> Void
    ) {
        let part = reader.parts[index]
        let chunk = selection == nil ? [] : reader.chunkName(index)
        let offsets = matcher.matchingLineOffsets(in: decoded.text)
        var next = 0
        for element in decoded.elements where hit.matchingLines < limit && !matcher.isStopped {
            let first = next
            let end = decoded.end(of: element)
            while next < offsets.count, offsets[next] < end { next += 1 }
            let number = part.lines.lowerBound + element.line
            guard number > position?.line ?? 0, selectedBytes <= Self.maxSelectedBytes else {
                continue
            }
            let entry = entry(element, of: decoded)
            let found = text(of: entry, &matcher)
            var encodings = found?.text.encodings ?? []
            if forms == .encoded, matcher.reported.contains(.unrecognized),
                decoded.isUnrecognized(element, entry.value)
            {
                encodings.insert(.unrecognized)
            }
            hit.encodings.formUnion(encodings.intersection(matcher.reported))
            let isSelected =
                query.target.isListing
                ? !encodings.isDisjoint(with: matcher.reported)
                : selects(isMatch: found?.isMatch ?? (next > first), encodings)
            guard isSelected || query.output == .keysWithoutMatch else { continue }
            hasCandidates = true
            if query.output == .keysWithoutMatch, entry.value?.exceedsTranscodingLimit == true {
                hit.encodings.insert(.oversized)
            }
            var passes = passes(entry, &matcher)
            if passes == true, !query.fields.isEmpty, reader.type != .hash,
                object(of: document(of: entry), &matcher) == nil
            {
                passes = nil
            }
            if passes == nil, !encodings.isUnreadable {
                let reason = unreadReason(entry)
                if !reason.isEmpty { hasUnreadElements = true }
                hit.encodings.formUnion(reason.isEmpty ? .untested : reason)
            }
            guard passes == true else { continue }
            hasElements = true
            guard isSelected else { continue }
            hit.encodings.formUnion(encodings)
            hit.matchingLines += 1
            if !isOneDocument { selection?.add(element, of: decoded, part: index, chunk: chunk) }
            if countsValues, reader.type != .hash { count(document(of: entry)) }
            if query.output == .lines {
                selected.append(number)
                selectedBytes +=
                    (found?.text.bytes.count ?? element.range.count) + Self.lineOverhead
            } else if query.output == .matchCounts {
                let lines = found?.text.bytes ?? decoded.lines(of: element)
                hit.matches += max(1, matcher.matchRanges(in: lines).count)
            }
        }
    }

    /// Returns whether an entire hash passes the required and excluded patterns. If that
    /// depends on an unreadable element, it does not pass, and the hit reports the failure.
    private mutating func meetsConditions(
        _ matcher: inout LineMatcher, _ locator: inout RecordLocator
    ) -> Bool {
        var missing = Array(query.filter.required.indices)
        let excluded = missing.count..<missing.count + query.filter.excluded.count
        if missing.isEmpty, query.admitsUnreadable { return true }
        var failures: GrepEncodings = []
        var unread: GrepEncodings = []
        func admits(_ matches: (inout LineMatcher) -> Bool) -> Bool {
            for index in missing where matcher.withCondition(index, matches) {
                missing.removeAll { $0 == index }
            }
            for index in excluded where matcher.withCondition(index, matches) { return false }
            return !matcher.pollStop()
        }
        for index in reader.parts.indices {
            guard let text = reader.text(index, &locator) else { return false }
            if missing.isEmpty, query.admitsUnreadable { continue }
            let decoded = DecodedElements(text, of: reader.type, at: time)
            let isAdmitted = decoded.text.withUnsafeBytes { lines in
                admits { $0.matchesAnySpelling(of: lines) }
            }
            guard isAdmitted else { return false }
            let forms = text.withUnsafeBytes(ValueForms.init(ofStoredElements:))
            for element in decoded.elements where forms == .encoded && query.decodesValues {
                let value = decoded.decodedValue(of: element)
                if query.sparesUnread, unread.isEmpty {
                    unread = decoded.unreadReason(element, value)
                }
                guard let value else { continue }
                failures.formUnion(value.failures)
                if value.exceedsTranscodingLimit { failures.insert(.oversized) }
                guard admits({ $0.text(of: value).isMatch }) else { return false }
            }
        }
        if missing.isEmpty, failures.isEmpty { failures = unread }
        if missing.isEmpty, failures.isEmpty || query.admitsUnreadable { return true }
        hit.encodings.formUnion(failures)
        return false
    }

    private var countsValues: Bool { if case .jsonPath = query.grouping { true } else { false } }

    /// Returns whether a collection with a hit passes the tests that need all of its elements.
    private mutating func passesAsWhole(
        _ matcher: inout LineMatcher, _ locator: inout RecordLocator,
        _ count: (DocumentText?) -> Void
    ) -> Bool {
        guard isOneDocument else { return true }
        guard meetsConditions(&matcher, &locator) else { return false }
        guard query.filter.jsonPath != nil || countsValues || !query.fields.isEmpty else {
            return true
        }
        let document = documentOfHash(&matcher, &locator)
        var passes = matcher.testPath(on: document)
        if passes == true, countsValues { count(document) }
        if passes == true, !query.fields.isEmpty {
            let object = object(of: document, &matcher)
            hit.matchingLines = 1
            selected = []
            block = object.map(JSONProjection.block) ?? []
            if object == nil { passes = nil }
        }
        if passes == nil { hit.encodings.insert(.untested) }
        return passes == true
    }

    /// Returns the query's fields of a hash or an element; nil if it is not a document.
    private func object(of document: DocumentText?, _ matcher: inout LineMatcher) -> [UInt8]? {
        guard let document else { return nil }
        return document.json.withUnsafeBytes { matcher.projection?.object(of: $0, document.kind) }
    }

    /// Returns nil if the hash is too large, or could not be read to its end.
    private mutating func documentOfHash(
        _ matcher: inout LineMatcher, _ locator: inout RecordLocator, hidesNames: Bool = false
    ) -> DocumentText? {
        var object = FieldObject()
        for index in reader.parts.indices {
            guard let decoded = decode(index, &matcher, &locator) else { return nil }
            object.add(decoded.elements, of: decoded, hidesNames: hidesNames)
            guard object.json.count <= DecodedValue.maxBytes else { return nil }
        }
        return DocumentText(object.json, .fields)
    }

    /// Returns the document of an element that is not a hash's.
    private func document(of entry: Entry) -> DocumentText? {
        let (element, part, value) = entry
        if reader.type == .stream {
            return DocumentText(FieldObject([element], of: part).json, .fields)
        }
        if let value { return value.documentText }
        let column = part.text[element.range].prefix(part.columns(of: element)[0].count)
        return DocumentText(Array(column), .json)
    }

    /// Returns whether an element passes the filter on its own; nil if it cannot be tested.
    private func passes(_ entry: Entry, _ matcher: inout LineMatcher) -> Bool? {
        let passes = passesConditions(entry, &matcher)
        return passes == true && !unreadReason(entry).isEmpty ? nil : passes
    }

    /// Returns the reason for which the query's negation spares an element; empty if it does not.
    private func unreadReason(_ entry: Entry) -> GrepEncodings {
        guard forms == .encoded, query.sparesUnread else { return [] }
        return entry.part.unreadReason(entry.element, entry.value)
    }

    private func passesConditions(_ entry: Entry, _ matcher: inout LineMatcher) -> Bool? {
        if entry.value?.exceedsTranscodingLimit == true, query.testsAbsence { return nil }
        guard !isOneDocument, query.filter.examinesContent else { return true }
        let isMet =
            entry.value.map { !matcher.pollStop() && matcher.meetsConditions(decoded: $0) }
            ?? entry.part.withBytes(of: entry.element) { matcher.meetsConditions($0) }
        guard isMet, query.filter.jsonPath != nil else { return isMet }
        guard reader.type == .hash else { return matcher.testPath(on: document(of: entry)) }
        return testPath(onField: entry, &matcher)
    }

    /// Tests one of the many documents of a hash. A path may start at the field's value, or at the
    /// hash as in a search. The reading in which it finds its members decides, which is the one whose
    /// result differs from that for an empty object.
    private func testPath(onField entry: Entry, _ matcher: inout LineMatcher) -> Bool? {
        let field = DocumentText(FieldObject([entry.element], of: entry.part).json, .fields)
        let results = [field, entry.part.document(ofField: entry.element)].map {
            matcher.testPath(on: $0)
        }
        let absent = matcher.testPathOnEmptyObject()
        if let absent, results.contains(!absent) { return !absent }
        return results[0] == results[1] ? results[0] : nil
    }

    /// Corrects the selection from a hash of many documents for a path that no single field decides.
    /// `$.profile.status != "active"` holds for every field but `profile`, and `$.a && $.b` for none.
    private mutating func testPathAcrossFields(
        _ matcher: inout LineMatcher, _ locator: inout RecordLocator
    ) {
        let isNegation = matcher.testPathOnEmptyObject() == true
        guard isNegation == (hit.matchingLines > 0) else { return }
        let hash = documentOfHash(&matcher, &locator)
        let passes = matcher.testPath(on: hash)
        guard isNegation else {
            if passes == true { hit.encodings.insert(.untested) }
            return
        }
        guard passes != true else { return }
        let nameless = documentOfHash(&matcher, &locator, hidesNames: true)
        guard matcher.testPath(on: nameless) != passes else { return }
        hit.matchingLines = 0
        if passes == nil { hit.encodings.insert(.untested) }
    }

    private func selects(isMatch: Bool, _ encodings: GrepEncodings) -> Bool {
        query.options.inverted ? !isMatch && !encodings.isUnreadable : isMatch
    }

    /// Adds the selected elements and their context to the hit. Returns false if that failed.
    private mutating func collectLines(
        _ matcher: inout LineMatcher, _ locator: inout RecordLocator
    ) -> Bool {
        var window = ContextWindow(selected, query, after: position)
        let isAtLimit = hit.matchingLines == matcher.maxHits(after: position)
        let lastSelected = selected.last ?? 0
        for (index, part) in reader.parts.enumerated() {
            guard window.overlaps(part.lines) else { continue }
            guard let decoded = decode(index, &matcher, &locator) else { return false }
            for element in decoded.elements {
                let number = part.lines.lowerBound + element.line
                guard window.overlaps(number..<number + 1) else { continue }
                var isMatch = window.isSelected(number)
                guard isMatch || block.count <= Self.maxSelectedBytes else { continue }
                guard !matcher.isStopped else { return false }
                let entry = entry(element, of: decoded)
                guard isMatch || passes(entry, &matcher) == true else { continue }
                if !query.fields.isEmpty, let object = object(of: document(of: entry), &matcher) {
                    let offset = part.offset + element.offset
                    block += HitLineCodec.encode([
                        .init(number: number, offset: offset, text: object, isMatch: true)
                    ])
                    if block.count > Self.maxSelectedBytes { return true }
                    continue
                }
                let text = text(of: entry, &matcher)?.text
                let lines = text?.bytes ?? decoded.lines(of: element)
                // As in a string, trailing context that matches is marked but not counted.
                if isAtLimit, number > lastSelected {
                    let isEmpty = matcher.matchingLineOffsets(in: lines).isEmpty
                    isMatch = isEmpty == query.options.inverted
                }
                var matches =
                    isMatch == query.options.inverted
                    ? PackedMatches() : matcher.matchRanges(in: lines)
                if window.isSelected(number) { hit.matches += matches.count }
                let original = text?.restored(&matches) ?? Array(decoded.text[element.range])
                let shown = original.escapingLineFeeds(&matches)
                shown.withUnsafeBytes {
                    HitLineCodec.append(
                        number: number, offset: part.offset + element.offset, text: $0,
                        isMatch: isMatch, matches: matches, hasLineFeed: true, to: &block)
                }
                if isMatch, block.count > Self.maxSelectedBytes { return true }
            }
        }
        return true
    }
}

/// Decides which lines a hit contains: the selected ones and their context. Lines must be tested in
/// ascending order.
private struct ContextWindow {
    private let selected: [Int]
    private let before: Int
    private let after: Int
    /// The last line of the context that earlier pages returned.
    private let lastReturned: Int
    /// The index of the first selected line that is not before the lines tested last.
    private var next = 0

    init(_ selected: [Int], _ query: GrepQuery, after position: GrepPosition?) {
        let after = min(query.contextAfter, 1 << 40)
        self.selected = selected
        self.before = min(query.contextBefore, 1 << 40)
        self.after = after
        lastReturned = position.map { min($0.line, 1 << 40) + after } ?? 0
    }

    mutating func overlaps(_ lines: Range<Int>) -> Bool {
        while next < selected.count, selected[next] < lines.lowerBound { next += 1 }
        if next > 0, lines.lowerBound <= selected[next - 1] + after { return true }
        guard next < selected.count else { return false }
        let first = min(selected[next], max(selected[next] - before, lastReturned + 1))
        return first < lines.upperBound
    }

    /// Returns whether the line that was tested last is a selected one.
    func isSelected(_ line: Int) -> Bool { next < selected.count && selected[next] == line }
}

extension DecodedElements {
    /// Returns the offset in `text` just past the line feed that ends an element's last line.
    fileprivate func end(of element: Element) -> Int {
        let end = element.range.upperBound
        return !element.range.isEmpty && text[end - 1] == 10 ? end : end + 1
    }

    fileprivate func lines(of element: Element) -> [UInt8] {
        Array(text[element.range.lowerBound..<end(of: element)])
    }
}

extension GrepQuery {
    /// Whether the names of a stream's consumer groups and consumers are searched. They may be
    /// personal data, but are no documents, so only a pattern that names them finds them.
    fileprivate var findsConsumerGroups: Bool {
        if case .jsonPath = grouping { return false }
        return !pattern.isEmpty && requiresMatchingLine && filter.jsonPath == nil && fields.isEmpty
    }
}

extension LineMatcher {
    /// Returns the path's result for a document that has none of its members.
    fileprivate mutating func testPathOnEmptyObject() -> Bool? {
        testPath(on: DocumentText(Array("{}".utf8), .json))
    }
}

extension [UInt8] {
    /// Returns the line that shows an element. A line feed in the element is shown as `\n`, and the
    /// ranges of the matches move accordingly.
    fileprivate func escapingLineFeeds(_ matches: inout PackedMatches) -> [UInt8] {
        guard contains(10) else { return self }
        var moved = PackedMatches()
        var offset = 0
        var shift = 0
        matches.forEachRange { match in
            shift += self[offset..<match.lowerBound].count(where: { $0 == 10 })
            offset = match.lowerBound
            moved.append(offset + shift..<match.upperBound + shift)
        }
        matches = moved
        var line: [UInt8] = []
        for byte in self {
            if byte == 10 { line += #"\n"#.utf8 } else { line.append(byte) }
        }
        return line
    }
}

extension DecodedElements {
    private func withValue<Result>(
        ofField element: Element, _ body: (UnsafeRawBufferPointer) -> Result
    )
        -> Result
    {
        let value = columns(of: element).dropFirst().first ?? 0..<0
        return withBytes(of: element) { body(UnsafeRawBufferPointer(rebasing: $0[value])) }
    }

    /// Returns the document in the value of a hash field.
    fileprivate func document(ofField element: Element) -> DocumentText? {
        withValue(ofField: element) { value in
            ValueForms(of: value) == .encoded
                ? DecodedValue(value).documentText : DocumentText(Array(value), .json)
        }
    }

    /// Returns whether the value of a hash field is an object or an array in any encoding. So may
    /// one that is unreadable, and taking it for a scalar would delete the other fields.
    fileprivate func mayBeContainer(_ element: Element) -> Bool {
        withValue(ofField: element) { value in
            guard ValueForms(of: value) == .encoded else { return JSONFilter.resemblesJSON(value) }
            let decoded = DecodedValue(value)
            return !decoded.failures.isEmpty || decoded.exceedsTranscodingLimit
                || decoded.content?.withUnsafeBytes(JSONFilter.resemblesJSON) == true
        }
    }
}
