import GrepvineDistCore
import Testing

@testable import GrepvineSearch

struct PatternParserTests {
    struct RejectionCase: Sendable {
        var pattern: String
        var message: String
        var position: Int
    }

    static let rejections = [
        RejectionCase(pattern: "(a)\\1", message: "back references", position: 3),
        RejectionCase(pattern: "a(?=b)", message: "look-around", position: 1),
        RejectionCase(pattern: "a(?!b)", message: "look-around", position: 1),
        RejectionCase(pattern: "(?<=a)b", message: "look-around", position: 0),
        RejectionCase(pattern: "(?<!a)b", message: "look-around", position: 0),
        RejectionCase(pattern: "ab(c", message: "unclosed group", position: 2),
        RejectionCase(pattern: "ab)c", message: "unopened group", position: 2),
        RejectionCase(pattern: "x[abc", message: "unclosed class", position: 1),
        RejectionCase(pattern: "[z-a]", message: "invalid character class range", position: 1),
        RejectionCase(pattern: "[[:nope:]]", message: "unknown class", position: 2),
        RejectionCase(pattern: "*a", message: "nothing to repeat", position: 0),
        RejectionCase(pattern: "a|+", message: "nothing to repeat", position: 2),
        RejectionCase(
            pattern: "a{3,2}", message: "minimum 3 is greater than maximum 2", position: 1),
        RejectionCase(pattern: "a{1001}", message: "limit of 1000", position: 2),
        RejectionCase(pattern: "a{99999999999999999999}", message: "limit of 1000", position: 2),
        RejectionCase(pattern: "a{2", message: "unclosed repetition", position: 1),
        RejectionCase(pattern: "a{x}", message: "needs a number", position: 2),
        RejectionCase(pattern: "a\\", message: "ends with a backslash", position: 2),
        RejectionCase(pattern: "\\y", message: "unknown escape", position: 0),
        RejectionCase(pattern: "[\\<]", message: "is a word boundary", position: 1),
        RejectionCase(pattern: "a\\b{middle}", message: "expected \\b{start}", position: 2),
        RejectionCase(pattern: "\\p{Nope}", message: "unknown Unicode property", position: 0),
        RejectionCase(pattern: "\\x{110000}", message: "not a valid Unicode scalar", position: 2),
        RejectionCase(pattern: "\\xZZ", message: "not a valid Unicode scalar", position: 2),
        RejectionCase(pattern: "a\\nb", message: "\\n is not allowed", position: 1),
        RejectionCase(pattern: "a\nb", message: "\\n is not allowed", position: 1),
        RejectionCase(pattern: "[\\n]", message: "\\n is not allowed", position: 3),
        RejectionCase(pattern: "(?-u)x", message: "not supported", position: 3),
        RejectionCase(pattern: "(?z)x", message: "not supported", position: 2),
        RejectionCase(pattern: "(?P<1-2>x)", message: "group name", position: 5),
    ]

    @Test("an invalid pattern is rejected with a reason and a position", arguments: rejections)
    func rejected(_ rejection: RejectionCase) {
        let error = #expect(throws: PatternError.self) {
            try LineMatcher(GrepQuery(rejection.pattern))
        }
        #expect(error?.message.contains(rejection.message) == true, "\(String(describing: error))")
        #expect(error?.position == rejection.position)
    }

    @Test("a literal is never parsed as a regex, but a line feed in it is rejected")
    func literals() throws {
        #expect(try GrepQuery("(*[\\", options: "F").found(in: Array("x(*[\\y".utf8)).count == 1)
        #expect(throws: PatternError.self) { try LineMatcher(GrepQuery("a\nb", options: "F")) }
    }

    @Test(
        "a repetition after a quotation applies to its last character",
        arguments: [(#"\Qa.\E+"#, #"a\.+"#), (#"x\Q\E|\Q(b"#, #"x|\(b"#)])
    func quotations(_ quoted: String, _ escaped: String) throws {
        let expected = try PatternParser.syntax(of: GrepQuery(escaped))
        #expect(try PatternParser.syntax(of: GrepQuery(quoted)) == expected)
    }

    @Test("a pattern is limited to 4096 bytes")
    func length() throws {
        _ = try LineMatcher(GrepQuery(String(repeating: "a", count: 4096)))
        let error = #expect(throws: PatternError.self) {
            try LineMatcher(GrepQuery(String(repeating: "a", count: 4097)))
        }
        #expect(error?.message.contains("4097 bytes") == true)
    }

    struct FoldingCase: Sendable {
        var pattern: String
        var text: String
        var isEqual: Bool
    }

    static let foldings = [
        FoldingCase(pattern: "k", text: "\u{212a}", isEqual: true),
        FoldingCase(pattern: "S", text: "ſ", isEqual: true),
        FoldingCase(pattern: "ς", text: "Σ", isEqual: true),
        FoldingCase(pattern: "ß", text: "ẞ", isEqual: true),
        FoldingCase(pattern: "ß", text: "ss", isEqual: false),
        FoldingCase(pattern: "i", text: "İ", isEqual: false),
        FoldingCase(pattern: "ı", text: "I", isEqual: false),
        FoldingCase(pattern: "ǅ", text: "ǆ", isEqual: true),
        FoldingCase(pattern: "[α-ω]", text: "Ω", isEqual: true),
        FoldingCase(pattern: "[^k]", text: "\u{212a}", isEqual: false),
        FoldingCase(pattern: "µ", text: "Μ", isEqual: true),
        FoldingCase(pattern: "Ⴀ", text: "ⴀ", isEqual: true),
    ]

    @Test("case-insensitive matching uses Unicode simple case folding", arguments: foldings)
    func folds(_ folding: FoldingCase) throws {
        let query = GrepQuery("^\(folding.pattern)$", options: "i")
        #expect(try query.found(in: Array(folding.text.utf8)).isEmpty != folding.isEqual)
    }

    @Test("the word class follows Unicode and is disjoint from its complement")
    func wordSet() {
        for scalar in "aZ_0é٣привет日\u{301}\u{200d}".unicodeScalars {
            #expect(UnicodeSets.word.contains(scalar.value), "\(scalar)")
        }
        for scalar in " -\u{a0}\u{2028}€😀".unicodeScalars {
            #expect(!UnicodeSets.word.contains(scalar.value), "\(scalar)")
        }
        #expect(UnicodeSets.word.inverted.inverted == UnicodeSets.word)
        #expect(UnicodeSets.word.intersection(UnicodeSets.word.inverted).isEmpty)
    }
}
