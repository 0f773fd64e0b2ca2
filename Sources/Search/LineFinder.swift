import GrepvineDistCore

/// Finds the matching lines of a document with the cheapest strategy that the pattern allows: a
/// plain literal search, a prefilter whose candidate lines the automaton verifies, or the automaton
/// alone.
struct LineFinder: Sendable {
    /// The search strategy chosen for a pattern.
    enum Plan {
        case everyLine
        case literal(Literal, LiteralScanner)
        case filtered(Filter)
        case automaton
    }

    /// A fast scanner for bytes that every match must contain. It yields candidates for the
    /// automaton to verify.
    enum Filter: Sendable {
        case literals(LiteralScanner)
        case window(WindowScanner)

        /// The maximum number of bytes that the prefilter needs to recognise a candidate.
        var reach: Int {
            switch self {
            case .literals(let scanner): scanner.reach
            case .window(let scanner): scanner.reach
            }
        }

        func first(in bytes: UnsafeRawBufferPointer, from start: Int, to end: Int) -> Int? {
            switch self {
            case .literals(let scanner): unsafe scanner.first(in: bytes, from: start, to: end)
            case .window(let scanner): unsafe scanner.first(in: bytes, from: start, to: end)
            }
        }
    }

    let plan: Plan
    private let endsLinesWithCRLF: Bool
    private let longestMatch: Int?
    /// Whether the pattern has no look-around assertions, so that a match does not depend on the
    /// surrounding bytes.
    private let isContextFree: Bool
    private let automaton: Automaton
    /// Nil if the strategy never needs the lazy DFA.
    private var states: LazyDFA?
    private var simulation: Simulation?
    private var spanFinder: SpanFinder?
    /// The number of candidates that the prefilter reported in `prefilteredBytes` bytes. A
    /// prefilter that reports most lines only costs time and is bypassed.
    private var filteredLines = 0
    private var filteredBytes = 0
    private var pace = Pace()

    /// Work counters of the automata, for tests of the complexity bounds.
    struct Work: Hashable, Sendable {
        var states = LazyDFA.Work()
        var simulatedScalars = 0
        var hasGivenUp = false
    }

    var work: Work {
        Work(
            states: states?.work ?? .init(), simulatedScalars: simulation?.scalars ?? 0,
            hasGivenUp: states?.hasGivenUp ?? false)
    }

    /// A callback that is polled periodically, also within a document, and returns true to stop the
    /// search.
    var isOver: (() -> Bool)? {
        get { pace.isOver }
        set { pace.isOver = newValue }
    }

    /// Whether `shouldStop` returned true. Results since then are incomplete.
    var isStopped: Bool { pace.isStopped }

    init(_ query: GrepQuery) throws(PatternError) {
        let syntax = try PatternParser.syntax(of: query)
        endsLinesWithCRLF = query.options.endsLinesWithCRLF
        longestMatch = syntax.longestMatch
        isContextFree = !syntax.hasLooks
        automaton = try Automaton(syntax)
        if automaton.matchesEveryLine {
            plan = .everyLine
        } else if let literal = syntax.wholeLiteral {
            plan = .literal(literal, LiteralScanner([literal]))
        } else {
            plan = Self.filter(for: syntax).map(Plan.filtered) ?? .automaton
            states = try LazyDFA(automaton)
        }
    }

    /// A literal with a lower rarity occurs in too many lines to be a useful prefilter.
    private static let leastRarity = 105

    /// The factor by which a byte sequence must be rarer than the literals to be preferred, because
    /// scanning for it is slower.
    private static let windowCost = 4.0

    private static func filter(for syntax: Syntax) -> Filter? {
        let window = RequiredWindow(syntax).best
        if let literals = RequiredLiterals(syntax).required,
            literals.count <= LiteralScanner.mostLiterals,
            literals.allSatisfy({ $0.rarity >= leastRarity }),
            literals.reduce(0, { $0 + WindowScanner.share(of: $1.window) })
                < windowCost * WindowScanner.share(of: window)
        {
            return .literals(LiteralScanner(literals))
        }
        return WindowScanner(window).map(Filter.window)
    }

    /// Searches some lines from `start`, which must be a line start, and appends one offset in each
    /// matching line. Returns the start of the first line not searched, or the end of the text if
    /// the search was stopped.
    mutating func appendMatches(
        in bytes: UnsafeRawBufferPointer, from start: Int, to places: inout [Int]
    ) -> Int {
        if pace.isStopped { return bytes.count }
        switch plan {
        case .everyLine: places.append(start)
        case .literal(_, let scanner):
            guard let place = unsafe scanner.first(in: bytes, from: start, to: bytes.count) else {
                return bytes.count
            }
            places.append(place)
        case .filtered(let filter):
            let end = unsafe filteredMatch(filter, in: bytes, from: start, to: &places)
            guard let end else { break }
            return end
        case .automaton: return unsafe appendByAutomaton(in: bytes, from: start, to: &places)
        }
        let place = places[places.count - 1]
        return unsafe min(bytes.count, bytes.lineFeed(from: place, to: bytes.count) + 1)
    }

    /// Counts the matching lines if the pattern is a plain literal. Returns nil otherwise.
    func count(in bytes: UnsafeRawBufferPointer, upTo limit: Int) -> Int? {
        guard case .literal(_, let scanner) = plan else { return nil }
        return unsafe scanner.lines(in: bytes, from: 0, upTo: limit)
    }

