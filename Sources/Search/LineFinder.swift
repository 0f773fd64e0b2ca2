import GrepvineDistCore

/// Finds the matching lines of a document with the cheapest strategy that the pattern allows: a
/// plain literal search, a prefilter whose candidate lines the automaton verifies, or the automaton
/// alone.
struct LineFinder: Sendable {
    /// The search strategy chosen for a pattern.
    enum Strategy {
        case everyLine
        case literal(Literal, LiteralScanner)
        case prefiltered(Prefilter)
        case automaton
    }

    /// A fast scanner for bytes that every match must contain. It yields candidates for the
    /// automaton to verify.
    enum Prefilter: Sendable {
        case literals(LiteralScanner)
        case byteSequence(ByteSequenceScanner)

        /// The maximum number of bytes that the prefilter needs to recognise a candidate.
        var maxLength: Int {
            switch self {
            case .literals(let scanner): scanner.maxLength
            case .byteSequence(let scanner): scanner.maxLength
            }
        }

        func first(in bytes: UnsafeRawBufferPointer, from start: Int, to end: Int) -> Int? {
            switch self {
            case .literals(let scanner): unsafe scanner.first(in: bytes, from: start, to: end)
            case .byteSequence(let scanner): unsafe scanner.first(in: bytes, from: start, to: end)
            }
        }
    }

    let strategy: Strategy
    private let endsLinesWithCRLF: Bool
    private let maxMatchLength: Int?
    /// Whether the pattern has no look-around assertions, so that a match does not depend on the
    /// surrounding bytes.
    let hasNoAssertions: Bool
    /// Whether the bytes that the literal search or the prefilter looks for can include a tab or a
    /// backslash, which collections store in escaped form.
    let seeksEscapedBytes: Bool
    private let automaton: GlushkovNFA
    /// The lazy DFA, or nil if the search strategy never needs it.
    private var dfa: LazyDFA?
    private var nfa: BitParallelNFA?
    private var spanFinder: MatchSpanFinder?
    /// The number of candidates that the prefilter reported in `prefilteredBytes` bytes. A
    /// prefilter that reports most lines only costs time and is bypassed.
    private var candidateLines = 0
    private var prefilteredBytes = 0
    private var poller = CancellationPoller()
    /// Storage that `HitLineIterator` reuses for every document.
    var spareOffsets: [Int] = []
    /// The result of the last call of `findSpans`.
    private(set) var spans: [Range<Int>] = []

    /// Work counters of the automata, for tests of the complexity bounds.
    struct Work: Hashable, Sendable {
        var dfa = LazyDFA.Work()
        var simulatedScalars = 0
        var hasGivenUp = false
    }

    var work: Work {
        Work(
            dfa: dfa?.work ?? .init(), simulatedScalars: nfa?.scalars ?? 0,
            hasGivenUp: dfa?.hasGivenUp ?? false)
    }

    /// A callback that is polled periodically, also within a document, and returns true to stop the
    /// search.
    var shouldStop: (() -> Bool)? {
        get { poller.shouldStop }
        set { poller.shouldStop = newValue }
    }

    /// Whether `shouldStop` returned true. Results since then are incomplete.
    var isStopped: Bool { poller.isStopped }

    mutating func pollStop() -> Bool {
        !poller.shouldContinue(after: CancellationPoller.pollInterval)
    }

    init(_ query: GrepQuery) throws(PatternError) {
        let syntax = try PatternParser.syntax(of: query)
        endsLinesWithCRLF = query.options.endsLinesWithCRLF
        maxMatchLength = syntax.maxMatchLength
        hasNoAssertions = !syntax.hasAssertions
        automaton = try GlushkovNFA(syntax)
        var byteSets: [ByteSet] = []
        if automaton.matchesEveryLine {
            strategy = .everyLine
        } else if let literal = syntax.exactLiteral {
            strategy = .literal(literal, LiteralScanner([literal]))
            byteSets = literal.byteSets
        } else {
            strategy =
                Self.prefilter(for: syntax, &byteSets).map(Strategy.prefiltered) ?? .automaton
            dfa = try LazyDFA(automaton)
        }
        seeksEscapedBytes = byteSets.contains { $0.contains(9) || $0.contains(UInt8(ascii: "\\")) }
    }

    /// The minimum rarity score (see `ByteFrequency`) of a prefilter literal. A more common literal
    /// occurs in too many lines to be worth scanning for.
    private static let minRarity = 105

