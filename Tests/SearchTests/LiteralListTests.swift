import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineSearch

@Suite("Long lists of fixed strings")
struct LiteralListTests {
    private static let filler = (0..<300).map { "(?:user\($0)@example\\.org)" }

    @Test("a long list finds the lines and ranges that its short form finds", arguments: 0..<24)
    func agreesWithAutomaton(variant: Int) throws {
        var random = SeededGenerator(testSeed: UInt64(variant))
        let words = ["ab", "abk", "k-é", "k-", "éa", "b b", "ababababk"].shuffled(using: &random)
        var matchers = try [words, words + Self.filler].map {
            let pattern = $0.joined(separator: "|")
            var query = GrepQuery(variant / 8 == 2 ? "^(?:\(pattern))$" : pattern)
            query.options.wholeWords = variant / 8 == 1
            query.options.ignoresCase = variant & 1 != 0
            query.options.endsLinesWithCRLF = variant & 2 != 0
            query.options.inverted = variant & 4 != 0
            return try LineMatcher(query)
        }
        let texts = words + ["AB", "\u{212a}", "É", "a", "-", " ", "\n", "\n", "\r\n"]
        let tokens = texts.map { Array($0.utf8) } + [[0xff]]
        var matches = 0
        for _ in 0..<200 {
            let text = Array(tokens.shuffled(using: &random).prefix(9).joined())
            let expected = matchers[0].search(text.span.bytes, key: "k", version: .zero)
            let found = matchers[1].search(text.span.bytes, key: "k", version: .zero)
            try #require(found == expected, "\(text)")
            if found != nil { matches += 1 }
        }
        #expect(matches > 0)
    }

    @Test(
        "a list with an operator or an empty entry is refused",
        arguments: ["a.b", "", "(?:)", "\\w", "(?:a", "a)"])
    func refused(entry: String) {
        let query = GrepQuery((Self.filler + [entry]).joined(separator: "|"))
        #expect(throws: PatternError.self) { try LineMatcher(query) }
    }

    @Test("10,000 addresses match only themselves, and pass the shared prefilter")
    func addresses() throws {
        let query = GrepQuery(
            (0..<10_000).map { "u\(2 * $0)@example\\.org" }.joined(separator: "|"))
        var matcher = try LineMatcher(query)
        var set = PatternSet()
        let member = try set.insert(query)
        _ = try TrigramPlan(query)
        for number in stride(from: 0, to: 20_000, by: 97) {
            let text = Array("to: u\(number)@example.org".utf8)
            let isMatch = matcher.hasMatch(in: text.span.bytes)
            let candidates = text.withUnsafeBytes { set.candidates(inSpellingsOf: $0) }
            #expect(isMatch == (number % 2 == 0) && candidates == [member])
        }
    }
}