    /// Searches with the prefilter, falling back to the automaton when candidates are too frequent.
    /// Returns the offset at which to resume, or nil if a verified candidate was appended.
    private mutating func filteredMatch(
        _ filter: Filter, in bytes: UnsafeRawBufferPointer, from start: Int, to places: inout [Int]
    ) -> Int? {
        var index = start
        while filteredLines < 64 || filteredLines * 128 < filteredBytes {
            guard let place = unsafe filter.first(in: bytes, from: index, to: bytes.count) else {
                filteredBytes += bytes.count - index
                return bytes.count
            }
            let (isMatch, next) = unsafe look(around: place, in: bytes, from: start)
            filteredLines += 1
            filteredBytes += next - index
            if isMatch {
                places.append(place)
                return nil
            }
            guard next < bytes.count, pace.goesOn(after: next - index) else { return bytes.count }
            index = next
        }
        index = unsafe bytes.lineStart(of: index, from: start)
        filteredLines -= 1
        return unsafe appendByAutomaton(in: bytes, from: index, to: &places)
    }

    /// Verifies a prefilter candidate at `offset`. `next` is where the search resumes: after the
    /// line, or just after the candidate if only the bytes around it were checked. `start` must be
    /// a line start.
    mutating func look(
        around place: Int, in bytes: UnsafeRawBufferPointer, from start: Int
    ) -> (isMatch: Bool, next: Int) {
        guard isContextFree, let longestMatch else {
            let end = unsafe bytes.lineFeed(from: place, to: bytes.count)
            let first = unsafe bytes.lineStart(of: place, from: start)
            return (unsafe firstByAutomaton(in: bytes, from: first, to: end) != nil, end + 1)
        }
        // A match that includes the candidate lies within `maxMatchLength` bytes of it.
        let last = min(bytes.count, place + longestMatch)
        let end = unsafe bytes.lineFeed(from: place, to: last)
        var first = unsafe bytes.lineStart(of: place, from: max(start, place - longestMatch))
        while first > start, unsafe bytes[first] & 0xc0 == 0x80 { first -= 1 }
        guard unsafe firstByAutomaton(in: bytes, from: first, to: end) != nil else {
            return (false, place + 1)
        }
        return (true, unsafe bytes.lineFeed(from: end, to: bytes.count) + 1)
    }

    /// Searches with the automaton alone. Large texts are searched in four interleaved lanes. Small
    /// texts, and patterns on which the lazy DFA gave up, are searched one matching line at a time.
    private mutating func appendByAutomaton(
        in bytes: UnsafeRawBufferPointer, from start: Int, to places: inout [Int]
    ) -> Int {
        let rest = bytes.count - start
        if rest >= LazyDFA.leastForLanes, states?.hasGivenUp == false {
            let middle = start + min(rest, LazyDFA.mostForLanes)
            let end = unsafe min(bytes.count, bytes.lineFeed(from: middle, to: bytes.count) + 1)
            let count = places.count
            if unsafe states?.appendMatches(
                in: bytes, from: start, to: end, places: &places, &pace) == true
            {
                return end
            }
            places.removeSubrange(count...)
        }
        guard let place = unsafe firstByAutomaton(in: bytes, from: start, to: bytes.count) else {
            return bytes.count
        }
        places.append(place)
        return unsafe min(bytes.count, bytes.lineFeed(from: place, to: bytes.count) + 1)
    }

    /// Returns whether the single line `start..<end` matches.
    mutating func matches(
        _ bytes: UnsafeRawBufferPointer, lineFrom start: Int, to end: Int
    ) -> Bool {
        var places: [Int] = []
        guard start < end else {
            return unsafe automaton.matchesEveryLine || simulate(bytes, from: start, to: end) != nil
        }
        _ = unsafe appendMatches(
            in: UnsafeRawBufferPointer(rebasing: bytes[start..<end]), from: 0, to: &places)
        return !places.isEmpty
    }

    mutating func firstByAutomaton(
        in bytes: UnsafeRawBufferPointer, from start: Int, to end: Int
    ) -> Int? {
        // An empty line has no byte for the DFA to read, so use the NFA.
        if start == end { return unsafe simulate(bytes, from: start, to: end) }
        switch unsafe states?.firstMatch(in: bytes, from: start, to: end, &pace) {
        case nil, .some(.none): return nil
        case .match(let place): return place
        case .gaveUp(let place):
            let lineStart = unsafe bytes.lineStart(of: place, from: start)
            return unsafe simulate(bytes, from: lineStart, to: end)
        }
    }

    private mutating func simulate(
        _ bytes: UnsafeRawBufferPointer, from start: Int, to end: Int
    ) -> Int? {
        if simulation == nil { simulation = Simulation(automaton) }
        var index = start
        repeat {
            let lineEnd = unsafe bytes.lineFeed(from: index, to: end)
            if unsafe simulation?.matches(bytes, from: index, to: lineEnd, &pace) == true {
                return index
            }
            index = lineEnd + 1
        } while index < end && !pace.isStopped
        return nil
    }

    /// Returns the match ranges in the line `start..<lineEnd`, relative to `start`.
    mutating func spans(
        in bytes: UnsafeRawBufferPointer, from start: Int, to lineEnd: Int
    ) -> [Range<Int>] {
        // A carriage return that belongs to the line terminator is never part of a match.
        let hasReturn = unsafe endsLinesWithCRLF && lineEnd > start && bytes[lineEnd - 1] == 13
        let end = hasReturn ? lineEnd - 1 : lineEnd
        if case .literal(let literal, let scanner) = plan {
            var spans: [Range<Int>] = []
            var index = start
            while let place = unsafe scanner.first(in: bytes, from: index, to: end) {
                spans.append(place - start..<place - start + literal.bytes.count)
                index = place + literal.bytes.count
            }
            return spans
        }
        if spanFinder == nil { spanFinder = SpanFinder(automaton) }
        return unsafe spanFinder?.spans(in: bytes, from: start, to: end, &pace) ?? []
    }
}
