package import GrepvineDistCore

/// The required and excluded patterns of a query. A document passes if `grep -l` would list it for
/// each required pattern, and `grep -L` for each excluded one.
extension LineMatcher {
    /// Compiles the patterns. Together they have the size limits and the cache of one pattern.
    static func compileConditions(of query: GrepQuery) throws(PatternError) -> [LineMatcher] {
        let queries = query.filter.patterns.map(query.condition)
        var (syntaxes, matchers) = ([RegexAST](), [LineMatcher]())
        do throws(PatternError) {
            for query in queries { syntaxes.append(try PatternParser.syntax(of: query)) }
            if queries.count > 1 { _ = try LineFinder(anyOf: syntaxes) }
            for query in queries { matchers.append(try LineMatcher(query)) }
        } catch {
            throw PatternError("in an AND or NOT pattern: \(error.message)", at: error.position)
        }
        for index in matchers.indices { matchers[index].finder.shareCache(among: queries.count) }
        return matchers
    }

    /// Returns whether a text without compressed streams or base64 passes.
    package mutating func meetsConditions(_ text: UnsafeRawBufferPointer) -> Bool {
        checkConditions { unsafe $0.matchesAnySpelling(of: text) }
    }

    /// Returns whether a line matches as it is stored, or without its JSON escapes.
    package mutating func matchesAnySpelling(of text: UnsafeRawBufferPointer) -> Bool {
        unsafe finder.hasMatchingLine(text) || query.target == .values && respell(text) != nil
    }

    /// Returns whether a value passes.
    package mutating func meetsConditions(decoded value: DecodedValue) -> Bool {
        guard value.failures.isEmpty || query.admitsUnreadable else { return false }
        return checkConditions { $0.text(of: value).isMatch }
    }

    private mutating func checkConditions(_ matches: (inout LineMatcher) -> Bool) -> Bool {
        for index in conditions.indices {
            let isMatch = withCondition(index, matches)
            if finder.isStopped || isMatch != (index < query.filter.required.count) { return false }
        }
        return true
    }

    /// Calls `body` with the matcher of one of `GrepFilter.patterns`.
    package mutating func withCondition(_ index: Int, _ body: (inout LineMatcher) -> Bool) -> Bool {
        // The condition borrows the poller, so that stopping it stops the entire search.
        swap(&finder.poller, &conditions[index].finder.poller)
        defer { swap(&finder.poller, &conditions[index].finder.poller) }
        return body(&conditions[index])
    }
}

extension GrepQuery {
    /// Whether a value can pass the filter although a part of it is unreadable. That part may match
    /// an excluded pattern, or hold the member that should have prevented a deletion.
    package var admitsUnreadable: Bool {
        filter.excluded.isEmpty && (filter.jsonPath == nil || !options.selectsWholeKeys)
    }

    /// Returns the query that finds the lines of a required or excluded pattern.
    func condition(_ pattern: String) -> GrepQuery {
        var query = GrepQuery(pattern)
        (query.options, query.target, query.binary) = (options, target, binary)
        (query.options.inverted, query.output) = (false, .keys)
        return query
    }

    /// The well-formed patterns that the value of every hit matches, in any output mode.
    var requiredSyntaxes: [RegexAST] {
        guard target != .keys else { return [] }
        return filter.required.compactMap { try? PatternParser.syntax(of: condition($0)) }
    }
}
