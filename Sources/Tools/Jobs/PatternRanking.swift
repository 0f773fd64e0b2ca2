import Grepvine
import GrepvineDistCore
import GrepvineSearch

/// One of several patterns of `-e` and `-f`.
struct ListedPattern {
    /// The pattern as the user gave it.
    let text: String
    /// The regular expression that stands for it under the options of the query.
    let expression: String
    let isLiteral: Bool
}

/// Finds the pattern of a list that selects the most documents of a job.
///
/// Each count takes a search. Of a long list, only the patterns with the most matches are counted,
/// which one more search finds.
struct PatternRanking {
    let patterns: [ListedPattern]
    let work: GrepJob
    let client: GrepvineClient
    let timeout: Duration?

    private static let maxCounts = 8
    /// The number of the most frequent matching texts that are attributed to patterns.
    private static let maxTexts = 1000

    /// Returns nil without a list, or if its patterns name the documents to keep.
    func broadest() async throws -> (pattern: String, count: Int)? {
        guard !work.query.options.inverted else { return nil }
        var best: (pattern: String, count: Int)?
        for pattern in patterns.count <= Self.maxCounts ? patterns : try await mostMatching() {
            var single = work
            single.query.pattern = pattern.expression
            let count = try await ChangePreview.count(single, client, timeout: timeout)
            if count > best?.count ?? 0 { best = (pattern.text, count) }
        }
        return best
    }

    private func mostMatching() async throws -> [ListedPattern] {
        var query = work.searchQuery
        query.options.isForChange = false
        query.output = .lines
        query.grouping = .match
        query.limit = Self.maxTexts
        var texts: [GrepCount] = []
        for try await event in client.grep(query, timeout: timeout) {
            if case .summary(let summary) = event { texts = summary.counts }
        }
        func folded(_ text: String) -> String {
            query.options.ignoresCase ? text.lowercased() : text
        }
        let counts = Dictionary(texts.map { (folded($0.text), $0.count) }, uniquingKeysWith: +)
        var ranked: [(pattern: ListedPattern, matches: Int)] = []
        for pattern in patterns {
            let count =
                pattern.isLiteral
                ? counts[folded(pattern.text)] ?? 0 : try matches(of: pattern, in: texts)
            if count > 0 { ranked.append((pattern, count)) }
        }
        return ranked.sorted { $0.matches > $1.matches }.prefix(Self.maxCounts).map(\.pattern)
    }

    private func matches(of pattern: ListedPattern, in texts: [GrepCount]) throws -> Int {
        var query = GrepQuery(pattern.expression)
        query.options.ignoresCase = work.query.options.ignoresCase
        var matcher = try LineMatcher(query)
        return texts.reduce(0) { sum, text in
            text.value.withUnsafeBytes { matcher.selects($0) } == true ? sum + text.count : sum
        }
    }
}
