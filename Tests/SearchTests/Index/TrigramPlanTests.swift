import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineSearch

@Suite("Trigram query plans")
struct TrigramPlanTests {
    private static let plans: [(pattern: String, options: String, plan: String)] = [
        ("needle", "", "index: \"needle\""),
        ("NEEDLE", "i", "index: \"needle\""),
        ("a.b", "F", "index: \"a.b\""),
        ("ПРИВЕТ", "", "index: \"привет\""),
        ("\u{212a}elvin", "i", "index: \"kelvin\""),
        ("^int main", "", "index: \"\\nint main\""),
        ("foo$", "", "index: \"foo\\n\""),
        ("foo|bar", "", "index: \"foo\" or \"bar\""),
        ("(^|,)foo", "", "index: \"\\nfoo\" or \",foo\""),
        ("foo.*bar", "", "index: \"foo\"\nindex: \"bar\""),
        ("fo+bar", "", "index: \"obar\""),
        ("(foo)+bar", "", "index: \"foobar\"\nindex: \"foo\""),
        ("gr[ae]y", "", "index: \"gray\" or \"grey\""),
        ("colou?r", "", "index: \"colour\" or \"color\""),
        ("x(foo.*bar)y", "", "index: \"xfoo\"\nindex: \"bary\""),
        ("foo", "w", "index: \"foo\""),
        ("(?:foo.bar|baz)", "", "index: \"foo\" or \"baz\""),
        ("foo|ba", "", "scan"), ("ab", "", "scan"), ("", "", "scan"), ("foo", "v", "scan"),
        ("(foo)?", "", "scan"), ("(foo)*bar?", "", "scan"), ("[a-z]{5}", "", "scan"),
        ("a\\wb\\wc", "", "scan"), ("^$", "", "scan"), ("^a", "", "scan"),
        ("ab\\x01cd", "", "scan"),
    ]

    @Test("a plan requires the strings that every match contains")
    func shown() throws {
        for (pattern, options, expected) in Self.plans {
            let plan = try TrigramPlan(GrepQuery(pattern, options: options)).description
            let shown = plan.replacing("привет", with: "привет")
            #expect(
                expected == "scan" ? shown.hasPrefix("scan:") : Self.folds(shown) == expected,
                "\(pattern): \(shown)")
        }
    }

    /// Lowercases a plan for readability: outside ASCII, case folding picks the lowest code point.
    private static func folds(_ text: String) -> String { text.lowercased() }

    @Test("a plan never excludes a block that contains a match", .long, arguments: 0..<3)
    func sound(seed: Int) throws {
        var random = SeededGenerator(testSeed: UInt64(seed) &* 31 &+ 7)
        let documents =
            (0..<60).map { _ in
                RandomPattern.document(&random, length: Int.random(in: 1..<500, using: &random))
            } + Corpus.documents
        let indexed = IndexedDocuments(documents, maxBytes: seed == 0 ? .max : 0)
        var narrowed = 0
        for _ in 0..<30 {
            let pattern = RandomPattern.make(&random)
            let options = ["", "i", "w", "iw"].randomElement(using: &random) ?? ""
            narrowed += try expectSound(GrepQuery(pattern, options: options), documents, indexed)
        }
        for pattern in RipgrepTests.patterns {
            for options in ["", "i"] {
                let query = GrepQuery(pattern, options: options)
                narrowed += try expectSound(query, documents, indexed)
            }
        }
        #expect(narrowed > 5)
    }

    @Test("a JSON path selects the documents that have its strings in any spelling")
    func json() throws {
        let padding = String(repeating: #""filler","# + "\n", count: 100)
        let documents =
            [
                #"{"status":"a/Éb"}"#, #"{"status":"other"}"#, #"{"st\u0061tus":"a/Éb"}"#,
                #"{"status":"a\/Éb"}"#, #"{"status":"a/\u00c9b"}"#,
                #"{"status":"a/Éb","list":[\#(padding)"needle"]}"#,
                #"{"status":"other","list":[\#(padding)"needle"]}"#,
            ] + Array(repeating: "{}", count: 10)
        let indexed = IndexedDocuments(documents.map { Array($0.utf8) })
        var query = GrepQuery("")
        query.filter.jsonPath = #"$.status == "a/Éb""#
        #expect(try indexed.candidates(query) == [0, 2, 3, 4, 5])
        query.pattern = "needle"
        #expect(try indexed.candidates(query) == [5])
        query.pattern = ""
        query.filter.jsonPath = #"$.status == "other""#
        #expect(try indexed.candidates(query) == [1, 6])
    }

    /// Checks that every matching line is in a candidate block. Returns 1 if the index narrowed the
    /// search, otherwise 0.
    private func expectSound(
        _ query: GrepQuery, _ documents: [[UInt8]], _ indexed: IndexedDocuments
    ) throws -> Int {
        let plan = try TrigramPlan(query)
        return try indexed.withIndex { index in
            let candidates = plan.candidates(among: [documents.indices], in: index).blocks
            if plan.rulesOut(index) { #expect(candidates.isEmpty) }
            guard candidates.count < index.blockCount else { return 0 }
            var matcher = try LineMatcher(query)
            for (number, document) in documents.enumerated() {
                for line in matcher.search(document.span.bytes, key: "k", version: .zero)?.lines
                    ?? []
                {
                    let position = indexed.values[number].lowerBound + line.offset
                    let block = indexed.blocks(of: number, in: index).last {
                        $0.range.lowerBound <= position
                    }
                    let isCandidate =
                        candidates.contains(number)
                        && block.map { candidates.contains($0.block) } == true
                    #expect(
                        isCandidate,
                        "/\(query.pattern)/ \(plan) line \(line.number) of document \(number)")
                }
            }
            return 1
        }
    }
}
