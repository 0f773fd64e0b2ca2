import GrepvineDistCore
import GrepvineReports
import GrepvineSearch

/// The parsed command line of `grep`: the query and the output style.
struct GrepCommandOptions {
    var query: GrepQuery
    var style: GrepStyle
    /// Whether to print nothing and report the result only by the exit code (`--quiet`).
    let isQuiet: Bool
    /// The time limit for the entire search; nil to continue while it makes progress.
    let timeout: Duration?
    /// The patterns that the query joins; empty if it has only one.
    private(set) var listedPatterns: [ListedPattern] = []

    /// The flags that apply only to a search that returns hits.
    private static let hitFlags: [Setting] = [
        .grep(.sort), .grep(.sortReverse), .grep(.timestamps), .grep(.context), .grep(.before),
        .grep(.after), .null, .stats, .explain, .grep(.cursor), .grep(.maxReplyBytes),
    ]

    /// Parses the flags and arguments of `grep`. The first of `arguments` is the pattern, unless
    /// `-e` or `-f` was given.
    init(
        _ values: ResolvedSettings, arguments: [RawArgument], console: Console
    ) throws(CommandError) {
        var arguments = arguments[...]
        try values.refuse(
            [.grep(.raw), .grep(.keyNames), .grep(.unreadable), .grep(.unrecognized)],
            with: .searchZip)
        try values.refuse([.grep(.sort)], with: .grep(.sortReverse))
        query = try GrepRequestBuilder(values).query
        var patterns = [""]
        if !query.target.isListing {
            patterns = try Self.patterns(for: query, values, &arguments, console)
        } else if !arguments.isEmpty || values.isGiven(.regexp) || values.isGiven(.patternFile) {
            let flag = query.target == .unreadableValues ? "unreadable" : "unrecognized"
            throw CommandError("--\(flag) takes no pattern")
        }
        // There may be millions of them, so their keys are listed only on request.
        if query.target == .unrecognizedValues, query.grouping == nil,
            !([.grep(.files), .grep(.count), .quiet, .delete, .expire] + Self.hitFlags).contains(
                where: values.isGiven)
        {
            query.grouping = .prefix
        }
        timeout = values.givenTimeout
        isQuiet = values[.quiet] && !values[.stats]
        if let extra = arguments.first {
            throw CommandError(
                "unexpected argument `\(extra)`; use --prefix or --glob to select keys")
        }
        style = GrepStyle(values, console)
        try checkFilters()
        configurePatterns(patterns, values)
        // Unlike the other front ends, ripgrep allows -c with -l, and has more such flags.
        query.output = .lines
        if query.grouping != nil {
            try configureGrouping(values)
        } else {
            try configureFormat(values)
        }
        query.options.decodesMatches = style.onlyMatching && style.format != .json
        if query.output != .lines {
            query.contextBefore = 0
            query.contextAfter = 0
        }
        style.hasContext = query.contextBefore > 0 || query.contextAfter > 0
        configureBinaryMode(values)
        if let problem = query.targetProblem { throw CommandError(problem) }
    }

    private static let maxPatternFileSize = 64 << 20

    private static func patterns(
        for query: GrepQuery, _ values: ResolvedSettings,
        _ arguments: inout ArraySlice<RawArgument>, _ console: Console
    ) throws(CommandError) -> [String] {
        var patterns = values[.regexp]
        let changesKeys = values[.delete] || values[.expire] != nil
        for path in values[.patternFile] {
            let lines = try console.readLines(path, limit: maxPatternFileSize)
            if changesKeys, query.options.inverted, lines.allSatisfy({ $0.isEmpty }) {
                throw CommandError(
                    "\(path) is empty, so with -v it protects no document; nothing was changed")
            }
            for (index, text) in lines.enumerated() {
                // A line of spaces looks empty, and matches nearly as much.
                if changesKeys, text.allSatisfy(\.isWhitespace) {
                    throw CommandError(
                        "\(path): line \(index + 1) is an empty pattern; nothing was changed")
                }
                if let problem = PatternLine.problem(in: text) {
                    throw CommandError("\(path): line \(index + 1) \(problem)")
                }
                if text.isEmpty, lines.count > 1 {
                    console.warn("\(path): line \(index + 1) is empty, so it matches every line")
                }
                patterns.append(text)
            }
        }
        if patterns.isEmpty, values[.patternFile].isEmpty {
            guard let first = arguments.popFirst() else {
                // These flags would keep the empty pattern from selecting every line.
                if !query.options.inverted, !values[.lineRegexp],
                    query.filter.examinesContent || query.grouping != nil || !query.fields.isEmpty
                {
                    return [""]
                }
                throw CommandError(
                    "no pattern given; use -l '' to list all text documents that match"
                        + " the filters")
            }
            guard let text = first.text else {
                throw CommandError("the pattern `\(first)` is not valid UTF-8")
            }
            patterns = [text]
        }
        // Once joined, `[a` and `b]` would form one class that matches almost everything.
        if changesKeys, patterns.count > 1, !query.options.isLiteral,
            let malformed = patterns.first(where: { !GrepQuery($0).isWellFormed })
        {
            throw CommandError("the pattern `\(malformed)` is malformed; nothing was changed")
        }
        return patterns
    }