    /// A prefilter for a sequence of byte sets is slower than one for literals, so it is chosen
    /// only if its matches are this many times rarer.
    private static let byteSequenceCost = 4.0

    /// Chooses the pattern's prefilter, and sets `byteSets` to the bytes that it looks for.
    private static func prefilter(for syntax: RegexAST, _ byteSets: inout [ByteSet]) -> Prefilter? {
        let byteSequence = RequiredByteSequence(syntax).best
        if let literals = RequiredLiterals(syntax).required,
            literals.count <= LiteralScanner.maxLiterals,
            literals.allSatisfy({ $0.rarity >= minRarity }),
            literals.reduce(0, { $0 + ByteSequenceScanner.frequency(of: $1.byteSets) })
                < byteSequenceCost * ByteSequenceScanner.frequency(of: byteSequence)
        {
            byteSets = literals.flatMap(\.byteSets)
            return .literals(LiteralScanner(literals))
        }
        byteSets = byteSequence
        return ByteSequenceScanner(byteSequence).map(Prefilter.byteSequence)
    }

    /// Searches some lines from `start`, which must be a line start, and appends one offset in each
    /// matching line. Returns the start of the first line not searched, or the end of the text if
    /// the search was stopped.
    mutating func appendMatches(
        in bytes: UnsafeRawBufferPointer, from start: Int, to offsets: inout [Int]
    ) -> Int {
        if poller.isStopped { return bytes.count }
        switch strategy {
        case .everyLine: offsets.append(start)
        case .literal(_, let scanner):
            guard let offset = unsafe scanner.first(in: bytes, from: start, to: bytes.count) else {
                return bytes.count
            }
            offsets.append(offset)
        case .prefiltered(let prefilter):
            let end = unsafe appendByPrefilter(prefilter, in: bytes, from: start, to: &offsets)
            guard let end else { break }
            return end
        case .automaton: return unsafe appendByAutomaton(in: bytes, from: start, to: &offsets)
        }
        let offset = offsets[offsets.count - 1]
        return unsafe min(bytes.count, bytes.lineFeed(from: offset, to: bytes.count) + 1)
    }

    /// Counts the matching lines if the pattern is a plain literal. Returns nil otherwise.
    func count(in bytes: UnsafeRawBufferPointer, upTo limit: Int) -> Int? {
        guard case .literal(_, let scanner) = strategy else { return nil }
        return unsafe scanner.lines(in: bytes, from: 0, upTo: limit)
    }

    /// Scans for the next matching line with the prefilter, falling back to the automaton when the
    /// prefilter reports too many candidates. Returns nil if it confirmed a candidate and appended
    /// its offset, and otherwise the offset at which to resume.
    private mutating func appendByPrefilter(
        _ prefilter: Prefilter, in bytes: UnsafeRawBufferPointer, from start: Int,
        to offsets: inout [Int]
    ) -> Int? {
        var index = start
        while candidateLines < 64 || candidateLines * 128 < prefilteredBytes {
            guard let offset = unsafe prefilter.first(in: bytes, from: index, to: bytes.count)
            else {
                prefilteredBytes += bytes.count - index
                return bytes.count
            }
            let (isMatch, next) = unsafe verify(around: offset, in: bytes, from: start)
            candidateLines += 1
            prefilteredBytes += next - index
            if isMatch {
                offsets.append(offset)
                return nil
            }
            guard next < bytes.count, poller.shouldContinue(after: next - index) else {
                return bytes.count
            }
            index = next
        }
        index = unsafe bytes.lineStart(of: index, from: start)
        candidateLines -= 1
        return unsafe appendByAutomaton(in: bytes, from: index, to: &offsets)
    }

    /// Verifies a prefilter candidate at `offset`. `next` is where the search resumes: after the
    /// line, or just after the candidate if only the bytes around it were checked. `start` must be
    /// a line start.
    mutating func verify(
        around offset: Int, in bytes: UnsafeRawBufferPointer, from start: Int
    ) -> (isMatch: Bool, next: Int) {
        guard hasNoAssertions, let maxMatchLength else {
            let end = unsafe bytes.lineFeed(from: offset, to: bytes.count)
            let first = unsafe bytes.lineStart(of: offset, from: start)
            return (unsafe firstByAutomaton(in: bytes, from: first, to: end) != nil, end + 1)
        }
        // A match that includes the candidate lies within `maxMatchLength` bytes of it.
        let last = min(bytes.count, offset + maxMatchLength)
        let end = unsafe bytes.lineFeed(from: offset, to: last)
        var first = unsafe bytes.lineStart(of: offset, from: max(start, offset - maxMatchLength))
        while first > start, unsafe bytes[first] & 0xc0 == 0x80 { first -= 1 }
        guard unsafe firstByAutomaton(in: bytes, from: first, to: end) != nil else {
            return (false, offset + 1)
        }
        return (true, unsafe bytes.lineFeed(from: end, to: bytes.count) + 1)
    }

