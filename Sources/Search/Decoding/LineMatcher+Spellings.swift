import GrepvineDistCore

/// The choice of the text in which a value is searched (docs/design/documents.md).
extension LineMatcher {
    /// Whether the pattern matches the same lines whether or not quotation marks are escaped.
    package var ignoresEscapedQuotes: Bool { !finder.significantEscapes.contains(0x22, 0x22) }

    /// Returns the innermost layer that has a matching line, or else the decoded text, with its
    /// lines spelled so that they match. `isMatch` ignores the query's inversion.
    package mutating func text(of value: DecodedValue) -> (text: DecodedText, isMatch: Bool) {
        var chosen = (text: value.layers[value.layers.count - 1].text, isMatch: false)
        for (depth, layer) in value.layers.reversed().enumerated()
        where !layer.isCompressed || !query.options.inverted {
            let expansions = layer.expansions.filter {
                unsafe $0.bytes.withUnsafeBytes { unsafe hasMatchingLine($0) || respell($0) != nil }
            }
            var text =
                unsafe layer.text.bytes.withUnsafeBytes { unsafe respell($0, expansions) }
                ?? layer.text
            guard unsafe text.bytes.withUnsafeBytes({ unsafe hasMatchingLine($0) }) else {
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
            if query.options.inverted, depth > 0, !value.serializers.isEmpty {
                text = DecodedText(bytes: [], encodings: [])
            }
            chosen = (text, true)
            break
        }
        chosen.text.encodings.formUnion(value.failures)
        return chosen
    }

    /// Replaces the lines whose matches come from another spelling. Returns nil if there are none.
    ///
    /// - Parameter isProbe: Whether to return an empty text as soon as a line may be replaced.
    package mutating func respell(
        _ text: UnsafeRawBufferPointer, _ expansions: [DecodedText] = [], isProbe: Bool = false
    ) -> DecodedText? {
        if case .everyLine = finder.strategy { return nil }
        var result = DecodedText(bytes: [], encodings: [])
        var places = expansions.map { _ in -1 ..< -1 }
        var (next, copied) = (0, 0)
        // A probe may see only a slice of a document.
        var isAllJSON: Bool? = isProbe ? true : nil
        func isJSON(_ line: UnsafeRawBufferPointer) -> Bool {
            if isAllJSON == nil { isAllJSON = unsafe text.isJSONRecord }
            return unsafe isAllJSON == true || line.count < text.count && line.isJSONRecord
        }
        while next < text.count, !finder.isStopped {
            if expansions.isEmpty {
                guard let escape = unsafe firstEscape(in: text, from: next, isMatch: true) else {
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
            let isMatch = unsafe hasMatchingLine(line)
            if isMatch {
                guard needsMatches, unsafe !expansions.isEmpty || escapesMoveMatches(in: line),
                    unsafe !showsOriginals && (!expansions.isEmpty || line.contains(#"{""#.utf8))
                        || isJSON(line)
                else { continue }
                if isProbe { return result }
            }
            guard
                let spelling = unsafe spelling(
                    ofLine: range, in: text, isMatch: isMatch, zip(expansions, places))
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

    /// Whether the result depends on the matches within a line.
    private var needsMatches: Bool {
        !query.options.inverted && (query.output == .lines || query.output == .matchCounts)
    }

    private var showsOriginals: Bool { query.output == .lines && !query.options.decodesMatches }

    /// Returns whether a matching line must be unescaped for its matches. Ranges in the original do
    /// not justify that for the escapes of most log records: quotes, and a string's last line feed.
    private mutating func escapesMoveMatches(in line: UnsafeRawBufferPointer) -> Bool {
        var (start, hasEscape) = (0, !showsOriginals)
        while !hasEscape, let escape = unsafe firstEscape(in: line, from: start, isMatch: true) {
            let rest = unsafe line.part(escape + 1..<line.count)
            hasEscape = unsafe rest[0] != UInt8(ascii: "\"") && !rest.starts(with: #"n""#.utf8)
            start = escape + 2
        }
        guard hasEscape, let prefilter, let alphabet = finder.alphabet else { return hasEscape }
        return unsafe alphabet.hasEscape(near: prefilter, in: line)
    }

    /// Returns the spelling from which a line's matches are taken, or nil for the line itself.
    /// Base64 is decoded only if that gives more matches, so that a pattern can extract a token.
    private mutating func spelling(
        ofLine range: Range<Int>, in text: UnsafeRawBufferPointer, isMatch: Bool,
        _ expansions: Zip2Sequence<[DecodedText], [Range<Int>]>
    ) -> DecodedText? {
        let line = unsafe text.part(range)
        var best = unsafe unescapedMatch(line, isMatch: isMatch)
        best?.maps.insert(SourceMap(droppingFirst: range.lowerBound), at: 0)
        for (expansion, place) in expansions where best == nil || needsMatches {
            var other = unsafe expansion.bytes[place].withUnsafeBytes { other -> DecodedText? in
                guard other.count > 0, unsafe !other.elementsEqual(line) else { return nil }
                let isMatch = unsafe hasMatchingLine(other)
                return unsafe unescapedMatch(other, isMatch: isMatch)
                    ?? (isMatch ? DecodedText(copying: other) : nil)
            }
            guard let bytes = other?.bytes else { continue }
            if isMatch || best != nil {
                let count = unsafe matchRanges(in: best?.bytes ?? Array(line)).count
                guard matchRanges(in: bytes).count > count else { continue }
            }
            other?.encodings.formUnion(expansion.encodings)
            other?.maps.insert(
                contentsOf: expansion.maps + [SourceMap(droppingFirst: place.lowerBound)], at: 0)
            best = other
        }
        // A decoded NUL must not turn a matching text into a binary one.
        return isMatch && query.binary != .text && best?.bytes.contains(0) == true ? nil : best
    }

    /// Returns an unescaped spelling of a line that matches. Escapes are removed twice if the line
    /// has JSON within a string, or if nothing else matches.
    private mutating func unescapedMatch(_ line: UnsafeRawBufferPointer, isMatch: Bool)
        -> DecodedText?
    {
        guard unsafe firstEscape(in: line, from: 0, isMatch: isMatch) != nil,
            let once = unsafe JSONEscapes.unescaped(line)
        else { return nil }
        var match = unsafe once.withUnsafeBytes { unsafe hasMatchingLine($0) } ? once : nil
        var isNested = false
        if let twice = unsafe once.withUnsafeBytes({ unsafe JSONEscapes.unescaped($0) }),
            unsafe match == nil && !isMatch || line.contains(#"{\""#.utf8)
                || line.contains(#"[\""#.utf8),
            unsafe twice.withUnsafeBytes({ unsafe hasMatchingLine($0) })
        {
            (match, isNested) = (twice, true)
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
    private mutating func firstEscape(
        in text: UnsafeRawBufferPointer, from start: Int, isMatch: Bool
    ) -> Int? {
        let (escapes, checksLetters) = (finder.significantEscapes, isMatch && needsMatches)
        var next = start
        while let offset = unsafe JSONEscapes.first(
            in: text, from: next,
            where: { scalar, last in
                escapes.contains(scalar, last) || checksLetters && scalar != last
            }), let (scalar, end) = unsafe JSONEscapes.escape(in: text, at: offset)
        {
            // Most log records end with a line feed, which does not justify a search for ranges.
            let endsRecord = unsafe scalar == 10 && text[end...].first == UInt8(ascii: "\"")
            if unsafe !endsRecord || !showsOriginals || escapes.contains(scalar, text[end - 1]) {
                return offset
            }
            next = end
        }
        return nil
    }

    mutating func hasMatchingLine(_ text: UnsafeRawBufferPointer) -> Bool {
        guard query.endsLinesAtNUL, unsafe BinaryDetectionCutoff.firstNUL(in: text) != nil else {
            return unsafe finder.count(in: text, upTo: 1) > 0
        }
        return unsafe text.map { $0 == 0 ? 10 : $0 }.withUnsafeBytes {
            unsafe finder.count(in: $0, upTo: 1) > 0
        }
    }
}

/// The scalars whose JSON escapes can keep a pattern from matching. Lines without such an escape
/// need not be unescaped.
struct SignificantEscapes: Sendable {
    /// One bit for each ASCII scalar. The last also stands for all other scalars.
    private var bits: UInt128
    private let hasWordAssertions: Bool

    init(_ syntax: RegexAST) {
        // A backslash may begin another escape, and NUL may end a line.
        bits = 1 << 0x5c | 1
        hasWordAssertions = syntax.hasWordAssertions
        add(syntax)
    }

    private mutating func add(_ syntax: RegexAST) {
        switch syntax {
        case .empty, .look: break
        case .scalars(let set):
            for range in set.ranges.prefix(128) {
                for scalar in min(range.lowerBound, 127)...min(range.upperBound, 127) {
                    bits |= 1 << scalar
                }
            }
        case .concatenation(let items), .alternation(let items): for item in items { add(item) }
        case .repetition(let item, _, _, _): add(item)
        }
    }

    /// Returns whether an escape matters, given its scalar and its last byte. Word boundaries are
    /// wrong after an escape that ends in a letter or digit.
    @inline(__always)
    func contains(_ scalar: UInt32, _ last: UInt8) -> Bool {
        // A line feed becomes a symbol outside ASCII.
        bits &>> UInt128(scalar == 10 ? 127 : min(scalar, 127)) & 1 == 1
            || hasWordAssertions && last != UInt8(ascii: "\"") && last != UInt8(ascii: "/")
    }
}
