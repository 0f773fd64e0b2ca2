import GrepvineDistCore

/// Finds the matching lines of a document with the cheapest strategy that the pattern allows: a
/// prefilter alone, a prefilter whose candidates the automaton verifies, or the automaton alone.
struct LineFinder: Sendable {
    /// The search strategy chosen for a pattern.
    enum Strategy {
        case everyLine
        /// Every candidate is a match of the prefilter's length.
        case exact(Prefilter)
        case prefiltered(Prefilter)
        case automaton
        case list(LiteralList)
    }

    private(set) var strategy: Strategy
    /// The sequences from which `adapt` chooses those of the prefilter.
    private var choices: [ByteSequences] = []
    private(set) lazy var serializedPrefilter = SerializedPrefilter(choices)
    private(set) var alphabet: MatchAlphabet?
    private let endsLinesWithCRLF: Bool
    private let endsLinesAtNUL: Bool
    /// Whether the pattern is empty, and so matches at every offset.
    private let isEmptyPattern: Bool
    /// Whether the query filters content. An empty pattern then only means that it has no pattern.
    private let hasFilter: Bool
    private let maxMatchLength: Int?
    /// Whether the pattern has no look-around assertions, so that a match does not depend on the
    /// surrounding bytes.
    private(set) var hasNoAssertions: Bool
    private(set) var significantEscapes: SignificantEscapes
    private let automaton: GlushkovNFA
    /// The lazy DFA, or nil if the search strategy never needs it.
    private var dfa: LazyDFA?
    private var nfa: BitParallelNFA?
    private var spanFinder: MatchSpanFinder?
    /// The number of false candidates that the prefilter reported in `prefilteredBytes` bytes. A
    /// prefilter that reports most lines only costs time and is bypassed.
    private var candidateLines = 0
    private var prefilteredBytes = 0
    var poller = CancellationPoller()
    /// Storage that `HitLineIterator` reuses for every document.
    var spareOffsets: [Int] = []
    /// The result of the last call of `findSpans`.
    var spans = PackedMatches()

    var prefilter: Prefilter? {
        switch strategy {
        case .exact(let prefilter), .prefiltered(let prefilter): prefilter
        case .everyLine, .automaton, .list: nil
        }
    }

    /// Work counters of the automata, for tests of the complexity bounds.
    struct Work: Hashable, Sendable {
        var dfa = LazyDFA.Work()
        var simulatedScalars = 0
        var hasGivenUp = false
    }

    var work: Work {
        Work(
            dfa: dfa?.work ?? .init(), simulatedScalars: nfa?.scalars ?? 0,
            hasGivenUp: hasGivenUp)
    }

    /// A cache that has been flushed keeps its capacity.
    var cacheBytes: Int {
        let forward = dfa.map { $0.work.flushes > 0 ? $0.maxCacheBytes : $0.cacheBytes }
        return (forward ?? 0) + (spanFinder?.cacheBytes ?? 0)
    }

    /// Limits the DFA's cache to its share among `count` finders.
    mutating func shareCache(among count: Int) { dfa?.maxCacheBytes = LazyDFA.cacheLimit / count }

