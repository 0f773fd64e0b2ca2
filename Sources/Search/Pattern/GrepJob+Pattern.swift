package import GrepvineDistCore

extension GrepJob {
    /// The reason to refuse a well-formed pattern as too dangerous; nil if there is none. An empty
    /// pattern usually comes from an empty search field, and an empty alternative from a list of
    /// patterns with a missing entry.
    package var patternProblem: String? {
        if query.filter.globs.contains("!") { return "the glob ! is empty and protects no key" }
        if let problem = query.databaseProblem { return problem }
        if query.pattern.isEmpty, !query.hasConditions {
            return "the pattern is empty, and there is no other condition such as a key prefix"
        }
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

    /// Whether anything besides the pattern and the database limits the selected keys.
    fileprivate var hasConditions: Bool {
        filter != GrepFilter() || target.isListing
            || keyPrefix != DatabaseKeyPrefix.prefix(database ?? 0)
    }

    /// The reason to refuse a change of the selected keys if the prefix ends inside a database's
    /// prefix, like `@db1`, which also selects databases 10 to 15; otherwise nil.
    package var databaseProblem: String? {
        // A glob that selects keys implies one database (`KeySelector`).
        let onlyExcludes = filter.globs.allSatisfy { $0.utf8.first == UInt8(ascii: "!") }
        guard database == nil, onlyExcludes, DatabaseKeyPrefix.isUnfinished(keyPrefix) else {
            return nil
        }
        let text = String(decoding: keyPrefix, as: UTF8.self)
        return "the prefix \(text) covers several databases; name one with its slash, as in @db1/"
    }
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
