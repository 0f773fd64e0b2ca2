import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineSearch

/// Tests patterns that are pathological for other regex engines. The bounds apply to counted work,
/// never to elapsed time.
@Suite(.long)
struct HostilePatternTests {
    static let oversized: [String] = [
        "((a{0,100}){0,100}){0,100}",
        "(((x{0,100}){100}){100}){100}",
        "(((){1000}){1000}){1000}",
        "((((a?){0,300}){0,300}){0,300}){0,300}",
        String(repeating: "(", count: 2000) + String(repeating: ")", count: 2000),
        String(repeating: "(", count: 10_000) + String(repeating: ")", count: 10_000),
        String(repeating: "[", count: 4000),
        "a" + String(repeating: "*", count: 4000),
        "\\w{1000}(\\w{1000}){20}",
        "(a?){1000}(b?){1000}",
        "(x?y?z?){300}7",
        "[" + String(repeating: "\\w", count: 2000) + "]",
        (0..<340).map { "[\\w\\x{\(String(0x2200 + $0, radix: 16))}]" }.joined(),
    ]

    @Test("an oversized pattern is rejected", arguments: oversized.indices)
    func tooLarge(index: Int) {
        #expect(throws: PatternError.self) { try LineMatcher(GrepQuery(Self.oversized[index])) }
    }

    @Test(
        "a Unicode property's set is built once and cached",
        arguments: ["Dia", "Diacritic", "Greek", "XIDS"])
    func propertiesAreCached(name: String) throws {
        func address() throws -> Int {
            let set = try #require(UnicodeSets.named(name))
            return set.ranges.withUnsafeBufferPointer { Int(bitPattern: $0.baseAddress) }
        }
        #expect(try address() == address())
    }

    static let heavy: [String] = [
        "(a+)+$", "(a|aa)+$", "(a*)*b", "(.*)(.*)(.*)x", "(.*)=(.*)=(.*)x", "[a-q][^u-z]{13}x",
        "\\b.{200,400}\\bfoo", ".{200,400}foo", ".{300,}needle", "([a-z]{1,40} ){1,25}foo",
        "(a?){200}a{200}", "(\\w+\\s+)*\\d$", "[A-Za-z]{50}", "\\w(\\w|-)*:", "(?i)(ſ|k)+z",
        "(x+x+)+y", "(.|\\s)*?foo$",
        String(repeating: "(", count: 199) + "a"
            + String(repeating: ")*", count: 199),
        (0..<800).map { "w\($0)" }.joined(separator: "|"),
    ]

    @Test("matching work is linear in the text length for any pattern", arguments: heavy.indices)
    func linear(index: Int) throws {
        var random = SeededGenerator(testSeed: 5)
        let letters = Array("aaaabcdefghijklmnopqrstuvwxyz    =-\n".utf8)
        let text = (0..<40_000).map { _ in letters.randomElement(using: &random) ?? 97 }
        let lines = text.split(separator: 10).joined(separator: Array(" ".utf8))
        let oneLine = Array(lines)
        var query = GrepQuery(Self.heavy[index])
        query.output = .lineCounts
        var matcher = try LineMatcher(query)
        for document in [text, oneLine, text] {
            _ = matcher.search(document.span.bytes, key: "k", version: .zero)
        }
        let bytes = text.count * 2 + oneLine.count
        let work = matcher.work
        // Building DFA states and simulating the NFA are the only per-byte costs.
        #expect(work.dfa.nfaSteps <= 1 << 23 + 64 * bytes, "\(work)")
        #expect(work.dfa.states * 64 <= max(2 * bytes, 2100 * 64), "\(work)")
        #expect(work.dfa.flushes <= LazyDFA.flushLimit)
        #expect(work.dfa.bytes + work.simulatedScalars <= 4 * bytes, "\(work)")
    }

    @Test("a pattern with too many DFA states falls back to the NFA with the same results")
    func fallback() throws {
        var random = SeededGenerator(testSeed: 9)
        let letters = Array("abcrst".utf8)
        let document: [UInt8] = (0..<60_000).map { index in
            switch index % 503 {
            case 0: 10
            case 400 where index % 2 == 0: 120
            default: letters.randomElement(using: &random) ?? 97
            }
        }
        // A space is too common for a prefilter, so the automaton reads everything.
        let query = GrepQuery("[a-q][^u-z]{13}[x ]")
        var matcher = try LineMatcher(query)
        let found = matcher.found(in: document)
        #expect(matcher.work.hasGivenUp)
        #expect(matcher.work.simulatedScalars > 0)
        var simulation = BitParallelNFA(try GlushkovNFA(try PatternParser.syntax(of: query)))
        let expected = simulation.lines(of: document)
        #expect(found.map(\.number) == expected)
        #expect(!expected.isEmpty)
        #expect(matcher.found(in: document) == found)
    }

    struct LongLine: Sendable {
        var pattern: String
        var fragment: String
        var matches: Int
    }

