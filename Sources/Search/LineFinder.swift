import GrepvineDistCore

/// Finds the matching lines of a document with the cheapest strategy that the pattern allows: a
/// prefilter alone, a prefilter whose candidates the automaton verifies, or the automaton alone.
struct LineFinder: Sendable {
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
    private var chosen = 0
    private(set) lazy var serializedPrefilter = SerializedPrefilter(choices)
    private(set) var alphabet: MatchAlphabet?
    private let endsLinesWithCRLF: Bool
    private let endsLinesAtNUL: Bool
    /// Whether the pattern is empty, and so matches at every offset.
    private let isEmptyPattern: Bool
    /// Whether the query filters content. An empty pattern then only means that it has no pattern.
    private let hasFilter: Bool
    private let maxMatchLength: Int?
    private let minMatchLength: Int
    private let fixedMatchLength: Int?
    /// Whether the pattern has no look-around assertions, so that a match does not depend on the
    /// surrounding bytes.
    private(set) var hasNoAssertions: Bool
    private(set) var significantEscapes: SignificantEscapes
    private let automaton: GlushkovNFA
    /// The lazy DFA, or nil if the search strategy never needs it.
    private(set) var dfa: LazyDFA?
    private(set) var nfa: BitParallelNFA?
    private var spanFinder: MatchSpanFinder?
    /// The number of false candidates that the prefilter reported in `prefilteredBytes` bytes. A
    /// prefilter that reports most lines only costs time and is bypassed.
    private var candidateLines = 0
    private var prefilteredBytes = 0
    var poller = CancellationPoller()
    /// Storage that `HitLineIterator` reuses for every document.
    var spareOffsets: [Int] = []
    private var excerpt: [UInt8] = []
    /// The result of the last call of `findSpans`.
    var spans = PackedMatches()

    var prefilter: Prefilter? {
        switch strategy {
        case .exact(let prefilter), .prefiltered(let prefilter): prefilter
        case .everyLine, .automaton, .list: nil
        }
    }

    /// The approximate memory of the compiled pattern in bytes, without its caches.
    var compiledBytes: Int {
        if case .list(let list) = strategy { return list.footprint }
        return 16 * automaton.transitions.count + 128 * automaton.positionCount
            + (dfa?.decoderBytes ?? 0)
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

    /// Whether `poller.shouldStop` returned true. Results since then are incomplete.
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
        strategy = .list(list)
        choices = []
        hasNoAssertions = list.looks.start.isEmpty
        significantEscapes = SignificantEscapes(
            .repetition(.scalars(.all), minCount: 1, maxCount: nil, isLazy: false))
    }

    init(
        _ syntax: RegexAST, endsLinesWithCRLF: Bool = false, endsLinesAtNUL: Bool = false,
        hasFilter: Bool = false
    ) throws(PatternError) {
        self.endsLinesWithCRLF = endsLinesWithCRLF
        self.hasFilter = hasFilter
        self.endsLinesAtNUL = endsLinesAtNUL
        minMatchLength = syntax.minMatchLength
        maxMatchLength = syntax.maxMatchLength
        fixedMatchLength = syntax.fixedMatchLength
        hasNoAssertions = !syntax.hasAssertions
        isEmptyPattern = hasNoAssertions && maxMatchLength == 0 && syntax.isNullable
        significantEscapes = SignificantEscapes(syntax)
        automaton = try GlushkovNFA(syntax)
        alphabet = MatchAlphabet(syntax)
        let required = RequiredByteSequences(syntax)
        if automaton.matchesEveryLine {
            strategy = .everyLine
        } else if let sequences = required.equivalent {
            let prefilter = Prefilter(sequences, isExact: true)
            let hasOneLength = sequences.sequences.count == 1 && sequences.exceptions.isEmpty
            choices = [sequences]
            strategy = hasOneLength ? .exact(prefilter) : .prefiltered(prefilter)
            if !hasOneLength { dfa = try LazyDFA(automaton) }
        } else {
            choices = Prefilter.choices(required, of: syntax)
            strategy = choices.first.map { .prefiltered(Prefilter($0)) } ?? .automaton
            dfa = try LazyDFA(automaton)
        }
    }

    /// Chooses the prefilter, and the bytes that it probes, by how rare they are in `sample`.
    mutating func adapt(to sample: ByteSample) {
        guard let best = sample.rarest(of: choices) else { return }
        let prefilter = Prefilter(
            choices[best], for: sample, isExact: self.prefilter?.isExact == true)
        chosen = best
        strategy = dfa == nil ? .exact(prefilter) : .prefiltered(prefilter)
        candidateLines = 0
        prefilteredBytes = 0
    }

    var screen: ValueScreen {
        ValueScreen(
            identity: UInt32(1 + chosen), prefilter, minLength: minMatchLength, significantEscapes)
    }

    /// Whether the DFA reads a candidate's entire line, which is faster for four values at once.
    var readsWholeLines: Bool {
        guard !endsLinesAtNUL else { return false }
        switch strategy {
        case .automaton: return true
        case .prefiltered:
            return isPrefilterBypassed || !hasBoundedMatches
        case .everyLine, .exact, .list: return false
        }
    }

    /// Whether the bytes around a candidate suffice to find its match.
    private var hasBoundedMatches: Bool {
        alphabet != nil || hasNoAssertions && maxMatchLength != nil
    }

    private var isPrefilterBypassed: Bool {
        candidateLines >= 64 && candidateLines * 64 >= prefilteredBytes
    }