    /// Searches with the automaton alone. Large texts are searched in four interleaved lanes. Small
    /// texts, and patterns on which the lazy DFA gave up, are searched one matching line at a time.
    private mutating func appendByAutomaton(
        in bytes: UnsafeRawBufferPointer, from start: Int, to offsets: inout [Int]
    ) -> Int {
        let rest = bytes.count - start
        if rest >= LazyDFA.minBytesForLanes, dfa?.hasGivenUp == false {
            let middle = start + min(rest, LazyDFA.maxBytesForLanes)
            let end = unsafe min(bytes.count, bytes.lineFeed(from: middle, to: bytes.count) + 1)
            let count = offsets.count
            if unsafe dfa?.appendMatches(
                in: bytes, from: start, to: end, offsets: &offsets, &poller) == true
            {
                return end
            }
            offsets.removeSubrange(count...)
        }
        guard let offset = unsafe firstByAutomaton(in: bytes, from: start, to: bytes.count) else {
            return bytes.count
        }
        offsets.append(offset)
        return unsafe min(bytes.count, bytes.lineFeed(from: offset, to: bytes.count) + 1)
    }

    /// Returns whether the single line `start..<end` matches.
    mutating func matches(
        _ bytes: UnsafeRawBufferPointer, lineFrom start: Int, to end: Int
    ) -> Bool {
        var offsets: [Int] = []
        guard start < end else {
            return unsafe automaton.matchesEveryLine || simulate(bytes, from: start, to: end) != nil
        }
        _ = unsafe appendMatches(
            in: UnsafeRawBufferPointer(rebasing: bytes[start..<end]), from: 0, to: &offsets)
        return !offsets.isEmpty
    }

    mutating func firstByAutomaton(
        in bytes: UnsafeRawBufferPointer, from start: Int, to end: Int
    ) -> Int? {
        // An empty line has no byte for the DFA to read, so use the NFA.
        if start == end { return unsafe simulate(bytes, from: start, to: end) }
        switch unsafe dfa?.firstMatch(in: bytes, from: start, to: end, &poller) {
        case nil, .some(.none): return nil
        case .match(let offset): return offset
        case .gaveUp(let offset):
            let lineStart = unsafe bytes.lineStart(of: offset, from: start)
            return unsafe simulate(bytes, from: lineStart, to: end)
        }
    }

    private mutating func simulate(
        _ bytes: UnsafeRawBufferPointer, from start: Int, to end: Int
    ) -> Int? {
        if nfa == nil { nfa = BitParallelNFA(automaton) }
        var index = start
        repeat {
            let lineEnd = unsafe bytes.lineFeed(from: index, to: end)
            if unsafe nfa?.matches(bytes, from: index, to: lineEnd, &poller) == true {
                return index
            }
            index = lineEnd + 1
        } while index < end && !poller.isStopped
        return nil
    }

    /// Sets `spans` to the match ranges in the line `start..<lineEnd`, relative to `start`.
    mutating func findSpans(in bytes: UnsafeRawBufferPointer, from start: Int, to lineEnd: Int) {
        // A carriage return that belongs to the line terminator is never part of a match.
        let hasReturn = unsafe endsLinesWithCRLF && lineEnd > start && bytes[lineEnd - 1] == 13
        let end = hasReturn ? lineEnd - 1 : lineEnd
        if case .literal(let literal, let scanner) = strategy {
            spans.removeAll(keepingCapacity: true)
            var index = start
            while let offset = unsafe scanner.first(in: bytes, from: index, to: end) {
                spans.append(offset - start..<offset - start + literal.bytes.count)
                index = offset + literal.bytes.count
            }
            return
        }
        if spanFinder == nil { spanFinder = MatchSpanFinder(automaton) }
        spans = unsafe spanFinder?.spans(in: bytes, from: start, to: end, &poller) ?? []
    }
}
