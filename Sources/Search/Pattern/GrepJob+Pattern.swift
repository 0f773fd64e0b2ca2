package import GrepvineDistCore

extension GrepJob {
    /// The reason to refuse a well-formed pattern as too dangerous; nil if there is none. An empty
    /// alternative usually comes from a list of patterns with a missing entry.
    package var patternProblem: String? {
        if query.filter.globs.contains("!") { return "the glob ! is empty and protects no key" }
        let queries = [query] + query.filter.patterns.map(query.condition)
        let syntaxes = queries.compactMap { try? PatternParser.syntax(of: $0) }
        guard query.filter.patterns.contains("") || syntaxes.contains(where: \.hasEmptyAlternative)
        else { return nil }
        return "one of the patterns or alternatives is empty, and could select unrelated documents"
    }
}

extension GrepQuery {
    /// Whether the pattern can be parsed.
    package var isWellFormed: Bool { (try? PatternParser.syntax(of: self)) != nil }
}

extension RegexAST {
    /// Whether an empty alternative lets the whole pattern match the empty string, as in `a|` but
    /// not in `a(b|)`.
    fileprivate var hasEmptyAlternative: Bool {
        switch self {
        case .empty, .scalars, .look: false
        case .alternation(let items):
            items.contains { $0 == .concatenation([]) || $0.hasEmptyAlternative }
        case .concatenation(let items): isNullable && items.contains { $0.hasEmptyAlternative }
        case .repetition(let item, _, _, _): item.hasEmptyAlternative
        }
    }
}