    /// Joins the patterns into one, and applies `-x` and `-S`, which a query does not have.
    private mutating func configurePatterns(_ patterns: [String], _ values: ResolvedSettings) {
        let isLiteral = query.options.isLiteral
        let matchesEntireLines = values.lastEnabled(of: [.lineRegexp, .grep(.word)]) == .lineRegexp
        let caseFlag = values.lastEnabled(of: [.grep(.ignoreCase), .caseSensitive, .smartCase])
        func ignoresCase(_ pattern: String) -> Bool {
            caseFlag == .grep(.ignoreCase)
                || caseFlag == .smartCase && !SmartCase.hasUppercase(pattern, isLiteral)
        }
        let required = query.filter.required
        let excluded = query.filter.excluded
        let foldsCase = ignoresCase("") && patterns.allSatisfy(ignoresCase)
        // All patterns share the query's options, but smart case decides for each filter alone.
        let staysLiteral =
            isLiteral && patterns.count == 1 && !matchesEntireLines
            && (required + excluded).allSatisfy { ignoresCase($0) == foldsCase }
        func expression(_ texts: [String]) -> String {
            let branches = isLiteral && !staysLiteral ? texts.map(Self.escaped) : texts
            if branches.count == 1, !matchesEntireLines { return branches[0] }
            // An empty pattern list becomes an empty character class, which matches no line.
            if branches.isEmpty { return "[^\\x00-\\x{10FFFF}]" }
            let joined = branches.map { "(?:\($0))" }.joined(separator: "|")
            return matchesEntireLines ? "^(?:\(joined))$" : joined
        }
        func filter(_ text: String) -> String {
            let flags: String = ignoresCase(text) == foldsCase ? "" : foldsCase ? "(?-i)" : "(?i)"
            return flags + expression([text])
        }
        query.pattern = expression(patterns)
        if patterns.count > 1 {
            listedPatterns = patterns.map {
                ListedPattern(text: $0, expression: expression([$0]), isLiteral: isLiteral)
            }
        }
        query.filter.required = required.map(filter)
        query.filter.excluded = excluded.map(filter)
        query.options.isLiteral = staysLiteral
        query.options.ignoresCase = foldsCase
        if matchesEntireLines { query.options.wholeWords = false }
        query.options.endsLinesWithCRLF = values[.crlf]
    }

    private func checkFilters() throws(CommandError) {
        if query.filter.required.contains("") { throw CommandError("--and: the pattern is empty") }
        if query.filter.excluded.contains("") { throw CommandError("--not: the pattern is empty") }
        guard let path = query.filter.jsonPath else { return }
        do { _ = try JSONFilter(path) } catch { throw CommandError("--json-path: \(error)") }
    }

    /// Selects the groups of a count, and whether it counts lines, matches or documents.
    private mutating func configureGrouping(_ values: ResolvedSettings) throws(CommandError) {
        try values.refuse(Self.hitFlags + [.grep(.countBy), .grep(.limit)], with: .grep(.total))
        try values.refuse(Self.hitFlags, with: .grep(.countBy))
        if values[.json] { style.format = .json }
        if values[.filesWithoutMatch] {
            query.output = .keysWithoutMatch
        } else if values.isGiven(.grep(.files)) {
            try require(query.grouping != .match, "a count by match has no -l")
            query.output = .keys
        } else if values[.countMatches] || style.onlyMatching, !query.options.inverted {
            query.output = .matchCounts
        } else if query.target == .keys || query.target.isListing
            || (query.pattern.isEmpty && query.filter.jsonPath != nil)
        {
            query.output = .keys
        }
    }

    /// Selects the output format. Counting takes precedence over listing keys, as in ripgrep.
    private mutating func configureFormat(_ values: ResolvedSettings) throws(CommandError) {
        let counts = values.isGiven(.grep(.count)) || values[.countMatches]
        let keys = values.isGiven(.grep(.files)) || values[.filesWithoutMatch]
        let isListing = query.target.isListing
        if values[.json] {
            if counts || keys {
                throw CommandError(
                    "--json cannot be used with --count, --count-matches,"
                        + " --files-with-matches or --files-without-match")
            }
            style.format = .json
            if isListing { query.output = .keys }
        } else if counts {
            let countsMatches = values[.countMatches] || style.onlyMatching
            style.format = countsMatches && !query.options.inverted ? .matchCounts : .counts
            query.output = style.format == .counts ? .lineCounts : .matchCounts
        } else if keys || isQuiet && query.fields.isEmpty || isListing
            || (query.target == .keys && !style.onlyMatching)
        {
            style.format = .keys
            query.output = values[.filesWithoutMatch] ? .keysWithoutMatch : .keys
        }
        if style.omitsHits, query.output != .keysWithoutMatch, !isListing, query.fields.isEmpty {
            query.output = query.options.inverted ? .lineCounts : .matchCounts
        }
        if isQuiet, query.limit == nil { query.limit = 1 }
    }

    /// Selects how binary documents are handled. A cache holds many binary values, so they are
    /// searched by default.
    private mutating func configureBinaryMode(_ values: ResolvedSettings) {
        if values[.binaryAsText] {
            query.binary = .text
        } else if values[.binary] {
            query.binary = .report
        } else {
            style.escapesBinaryLines = query.fields.isEmpty
        }
        // With JSON output, a binary document's matching lines are all printed, with the offset of
        // its NUL byte, instead of a "binary file matches" notice.
        if query.binary == .report, style.format == .json { query.binary = .splitAtNUL }
        style.hidesBinaryLines = query.binary == .report
    }

    /// Escapes `text` so that it matches literally in a regular expression.
    static func escaped(_ text: String) -> String {
        var result = ""
        // A `Character` would hide an operator that is followed by a combining mark.
        for scalar in text.unicodeScalars {
            if #"\.+*?()|[]{}^$#&-~"#.unicodeScalars.contains(scalar) { result += "\\" }
            result.unicodeScalars.append(scalar)
        }
        return result
    }
}
