import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineSearch

@Suite("Grams of an index")
struct GramTests {
    /// Stored bytes and the text that finds them; nil if no pattern spans them.
    private typealias Token = (stored: [UInt8], text: String?)

    private static let spellings: [(stored: String, text: String?)] = [
        (#"\/"#, "/"), (#"\u0031"#, "1"), (#"\\u0032"#, "2"), (#"\u212a"#, "k"), ("\u{212a}", "k"),
        ("ſ", "s"), ("É", "é"), ("Z", "z"), ("-", "-"), (" ", " "), ("\t", "\t"),
        ("\u{1}", "\u{1}"), ("\u{7f}", "\u{7f}"), ("\0", nil), ("\"\n\"", nil),
    ]

    private static func id(_ random: inout SeededGenerator) -> String {
        String(random.next() as UInt64, radix: 16) + String(random.next() as UInt64, radix: 16)
    }

    /// Returns hexadecimal digits, of which about one in `spacing` is replaced by something else.
    private static func tokens(_ count: Int, spacing: Int, _ random: inout SeededGenerator)
        -> [Token]
    {
        (0..<count).map { _ -> Token in
            let choice = Int.random(in: 0..<16 * spacing, using: &random)
            if choice < spellings.count {
                return (Array(spellings[choice].stored.utf8), spellings[choice].text)
            }
            if choice == spellings.count { return ([0xff, 0x80, 0xc3], nil) }
            let digit = String(choice % 16, radix: 16)
            return (Array(digit.utf8), digit)
        }
    }

    // Above 1,024 blocks, the rows are laid out from a sample.
    @Test(
        "no substring of a line is missed at any precision",
        arguments: [20, 1100], [0, 24_000, Int.max])
    func substrings(count: Int, maxBytes: Int) throws {
        var random = SeededGenerator(testSeed: UInt64(count + maxBytes % 7))
        let documents: [[Token]] = (0..<count).map {
            Self.tokens($0 < 20 ? 400 : 14, spacing: $0 % 2 == 0 ? 5 : 30, &random)
        }
        let values = documents.map { tokens -> [UInt8] in
            let text: [UInt8] = tokens.flatMap { $0.stored }
            return [34] + text + [34]
        }
        try IndexedDocuments(values, maxBytes: maxBytes).withIndex { index in
            for _ in 0..<150 {
                let number = Int.random(in: 0..<count, using: &random)
                let start = Int.random(in: 0..<documents[number].count - 8, using: &random)
                let length = Int.random(in: 3...30, using: &random)
                var text = ""
                for token in documents[number].dropFirst(start).prefix(length) {
                    guard let next = token.text else { break }
                    text += next
                }
                let plan = try TrigramPlan(GrepQuery(text, options: "i"))
                let found = plan.candidates(among: [0..<count], in: index).blocks
                #expect(!plan.rulesOut(index), "\(text)")
                #expect(found.contains(number), "\(text)")
            }
        }
    }

    @Test("an id is found across an escape between long runs of text", arguments: 0..<8)
    func excerpts(seed: Int) throws {
        var random = SeededGenerator(testSeed: UInt64(seed))
        let head = Self.id(&random).prefix(6)
        let tail = Self.id(&random).prefix(6)
        let gap = String(repeating: " ", count: 60)
        let value = "\"\(gap)\(head)\u{212a}\\u0031\u{212a}\(tail)\(gap)\""
        let query = GrepQuery("\(head)k1k\(tail)", options: "i")
        #expect(try IndexedDocuments([Array(value.utf8)]).candidates(query) == [0])
    }

    @Test("an absent id rules out a segment that has all its trigrams")
    func absentID() throws {
        var random = SeededGenerator(testSeed: 1)
        let present = (0..<20).map { _ in Self.id(&random) }
        let absent = (0..<20).map { _ in Self.id(&random) }
        var values: [[UInt8]] = present.map { Array($0.utf8) }
        for id in absent {
            let trigrams = (0..<id.count).map { String(id.dropFirst($0).prefix(3)) }
            values.append(Array(trigrams.joined(separator: " ").utf8))
        }
        try IndexedDocuments(values).withIndex { index in
            for (here, missing) in zip(present, absent) {
                let patterns = [here, missing, "\(here)|\(missing)", "\(absent[0])|\(missing)"]
                let ruledOut = try patterns.map { try TrigramPlan(GrepQuery($0)).rulesOut(index) }
                #expect(ruledOut == [false, true, false, true], "\(missing)")
            }
        }
    }

    @Test("value grams narrow documents that have all trigrams", arguments: [":", "="])
    func valueGrams(separator: String) throws {
        let values = (0..<200).map { number -> [UInt8] in
            let cents = number % 50 == 0 ? 99_912 : 99_012
            return Array(#"{"id":1999,"cents"\#(separator)\#(cents)}"#.utf8)
        }
        let found = try IndexedDocuments(values).candidates(GrepQuery("\"cents\"\(separator)999"))
        #expect(found.filter { $0.isMultiple(of: 50) } == [0, 50, 100, 150])
        #expect(found.count < 50)
    }

    @Test("an unreadable value keeps its segment in every search", arguments: [true, false])
    func unreadable(isComplete: Bool) throws {
        let segment = [UInt8](repeating: 0, count: 64)
        let built = segment.withUnsafeBytes { bytes -> SegmentIndexParts? in
            var builder = SegmentIndexBuilder(bytes, sliceSize: 256)
            builder.add(
                IndexInput(record: 0..<64, key: 8..<9, value: nil, partition: Partition(number: 0)))
            return builder.finish(
                maxBytes: { _ in Int.max }, decode: { _ in (Array("some text".utf8), isComplete) })
        }
        let parts = try #require(built)
        let plan = try TrigramPlan(GrepQuery("4bf92f3577b34da6"))
        try parts.withIndex { opened in
            let index = try #require(opened)
            #expect(plan.rulesOut(index) == isComplete)
            #expect(plan.candidates(among: [0..<1], in: index).blocks.isEmpty == isComplete)
        }
    }
}