    /// See `LazyDFA.findFirstMatches`.
    mutating func findFirstMatches(
        in bytes: UnsafeRawBufferPointer, _ texts: [Range<Int>], found: (Int, FirstMatch) -> Void
    ) {
        unsafe dfa?.findFirstMatches(in: bytes, texts, &poller, found: found)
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
        switch unsafe step(in: bytes, from: start, candidate: start) {
        case .none: return bytes.count
        case .match(let offset):
            offsets.append(offset)
            return unsafe min(bytes.count, bytes.lineFeed(from: offset, to: bytes.count) + 1)
        case .lanes(let start): return unsafe appendByLanes(in: bytes, from: start, to: &offsets)
        }
    }

    /// Counts the matching lines, up to `limit`, without locating their starts.
    mutating func count(
        in bytes: UnsafeRawBufferPointer, upTo limit: Int, first: FirstMatch = .possible(0)
    ) -> Int {
        var count = 0
        var index = 0
        while count < limit, index < bytes.count {
            let next: Step =
                switch index == 0 ? first : .possible(index) {
                case .absent: .none
                case .at(let offset): .match(offset)
                case .possible(let offset): unsafe step(in: bytes, from: index, candidate: offset)
                }
            switch next {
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
    private mutating func step(in bytes: UnsafeRawBufferPointer, from start: Int, candidate: Int)
        -> Step
    {
        if poller.isStopped { return .none }
        switch strategy {
        case .everyLine: return .match(start)
        case .exact(let scanner):
            return unsafe scanner.first(in: bytes, from: candidate, to: bytes.count).map(Step.match)
                ?? .none
        case .prefiltered:
            return unsafe stepByPrefilter(in: bytes, from: start, candidate: candidate)
        case .automaton: return unsafe stepByAutomaton(in: bytes, from: start)
        case .list(let list):
            return unsafe list.first(in: bytes, from: start, &poller).map { .match($0.lowerBound) }
                ?? .none
        }
    }

    /// Scans for the next matching line with the prefilter, falling back to the automaton when the
    /// prefilter reports too many candidates.
    private mutating func stepByPrefilter(
        in bytes: UnsafeRawBufferPointer, from start: Int, candidate: Int
    ) -> Step {
        var index = candidate
        prefilteredBytes += candidate - start
        while !isPrefilterBypassed {
            guard case .prefiltered(let prefilter) = strategy,
                let offset =
                    unsafe index == candidate && candidate > start
                    ? candidate : prefilter.first(in: bytes, from: index, to: bytes.count)
            else {
                prefilteredBytes += bytes.count - index
                return .none
            }
            if unsafe prefilter.isMatch(at: offset, in: bytes) { return .match(offset) }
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
        if spanFinder == nil {
            spanFinder = MatchSpanFinder(automaton, fixedLength: fixedMatchLength)
        }
        guard case .prefiltered(let prefilter) = strategy, hasBoundedMatches else {
            unsafe spanFinder?.find(&spans, in: bytes, start..<end, origin: start, &poller)
            return
        }
        var index = start
        while !isStopped, let offset = unsafe prefilter.first(in: bytes, from: index, to: end) {
            let range =
                unsafe alphabet?.context(of: offset, in: bytes, start..<end)
                ?? surroundings(of: offset, prefilter, in: bytes, index..<end)
            unsafe spanFinder?.find(&spans, in: bytes, range, origin: start, &poller)
            index = range.upperBound
        }
    }

    /// Returns the bytes within `maxMatchLength` of a candidate, and of each further one that is so
    /// near that the ranges overlap.
    private func surroundings(
        of offset: Int, _ prefilter: Prefilter, in bytes: UnsafeRawBufferPointer, _ line: Range<Int>
    ) -> Range<Int> {
        guard let reach = maxMatchLength else { return line }
        var start = max(line.lowerBound, offset - reach)
        var last = offset
        while start > line.lowerBound, unsafe bytes[start] & 0xc0 == 0x80 { start -= 1 }
        while let next = unsafe prefilter.first(
            in: bytes, from: last + 1, to: min(line.upperBound, last + 3 * reach + 4))
        {
            last = next
        }
        var end = min(line.upperBound, last + reach)
        for _ in 0..<3 where unsafe end < line.upperBound && bytes[end] & 0xc0 == 0x80 { end += 1 }
        return start..<end
    }
}

/// Searches of a whole text, in which a NUL byte ends a line if the query says so.
extension LineFinder {
    mutating func hasMatchingLine(_ text: UnsafeRawBufferPointer) -> Bool {
        guard endsLinesAtNUL, unsafe text.firstNUL != nil else {
            return unsafe count(in: text, upTo: 1) > 0
        }
        return unsafe text.map { $0 == 0 ? 10 : $0 }.withUnsafeBytes {
            unsafe count(in: $0, upTo: 1) > 0
        }
    }

    /// Returns false if the JSON escapes of a line hide no match. Only text near them is read.
    mutating func matchesNearEscapes(of line: UnsafeRawBufferPointer) -> Bool {
        if unsafe JSONEscapes.mayBeNested(line) { return true }
        let quoted = unsafe JSONEscapes.quotedPart(ofLine: 0..<line.count, in: line)
        var text = exchange(&excerpt, with: [])
        var rest = quoted
        defer { if text.capacity < 4096 { excerpt = text } }
        text.removeAll(keepingCapacity: true)
        while let range = unsafe significantEscapes.context(in: line, ofEscapesIn: rest) {
            unsafe JSONEscapes.append(range, of: line, quoted: quoted, to: &text)
            text.append(10)
            rest = min(range.upperBound, rest.upperBound)..<rest.upperBound
        }
        return unsafe text.withUnsafeBytes { unsafe hasMatchingLine($0) }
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
