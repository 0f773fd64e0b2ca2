import GrepvineDistCore

/// The choice of the text in which a value is searched (design decision 0130).
extension LineMatcher {
    /// Whether the pattern matches the same lines whether or not quotation marks are escaped.
    package var ignoresEscapedQuotes: Bool { !finder.significantEscapes.contains(0x22, 0x22) }

    /// Returns the innermost layer that has a matching line, or else the decoded text, with its
    /// lines spelled so that they match. `isMatch` ignores the query's inversion.
    package mutating func text(of value: DecodedValue) -> (text: DecodedText, isMatch: Bool) {
        var chosen = (text: value.layers[value.layers.count - 1].text, isMatch: false)
        for layer in value.layers.reversed() where !layer.isCompressed || !query.options.inverted {
            let expansions = layer.expansions.filter {
                unsafe $0.bytes.withUnsafeBytes { unsafe hasMatchingLine($0) || respell($0) != nil }
            }
            var text =
                unsafe layer.text.bytes.withUnsafeBytes { unsafe respell($0, expansions) }
                ?? layer.text
            guard unsafe text.bytes.withUnsafeBytes({ unsafe hasMatchingLine($0) }) else {
                continue
            }
            text.encodings.formUnion(layer.text.encodings)
            chosen = (text, true)
            break
        }
        chosen.text.encodings.formUnion(value.failures)
        return chosen
    }

    /// Replaces the lines that match only in another spelling. Returns nil if there are none.
    package mutating func respell(_ text: UnsafeRawBufferPointer, _ expansions: [DecodedText] = [])
        -> DecodedText?
    {
        var result = DecodedText(bytes: [], encodings: [])
        var offsets = expansions.map { _ in 0 }
        var (start, copied) = (0, 0)
        while start < text.count, !finder.isStopped {
            if expansions.isEmpty {
                guard let escape = unsafe firstEscape(in: text, from: start) else { break }
                start = unsafe text.lineStart(of: escape, from: start)
            }
            let end = unsafe text.lineFeed(from: start, to: text.count)
            let line = unsafe text.part(start..<end)
            start = end + 1
            if expansions.isEmpty, unsafe hasMatchingLine(line) { continue }
            var spelling = unsafe unescapedMatch(line)
            for (index, expansion) in expansions.enumerated() {
                unsafe expansion.bytes.withUnsafeBytes {
                    let other = unsafe $0.part(
                        offsets[index]..<$0.lineFeed(from: offsets[index], to: $0.count))
                    offsets[index] += other.count + 1
                    guard spelling == nil, other.count > 0, unsafe !other.elementsEqual(line) else {
                        return
                    }
                    spelling =
                        unsafe hasMatchingLine(other)
                        ? DecodedText(copying: other) : unescapedMatch(other)
                    spelling?.encodings.formUnion(expansion.encodings)
                }
            }
            if let spelling, unsafe !hasMatchingLine(line) {
                unsafe result.bytes.append(raw: text.part(copied..<end - line.count))
                result.bytes += spelling.bytes
                result.encodings.formUnion(spelling.encodings)
                copied = end
            }
        }
        guard copied > 0 else { return nil }
        unsafe result.bytes.append(raw: text.part(copied..<text.count))
        return result
    }

    /// Returns the first unescaped spelling of a line that matches.
    private mutating func unescapedMatch(_ line: UnsafeRawBufferPointer) -> DecodedText? {
        guard unsafe firstEscape(in: line, from: 0) != nil else { return nil }
        var match: DecodedText?
        unsafe JSONEscapes.forEachSpelling(of: line) {
            guard match == nil, unsafe hasMatchingLine($0) else { return }
            match = unsafe DecodedText(copying: $0, encodings: .jsonEscapes)
        }
        return match
    }

    private mutating func firstEscape(in text: UnsafeRawBufferPointer, from start: Int) -> Int? {
        let escapes = finder.significantEscapes
        return unsafe JSONEscapes.first(in: text, from: start, where: escapes.contains)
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