    /// Whether the lazy DFA has been abandoned for the slower NFA.
    var hasGivenUp: Bool { dfa?.hasGivenUp ?? false }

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
        let list = query.hasLongPattern ? LiteralList(query) : nil
        // Beside a list, the automaton matches nothing.
        try self.init(
            list == nil ? PatternParser.syntax(of: query) : .scalars(.none),
            endsLinesWithCRLF: query.options.endsLinesWithCRLF,
            endsLinesAtNUL: query.endsLinesAtNUL, hasFilter: query.filter.examinesContent)
        guard let list else { return }
        (strategy, choices, hasNoAssertions) = (.list(list), [], list.looks.start.isEmpty)
        significantEscapes = SignificantEscapes(.scalars(.all))
    }

    /// Creates a finder of the lines that match any of several patterns.
    init(anyOf patterns: [RegexAST]) throws(PatternError) {
        try self.init(
            .alternation(patterns), endsLinesWithCRLF: false, endsLinesAtNUL: false,
            hasFilter: false)
    }

    private init(_ syntax: RegexAST, endsLinesWithCRLF: Bool, endsLinesAtNUL: Bool, hasFilter: Bool)
        throws(PatternError)
    {
        (self.endsLinesWithCRLF, self.hasFilter) = (endsLinesWithCRLF, hasFilter)
        self.endsLinesAtNUL = endsLinesAtNUL
        isEmptyPattern =
            !syntax.hasAssertions && syntax.maxMatchLength == 0
            && RequiredLiterals(syntax).exact == [.empty]
        maxMatchLength = syntax.maxMatchLength
        hasNoAssertions = !syntax.hasAssertions
        significantEscapes = SignificantEscapes(syntax)
        automaton = try GlushkovNFA(syntax)
        alphabet = MatchAlphabet(syntax)
        let required = RequiredByteSequences(syntax)
        if automaton.matchesEveryLine {
            strategy = .everyLine
        } else if let sequence = required.equivalent {
            (choices, strategy) = ([sequence], .exact(Prefilter(sequence)))
        } else {
            choices = Prefilter.choices(required, of: syntax)
            strategy = choices.first.map { .prefiltered(Prefilter($0)) } ?? .automaton
            dfa = try LazyDFA(automaton)
        }
    }

    /// Chooses the prefilter, and the bytes that it probes, by how rare they are in `sample`.
    mutating func adapt(to sample: ByteSample) {
        guard let prefilter = sample.bestPrefilter(among: choices) else { return }
        strategy = dfa == nil ? .exact(prefilter) : .prefiltered(prefilter)
        (candidateLines, prefilteredBytes) = (0, 0)
    }

    /// The result of a search for the next matching line.
    private enum Step {
        case none
        /// An offset in the line.
        case match(Int)
        /// No line before this offset matches, and the rest is long enough for the DFA's lanes.
        case lanes(from: Int)
    }

    /// Searches some lines from `start`, which must be a line start, and appends one offset in each
    /// matching line. Returns the start of the first line not searched, or the end of the text if
    /// the search was stopped.
    mutating func appendMatches(
        in bytes: UnsafeRawBufferPointer, from start: Int, to offsets: inout [Int]
    ) -> Int {
        switch unsafe step(in: bytes, from: start) {
        case .none: return bytes.count
        case .match(let offset):
            offsets.append(offset)
            return unsafe min(bytes.count, bytes.lineFeed(from: offset, to: bytes.count) + 1)
        case .lanes(let start): return unsafe appendByLanes(in: bytes, from: start, to: &offsets)
        }
    }

    /// Counts the matching lines, up to `limit`, without locating their starts.
    mutating func count(in bytes: UnsafeRawBufferPointer, upTo limit: Int) -> Int {
        var (count, index) = (0, 0)
        while count < limit, index < bytes.count {
            switch unsafe step(in: bytes, from: index) {
            case .none: return count
            case .match(let offset):
                count += 1
                if count < limit {
                    index = unsafe bytes.lineFeed(from: offset, to: bytes.count) + 1
                }
            case .lanes(let start):
                var offsets: [Int] = []
                index = unsafe appendByLanes(in: bytes, from: start, to: &offsets)
                count = min(limit, count + offsets.count)
            }
        }
        return count
    }

    @inline(__always)
    private mutating func step(in bytes: UnsafeRawBufferPointer, from start: Int) -> Step {
        if poller.isStopped { return .none }
        switch strategy {
        case .everyLine: return .match(start)
        case .exact(let scanner):
            return unsafe scanner.first(in: bytes, from: start, to: bytes.count).map(Step.match)
                ?? .none
        case .prefiltered: return unsafe stepByPrefilter(in: bytes, from: start)
        case .automaton: return unsafe stepByAutomaton(in: bytes, from: start)
        case .list(let list):
            return unsafe list.first(in: bytes, from: start, &poller).map { .match($0.lowerBound) }
                ?? .none
        }
    }

    /// Scans for the next matching line with the prefilter, falling back to the automaton when the
    /// prefilter reports too many candidates.
    private mutating func stepByPrefilter(in bytes: UnsafeRawBufferPointer, from start: Int) -> Step
    {
        var index = start
        while candidateLines < 64 || candidateLines * 64 < prefilteredBytes {
            guard case .prefiltered(let prefilter) = strategy,
                let offset = unsafe prefilter.first(in: bytes, from: index, to: bytes.count)
            else {
                prefilteredBytes += bytes.count - index
                return .none
            }
            let (isMatch, next) = unsafe verify(around: offset, in: bytes, from: start)
            prefilteredBytes += next - index
            if isMatch { return .match(offset) }
            candidateLines += 1
            guard next < bytes.count, poller.shouldContinue(after: next - index) else {
                return .none
            }
            index = next
        }
        candidateLines -= 1
        return unsafe stepByAutomaton(in: bytes, from: bytes.lineStart(of: index, from: start))
    }

    /// Verifies a prefilter candidate at `offset`. `next` is where the search resumes: after the
    /// line, or just after the candidate if only the bytes around it were checked. `start` must be
    /// a line start.
    private mutating func verify(
        around offset: Int, in bytes: UnsafeRawBufferPointer, from start: Int
    ) -> (isMatch: Bool, next: Int) {
        if let range = unsafe alphabet?.context(of: offset, in: bytes, start..<bytes.count) {
            let match = unsafe firstByAutomaton(
                in: bytes, from: range.lowerBound, to: range.upperBound)
            return (match != nil, range.upperBound)
        }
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
        return (unsafe firstByAutomaton(in: bytes, from: first, to: end) != nil, offset + 1)
    }

    /// Searches with the automaton alone. Small texts, and patterns on which the lazy DFA gave up,
    /// are searched one matching line at a time.
    private mutating func stepByAutomaton(in bytes: UnsafeRawBufferPointer, from start: Int) -> Step
    {
        if bytes.count - start >= LazyDFA.minBytesForLanes, dfa?.hasGivenUp == false {
            return .lanes(from: start)
        }
        return unsafe firstByAutomaton(in: bytes, from: start, to: bytes.count).map(Step.match)
            ?? .none
    }

    /// Searches some lines of a large text with the DFA, in four interleaved lanes.
    private mutating func appendByLanes(
        in bytes: UnsafeRawBufferPointer, from start: Int, to offsets: inout [Int]
    ) -> Int {
        let middle = min(bytes.count, start + LazyDFA.maxBytesForLanes)
        let end = unsafe min(bytes.count, bytes.lineFeed(from: middle, to: bytes.count) + 1)
        let count = offsets.count
        if unsafe dfa?.appendMatches(in: bytes, from: start, to: end, offsets: &offsets, &poller)
            == true
        {
            return end
        }
        offsets.removeSubrange(count...)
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
        guard start < end else {
            return unsafe automaton.matchesEveryLine || simulate(bytes, from: start, to: end) != nil
        }
        return unsafe count(in: UnsafeRawBufferPointer(rebasing: bytes[start..<end]), upTo: 1) > 0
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
        spans.removeAll()
        if case .exact(let scanner) = strategy {
            var index = start
            while let offset = unsafe scanner.first(in: bytes, from: index, to: end) {
                spans.append(offset - start..<offset - start + scanner.length)
                index = offset + scanner.length
            }
            return
        }
        if case .list(let list) = strategy {
            let line = unsafe UnsafeRawBufferPointer(rebasing: bytes[start..<end])
            var index = 0
            while let match = unsafe list.first(in: line, from: index, &poller) {
                spans.append(match)
                index = match.upperBound
            }
            return
        }
        if isEmptyPattern {
            if hasFilter { return }
            for offset in 0...end - start { spans.append(offset..<offset) }
            return
        }
        if spanFinder == nil { spanFinder = MatchSpanFinder(automaton) }
        guard case .prefiltered(let prefilter) = strategy, let alphabet else {
            unsafe spanFinder?.find(&spans, in: bytes, start..<end, origin: start, &poller)
            return
        }
        var index = start
        while !isStopped, let offset = unsafe prefilter.first(in: bytes, from: index, to: end) {
            let range = unsafe alphabet.context(of: offset, in: bytes, start..<end)
            unsafe spanFinder?.find(&spans, in: bytes, range, origin: start, &poller)
            index = range.upperBound
        }
    }
}

