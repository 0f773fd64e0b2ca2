import Glibc
import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineSearch

/// Tests the SIMD scans at the boundaries of their blocks, and their adaptation to a sample.
struct PrefilterTests {
    private static func sample(_ values: some Sequence<String>) -> ByteSample {
        var sample = ByteSample()
        for value in values { Array(value.utf8).withUnsafeBytes { sample.add($0) } }
        return sample
    }

    private static let orders = (0..<100).map {
        #"{"id":\#($0),"QUEUE":"\#($0 % 50 == 7 ? "late" : "paid")","sum":\#($0 * 37 % 1000)}"#
    }

    @Test("a scan finds the same offset as a comparison at every offset", .long, arguments: 0..<4)
    func agreesWithComparison(seed: UInt64) {
        var random = SeededGenerator(testSeed: seed)
        func number(_ range: ClosedRange<Int>) -> Int { Int.random(in: range, using: &random) }
        func letters(_ count: Int) -> [UInt8] {
            (0..<count).map { _ in [97, 98, 65][number(0...2)] }
        }
        var found = 0
        for round in 0..<600 {
            let literals = (0...max(0, number(-3...3))).map { _ in
                let bytes = letters(number(1...(round % 2 == 0 ? 7 : 40)))
                return (
                    bytes: bytes, masks: bytes.map { UInt8($0 == 97 && round % 3 == 0 ? 32 : 0) }
                )
            }
            var text = round % 4 < 2 ? letters(number(0...200)) : Array(repeating: 46, count: 700)
            for literal in literals {
                var copy = literal.bytes
                if number(0...2) == 0 { copy[number(0...copy.count - 1)] = 99 }
                text.insert(contentsOf: copy, at: min(text.count, number(0...text.count + 20)))
            }
            text.withUnsafeBytes { bytes in
                var sample = ByteSample()
                if round % 5 == 0 { sample.add(bytes) }
                let sets = literals.map { zip($0.bytes, $0.masks).map { ByteSet([$0, $0 & ~$1]) } }
                let scanner = Prefilter(ByteSequences(sets), for: sample)
                for _ in 0..<4 {
                    let end = min(text.count, number(0...2 * text.count))
                    let start = max(0, number(-end...end))
                    let expected = (start..<end).first { offset in
                        literals.contains { literal in
                            offset + literal.bytes.count <= end
                                && literal.bytes.indices.allSatisfy {
                                    text[offset + $0] | literal.masks[$0] == literal.bytes[$0]
                                }
                        }
                    }
                    #expect(scanner.first(in: bytes, from: start, to: end) == expected, "\(round)")
                    #expect(
                        bytes.first(of: 99, from: start, to: end)
                            == text[start..<end].firstIndex(of: 99) ?? end)
                    found += expected == nil ? 0 : 1
                }
            }
        }
        #expect((600..<2000).contains(found))
    }

    /// Calls `body` with a copy of `text` that ends where an unreadable page begins.
    private static func atPageEnd(_ text: [UInt8], _ body: (UnsafeRawBufferPointer) -> Void) throws
    {
        let page = Int(getpagesize())
        let mapped: UnsafeMutableRawPointer? = mmap(
            nil, 2 * page, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0)
        let base = try #require(mapped)
        defer { munmap(base, 2 * page) }
        let status = mprotect(base, page, PROT_READ | PROT_WRITE)
        try #require(status == 0)
        let start = base.advanced(by: page - text.count)
        let copy = UnsafeMutableRawBufferPointer(start: start, count: text.count)
        copy.copyBytes(from: text)
        body(UnsafeRawBufferPointer(copy))
    }

    private static func occurrences(of sequences: [[ByteSet]], in text: [UInt8]) -> [Range<Int>] {
        var found: [Range<Int>] = []
        for start in text.indices {
            for sets in sequences where start + sets.count <= text.count {
                let isMatch = sets.indices.allSatisfy { sets[$0].contains(text[start + $0]) }
                if isMatch { found.append(start..<(start + sets.count)) }
            }
        }
        return found
    }

    @Test(
        "alternatives are found at every length and alignment, up to an unreadable page",
        arguments: [1, 2, 3, 7, 8, 9, 17, 40, 64])
    func alternatives(count: Int) throws {
        var random = SeededGenerator(testSeed: UInt64(count))
        var literals = [[ByteSet]]()
        var text = [UInt8]()
        for index in 0..<count {
            let length = index == 1 ? Prefilter.maxLength : Int.random(in: 1...9, using: &random)
            let bytes = (0..<length).map { _ in UInt8.random(in: 48...255, using: &random) }
            literals.append(bytes.map { ByteSet([$0]) })
            text += [UInt8](repeating: 46, count: 1 + 100 / count) + bytes
        }
        let sequences = ByteSequences(literals)
        let exact = Self.occurrences(of: sequences.sequences, in: text).map(\.lowerBound)
        let candidates = Self.occurrences(of: sequences.buckets, in: text)
        // Alternatives that share a bucket may have false candidates.
        let starts = Set(candidates.map(\.lowerBound))
        #expect(starts.isSuperset(of: exact))
        if count <= Prefilter.bucketCount { #expect(starts == Set(exact)) }
        let prefilter = Prefilter(sequences)
        try Self.atPageEnd(text) { bytes in
            for start in 0...bytes.count {
                for end in [bytes.count, min(bytes.count, start + start % 71)] {
                    let expected = candidates.first {
                        $0.lowerBound >= start && $0.upperBound <= end
                    }
                    let found = prefilter.first(in: bytes, from: start, to: end)
                    #expect(found == expected?.lowerBound, "\(start)..<\(end)")
                }
            }
        }
    }

    @Test("runs of a scattered class are found, whichever byte they have", arguments: [2, 6, 40])
    func scatteredClass(length: Int) throws {
        // The nibbles of the members make up every byte.
        let members = (0...255).map(UInt8.init).filter { ($0 / 16 + $0 % 16) % 3 == 0 }
        let sequences = [[ByteSet](repeating: ByteSet(members), count: length), [ByteSet([0x41])]]
        let prefilter = Prefilter(ByteSequences(sequences))
        for byte in UInt8.min...UInt8.max {
            var text = [UInt8](repeating: 0x2f, count: 160)
            let start = Int(byte) % 70
            text.replaceSubrange(start..<start + length, with: repeatElement(byte, count: length))
            let expected = members.contains(byte) || byte == 0x41 ? start : nil
            try Self.atPageEnd(text) { bytes in
                #expect(prefilter.first(in: bytes, from: 0, to: bytes.count) == expected, "\(byte)")
            }
        }
    }

    @Test("a scan probes the bytes that are rare in the sample")
    func probes() {
        let sets = #""QUEUE":"late""#.utf8.map { ByteSet([$0]) }
        #expect(ByteSample().probeOffsets(of: [sets]).first == 1)
        #expect(Self.sample(Self.orders).probeOffsets(of: [sets]).first.map { $0 > 8 } == true)
    }

    @Test("a matcher scans for the literal that is rare in the sample")
    func literalChoice() throws {
        var finder = try LineFinder(GrepQuery(#""QUEUE":.*late"#))
        func length() -> Int? {
            guard case .prefiltered(let prefilter) = finder.strategy else { return nil }
            return prefilter.length
        }
        #expect(length() == #""QUEUE":"#.utf8.count)
        finder.adapt(to: Self.sample(Self.orders))
        #expect(length() == "late".utf8.count)
    }

    @Test(
        "a short word is no candidate where a letter follows it", arguments: [#"\bsu\b"#, #"su\>"#])
    func wordEnds(_ pattern: String) throws {
        let prefilter = try #require(try LineMatcher(GrepQuery(pattern)).prefilter)
        let text = Array("sum su7 success su.".utf8)
        #expect(text.withUnsafeBytes { prefilter.first(in: $0, from: 0, to: $0.count) } == 16)
    }

    @Test(
        "the forms of a word boundary tell its start from its end",
        arguments: [
            (#"\<"#, [0, 4]), (#"\b{start}"#, [0, 4]), (#"\>"#, [2, 5]), (#"\b{end}"#, [2, 5]),
            (#"\b{start-half}"#, [0, 3, 4]), (#"\b{end-half}"#, [2, 3, 5]),
            (#"\b{1}"#, [0, 2, 4, 5]),
        ])
    func wordBoundaries(_ pattern: String, _ offsets: [Int]) throws {
        let found = try GrepQuery(pattern).found(in: Array("ab  c".utf8))
        #expect(found.first?.matches.map(\.lowerBound) == offsets)
    }

    @Test("a fixed sequence of ASCII classes is matched without an automaton")
    func exactSequence() throws {
        var matcher = try LineMatcher(GrepQuery(#""population":[0-9]{8}"#))
        let text = "{\"population\":1234567}\n{\"population\":123456789}"
        let found = matcher.found(in: Array(text.utf8))
        #expect(found == [FoundLine(number: 2, matches: [1..<22])])
        let work = matcher.work
        #expect(work.dfa.bytes == 0 && work.simulatedScalars == 0)
    }

    @Test(
        "a match is found although a scalar is longer than the others of its class",
        arguments: [
            (#"\d{3}-\d{4}"#, "55٣-0199"), (#"\d{3}-\d{4}"#, "555-019\u{1d7d8}"),
            ("(?i)token", "TO\u{212a}EN"), ("(?i)kiss", "\u{212a}iſſ"), (#"id\s\w7"#, "id\u{a0}é7"),
        ])
    func exceptions(_ pattern: String, _ match: String) throws {
        var matcher = try LineMatcher(GrepQuery(pattern))
        let hasPrefilter = matcher.prefilter != nil
        let found = matcher.found(in: Array("٣ \u{212a}\n..\(match)..".utf8))
        let span = 2..<(2 + match.utf8.count)
        #expect(hasPrefilter)
        #expect(found == [FoundLine(number: 2, matches: [span])])
    }

    @Test(
        "assertions see the bytes beyond those that a match can contain",
        arguments: ["^QZ+", "QZ+$", #"\bQZ+\b"#, #"\BQZ+\B"#, "(^|-)QZ+(-|$)", #"QZ\d*\b"#])
    func alphabetBounds(_ pattern: String) throws {
        let syntax = try PatternParser.syntax(of: GrepQuery(pattern))
        var reference = BacktrackingMatcher(try GlushkovNFA(syntax))
        let edges: [[UInt8]] = [[], [32], [45], [55], [97], [0xc3, 0xa9], [0xff]]
        let word = Array("QZ".utf8)
        #expect(MatchAlphabet(syntax) != nil)
        for first in edges {
            var matcher = try LineMatcher(GrepQuery(pattern))
            let hasPrefilter = matcher.prefilter != nil
            var text = [UInt8]()
            var expected = [FoundLine]()
            for (index, second) in edges.enumerated() {
                let parts: [[UInt8]] = [first, word, second, word, first]
                let line = Array(parts.joined())
                let spans = reference.spans(in: line)
                if !spans.isEmpty { expected.append(FoundLine(number: index + 1, matches: spans)) }
                text += line + [10]
            }
            let found = matcher.found(in: text)
            #expect(hasPrefilter)
            #expect(found == expected, "\(first)")
        }
    }

    @Test(
        "a sample does not change which lines match",
        arguments: [
            #""QUEUE":"late""#, #""QUEUE":.*late"#, #""sum":9[0-9]{2}\}"#, #""id":[0-9]7,"#,
            #"(?i)queue":"(late|none)"#, #""id":\d+,"QUEUE":"\w+","sum":[0-9]{2}\}$"#,
        ])
    func sameLines(_ pattern: String) throws {
        let query = GrepQuery(pattern)
        let text = Array(Self.orders.joined(separator: "\n").utf8)
        var simulation = BitParallelNFA(try GlushkovNFA(try PatternParser.syntax(of: query)))
        let expected = simulation.lines(of: text)
        #expect(!expected.isEmpty)
        var matcher = try LineMatcher(query)
        for values in [Self.orders, [], ["x"], Array(repeating: "late 97 none", count: 900)] {
            matcher.adapt(to: Self.sample(values))
            #expect(matcher.found(in: text).map(\.number) == expected)
            for (index, order) in Self.orders.enumerated() {
                let document = Array(order.utf8)
                let isMatch = matcher.hasMatch(in: document.span.bytes)
                #expect(isMatch == expected.contains(index + 1))
            }
        }
    }
}
