import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineSearch

@Suite("Matches that JSON escapes hide")
struct EscapeTests {
    private static let pieces = #"""
        a b n r t u 7 é " " \" \n \r \t \\ \/ \u0061 \u00e9 \u005c \u0020 \u \x / - aaaaaaaaab
        """#.split(separator: " ").map { Array($0.utf8) } + [[0x20]]
    private static let patterns = #"""
        ab \bab\b a\b \ba \Bb n\b \ba+b\b a\sb a.b a.*b7 ^a a$ "a \b"a é\b \w{3} \S{5} a\\b \\x.*a7
        a/ a␊ a␊\B\t [^\x00-\x7f] ab|7a|n7 a[ab]*\\[a-x]+7 \b\B ^.{9}$ a{9}b\sa \<a\> (?i)Ab\b
        """#.split { $0 == " " || $0 == "\n" }.map(String.init)

    @Test("a line matches exactly if one of its spellings does", .long, arguments: patterns)
    func agreesWithSpellings(_ pattern: String) throws {
        var query = GrepQuery(pattern)
        query.output = .keys
        var matcher = try LineMatcher(query)
        var random = SeededGenerator(testSeed: 83)
        var reference = BacktrackingMatcher(try GlushkovNFA(PatternParser.syntax(of: query)))
        for _ in 0..<1500 {
            let count = Int.random(in: 1...14, using: &random)
            let line = (0..<count).flatMap { _ in Self.pieces.randomElement(using: &random) ?? [] }
            line.withUnsafeBytes { text in
                var spellings = [line]
                JSONEscapes.forEachSpelling(of: text) { spellings.append(Array($0)) }
                let expected = spellings.contains { !reference.spans(in: $0).isEmpty }
                let screen = matcher.screen
                let forms = ValueForms(of: text)
                let name = String(decoding: line, as: UTF8.self)
                #expect(matcher.matchesAnySpelling(of: text) == expected, "\(name)")
                guard expected, forms != .encoded else { return }
                #expect(screen.firstMatch(in: text, forms) != nil, "\(name)")
                #expect(
                    screen.mayHideMatches(forms) || matcher.count(in: text, upTo: 1) == 1, "\(name)"
                )
            }
        }
    }

    @Test(
        "only the text around an escape is searched again",
        arguments: [#"\w+\s+\w{20}"#, #"\b[a-z]{20,}\b"#, #"\S{30}"#])
    func searchesNearby(_ pattern: String) throws {
        var matcher = try LineMatcher(GrepQuery(pattern))
        let words = String(repeating: "some words, ", count: 50)
        let line = Array(#"{"log":"a\t\#(words)\r\n","stream":"stdout"}"#.utf8)
        let text = line.withUnsafeBytes { matcher.respell($0, isProbe: true, isKnownMatch: false) }
        let searched = matcher.work.dfa.bytes
        #expect(text == nil && searched < 100)
    }
}