/// Searches of a whole text, in which a NUL byte ends a line if the query says so.
extension LineFinder {
    mutating func hasMatchingLine(_ text: UnsafeRawBufferPointer) -> Bool {
        guard endsLinesAtNUL, unsafe BinaryDetectionCutoff.firstNUL(in: text) != nil else {
            return unsafe count(in: text, upTo: 1) > 0
        }
        return unsafe text.map { $0 == 0 ? 10 : $0 }.withUnsafeBytes {
            unsafe count(in: $0, upTo: 1) > 0
        }
    }

    /// Returns the ranges of the matches in all lines, in ascending order.
    mutating func matchRanges(in text: [UInt8]) -> PackedMatches {
        unsafe splitAtNUL(text).withUnsafeBytes { bytes in
            var lines = HitLineIterator(isInverted: false)
            var ranges = PackedMatches()
            while let line = unsafe lines.next(in: bytes, &self) {
                let start = line.lowerBound
                unsafe findSpans(in: bytes, from: start, to: line.upperBound)
                spans.forEachRange {
                    ranges.append(start + $0.lowerBound..<start + $0.upperBound)
                }
            }
            return ranges
        }
    }

    func splitAtNUL(_ text: [UInt8]) -> [UInt8] {
        endsLinesAtNUL && text.contains(0) ? text.map { $0 == 0 ? 10 : $0 } : text
    }
}