    static let longLines = [
        LongLine(pattern: ".*z|a", fragment: "a", matches: 150_000),
        LongLine(pattern: "\\d+(,\\d+)*;|\\d+", fragment: "12345,", matches: 25_000),
        LongLine(pattern: "if.*zzz|new", fragment: "if(new é)", matches: 15_000),
        LongLine(pattern: "\\b.*\\bzzz|\\w+", fragment: "ab cd ", matches: 50_000),
        LongLine(pattern: "[a-q].{200}z|b", fragment: "aab", matches: 50_000),
        LongLine(pattern: "(a?){100}a{100}z|aab", fragment: "aab", matches: 50_000),
    ]

    @Test("all matches of a long line are found in linear time", arguments: longLines)
    func matchesOfLongLines(_ line: LongLine) throws {
        let length = 150_000
        let text = Array(
            Array(repeatElement(Array(line.fragment.utf8), count: length).joined())[..<length])
        var finder = MatchSpanFinder(
            try GlushkovNFA(try PatternParser.syntax(of: GrepQuery(line.pattern))))
        var polls = 0
        var poller = CancellationPoller()
        poller.shouldStop = {
            polls += 1
            return false
        }
        let spans = text.withUnsafeBytes {
            finder.spans(in: $0, from: 0, to: $0.count, &poller)
        }
        #expect(spans.count == line.matches)
        #expect(polls * CancellationPoller.pollInterval <= 40 * text.count)
    }

    @Test(
        "a search can be cancelled in the middle of a document",
        arguments: ["counts", "lines", "matches"],
        ["(x?y?z?){80}[0-9]|[a-q].{200}[0-9]", ".*z|a", "[a-q][^u-z]{13}x", "\\w+\\d"])
    func stops(output: String, pattern: String) throws {
        var random = SeededGenerator(testSeed: 3)
        let letters = Array("abcdefghijklmnopqrstuvwxyz  \n".utf8)
        let text = (0..<1 << 20).map { _ in letters.randomElement(using: &random) ?? 97 }
        var query = GrepQuery(pattern)
        query.output = output == "counts" ? .lineCounts : output == "lines" ? .lines : .matchCounts
        var matcher = try LineMatcher(query)
        var polls = 0
        matcher.shouldStop = {
            polls += 1
            return polls == 2
        }
        _ = matcher.search(text.span.bytes, key: "k", version: .zero)
        let isStopped = matcher.isStopped
        #expect(isStopped)
        #expect(polls == 2)
        // The next search runs to completion.
        matcher.shouldStop = nil
        let small = Array("xyz7 a\n".utf8)
        #expect(
            matcher.search(small.span.bytes, key: "k", version: .zero) != nil
                || pattern.hasSuffix("x"))
        let wasStopped = matcher.isStopped
        #expect(!wasStopped)
    }
}

extension BitParallelNFA {
    /// Returns the numbers of the matching lines.
    mutating func lines(of document: [UInt8]) -> [Int] {
        document.withUnsafeBytes { bytes in
            var numbers: [Int] = []
            var index = 0
            var number = 1
            while index < bytes.count {
                let end = bytes.lineFeed(from: index, to: bytes.count)
                var poller = CancellationPoller()
                if matches(bytes, from: index, to: end, &poller) { numbers.append(number) }
                index = end + 1
                number += 1
            }
            return numbers
        }
    }
}

extension LazyDFA {
    /// Returns the numbers of the matching lines, or nil if the DFA gave up.
    mutating func lines(of document: [UInt8]) -> [Int]? {
        document.withUnsafeBytes { bytes in
            var numbers: [Int] = []
            var index = 0
            while index < bytes.count {
                var poller = CancellationPoller()
                switch firstMatch(in: bytes, from: index, to: bytes.count, &poller) {
                case .none: return numbers
                case .gaveUp: return nil
                case .match(let offset):
                    numbers.append(bytes.lineFeeds(from: 0, to: offset) + 1)
                    index = bytes.lineFeed(from: offset, to: bytes.count) + 1
                }
            }
            return numbers
        }
    }
}

extension MatchSpanFinder {
    mutating func spans(
        in bytes: UnsafeRawBufferPointer, from start: Int, to end: Int,
        _ poller: inout CancellationPoller
    ) -> [Range<Int>] {
        var packed = PackedMatches()
        var ranges = [Range<Int>]()
        find(&packed, in: bytes, start..<end, origin: start, &poller)
        packed.forEachRange { ranges.append($0) }
        return ranges
    }

    mutating func spans(in line: [UInt8]) -> [Range<Int>] {
        var poller = CancellationPoller()
        return line.withUnsafeBytes { spans(in: $0, from: 0, to: $0.count, &poller) }
    }
}

extension LineMatcher {
    /// The work counters of the automata.
    var work: (dfa: LazyDFA.Work, simulatedScalars: Int, hasGivenUp: Bool) {
        (finder.dfa?.work ?? LazyDFA.Work(), finder.nfa?.scalars ?? 0, finder.hasGivenUp)
    }
}
