import GrepvineDistCore

/// Chooses the spelling in which each line of a text is searched: as it is stored, without its JSON
/// escapes, or with its base64 decoded (docs/design/documents.md).
///
/// A line is replaced only by a spelling that matches, so no matching line is lost.
struct LineSpeller: Sendable {
    /// Whether the result depends on the matches within a line.
    let needsMatches: Bool
    private let showsOriginals: Bool
    private let detectsBinary: Bool

    init(_ query: GrepQuery) {
        needsMatches =
            !query.options.inverted && (query.output == .lines || query.output == .matchCounts)
        showsOriginals = query.output == .lines && !query.options.decodesMatches
        detectsBinary = query.binary != .text
    }

    /// Replaces the lines whose matches come from another spelling. Returns nil if there are none.
    ///
    /// - Parameters:
    ///   - isProbe: Whether to return an empty text as soon as a line may be replaced.
    ///   - isKnownMatch: For a text of one line, whether it matches as it is; nil if unknown.
    func respell(
        _ text: UnsafeRawBufferPointer, _ expansions: [DecodedText], isProbe: Bool,
        isKnownMatch: Bool?, _ finder: inout LineFinder
    ) -> DecodedText? {
        if case .everyLine = finder.strategy { return nil }
        var result = DecodedText(bytes: [], encodings: [])
        var places = expansions.map { _ in -1 ..< -1 }
        var next = 0
        var copied = 0
        // A probe may see only a slice of a document.
        var isAllJSON: Bool? = isProbe ? true : nil
        func isJSON(_ line: UnsafeRawBufferPointer) -> Bool {
            if isAllJSON == nil { isAllJSON = unsafe text.isJSONRecord }
            return unsafe isAllJSON == true || line.count < text.count && line.isJSONRecord
        }
        while next < text.count, !finder.isStopped {
            if expansions.isEmpty {
                guard
                    let escape = unsafe firstEscape(
                        in: text, from: next, isMatch: true, finder.significantEscapes)
                else {
                    break
                }
                next = unsafe text.lineStart(of: escape, from: next)
            }
            let range = unsafe next..<text.lineFeed(from: next, to: text.count)
            let line = unsafe text.part(range)
            next = range.upperBound + 1
            for (index, expansion) in expansions.enumerated() {
                let start = places[index].upperBound + 1
                places[index] = unsafe expansion.bytes.withUnsafeBytes {
                    unsafe start..<$0.lineFeed(from: start, to: $0.count)
                }
            }
            let isMatch = unsafe isKnownMatch ?? finder.hasMatchingLine(line)
            guard unsafe isMatch || !expansions.isEmpty || finder.matchesNearEscapes(of: line)
            else {
                continue
            }
            if isMatch {
                guard needsMatches,
                    unsafe !expansions.isEmpty || escapesMoveMatches(in: line, &finder),
                    unsafe !showsOriginals && (!expansions.isEmpty || line.contains(#"{""#.utf8))
                        || isJSON(line)
                else { continue }
                if isProbe { return result }
            }
            guard
                let spelling = unsafe spelling(
                    ofLine: range, in: text, isMatch: isMatch, zip(expansions, places), &finder)
            else { continue }
            if isProbe { return result }
            unsafe result.bytes.append(raw: text.part(copied..<range.lowerBound))
            if showsOriginals, unsafe isJSON(line) {
                let place = result.bytes.count..<result.bytes.count + spelling.bytes.count
                result.originals.append(
                    OriginalLine(
                        bytes: unsafe Array(line), offset: range.lowerBound, place: place,
                        maps: spelling.maps))
            }
            result.bytes += spelling.bytes
            result.encodings.formUnion(spelling.encodings)
            copied = range.upperBound
        }
        guard copied > 0 else { return nil }
        unsafe result.bytes.append(raw: text.part(copied..<text.count))
        return result
    }

    /// Returns whether a matching line must be unescaped for its matches. Ranges in the original do
    /// not justify that for the escapes of most log records: quotes, and a string's last line feed.
    private func escapesMoveMatches(in line: UnsafeRawBufferPointer, _ finder: inout LineFinder)
        -> Bool
    {
        var start = 0
        var hasEscape = !showsOriginals
        while !hasEscape,
            let escape = unsafe firstEscape(
                in: line, from: start, isMatch: true, finder.significantEscapes)
        {
            let rest = unsafe line.part(escape + 1..<line.count)
            hasEscape = unsafe rest[0] != UInt8(ascii: "\"") && !rest.starts(with: #"n""#.utf8)
            start = escape + 2
        }
        guard hasEscape, let prefilter = finder.prefilter, let alphabet = finder.alphabet else {
            return hasEscape
        }
        return unsafe alphabet.hasEscape(near: prefilter, in: line)
    }

    /// Returns the spelling from which a line's matches are taken, or nil for the line itself.
    /// Base64 is decoded only if that gives more matches, so that a pattern can extract a token.
    private func spelling(
        ofLine range: Range<Int>, in text: UnsafeRawBufferPointer, isMatch: Bool,
        _ expansions: Zip2Sequence<[DecodedText], [Range<Int>]>, _ finder: inout LineFinder
    ) -> DecodedText? {
        let line = unsafe text.part(range)
        var best = unsafe unescapedMatch(line, isMatch: isMatch, &finder)
        best?.maps.insert(SourceMap(droppingFirst: range.lowerBound), at: 0)
        for (expansion, place) in expansions where best == nil || needsMatches {
            var other = unsafe expansion.bytes[place].withUnsafeBytes { other -> DecodedText? in
                guard other.count > 0, unsafe !other.elementsEqual(line) else { return nil }
                let isMatch = unsafe finder.hasMatchingLine(other)
                return unsafe unescapedMatch(other, isMatch: isMatch, &finder)
                    ?? (isMatch ? DecodedText(copying: other) : nil)
            }
            guard let bytes = other?.bytes else { continue }
            if isMatch || best != nil {
                let count = unsafe finder.matchRanges(in: best?.bytes ?? Array(line)).count
                guard finder.matchRanges(in: bytes).count > count else { continue }
            }
            other?.encodings.formUnion(expansion.encodings)
            other?.maps.insert(
                contentsOf: expansion.maps + [SourceMap(droppingFirst: place.lowerBound)], at: 0)
            best = other
        }
        // A decoded NUL must not turn a matching text into a binary one.
        return isMatch && detectsBinary && best?.bytes.contains(0) == true ? nil : best
    }

    /// Returns an unescaped spelling of a line that matches. Escapes are removed twice if the line
    /// has JSON within a string, or if nothing else matches.
    private func unescapedMatch(
        _ line: UnsafeRawBufferPointer, isMatch: Bool, _ finder: inout LineFinder
    )
        -> DecodedText?
    {
        guard
            unsafe firstEscape(in: line, from: 0, isMatch: isMatch, finder.significantEscapes)
                != nil,
            let once = unsafe JSONEscapes.unescaped(line)
        else { return nil }
        var match = unsafe once.withUnsafeBytes { unsafe finder.hasMatchingLine($0) } ? once : nil
        var isNested = false
        if let twice = unsafe once.withUnsafeBytes({ unsafe JSONEscapes.unescaped($0) }),
            unsafe match == nil && !isMatch || line.contains(#"{\""#.utf8)
                || line.contains(#"[\""#.utf8),
            unsafe twice.withUnsafeBytes({ unsafe finder.hasMatchingLine($0) })
        {
            match = twice
            isNested = true
        }
        guard let match else { return nil }
        var text = DecodedText(bytes: match, encodings: .jsonEscapes)
        if showsOriginals {
            text.maps = [unsafe SourceMap(unescaping: line)]
            if isNested {
                text.maps.append(unsafe once.withUnsafeBytes(SourceMap.init(unescaping:)))
            }
        }
        return text
    }

    /// Returns the next escape that may hide a match, or become part of one if the text matches.
    private func firstEscape(
        in text: UnsafeRawBufferPointer, from start: Int, isMatch: Bool,
        _ escapes: SignificantEscapes
    ) -> Int? {
        let checksLetters = isMatch && needsMatches
        return unsafe JSONEscapes.first(in: text, from: start) { escape in
            if unsafe escapes.contains(escape, in: text) { return true }
            let last = unsafe text[escape.end - 1]
            guard checksLetters, escape.scalar != last, escapes.mayMatchSpelling(of: last) else {
                return false
            }
            // Most log records end with a line feed, which does not justify a search for ranges.
            return unsafe !showsOriginals || escape.scalar != 10
                || text[escape.end...].first != UInt8(ascii: "\"")
        }
    }
}
