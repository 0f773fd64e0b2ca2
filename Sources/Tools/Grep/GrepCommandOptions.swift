import GrepvineDistCore
import GrepvineSearch
import GrepvineTransport

/// The parsed command line of `grep`: the query and the output style.
struct GrepCommandOptions {
    var query: GrepQuery
    var style: GrepStyle
    /// Whether to print nothing and report the result only by the exit code (`--quiet`).
    let isQuiet: Bool
    /// The time limit for the entire search; nil to continue while it makes progress.
    let timeout: Duration?

    /// The flags that apply only to a search that returns hits.
    private static let hitFlags = [
        "sort", "sortr", "timestamps", "context", "before-context", "after-context", "null",
        "stats", "explain", "cursor", "max-reply-bytes",
    ]

    /// Parses the flags and arguments of `grep`. The first of `arguments` is the pattern, unless
    /// `-e` or `-f` was given.
    init(
        _ values: ResolvedSettings, arguments: [RawArgument], console: Console
    ) throws(CommandError) {
        var arguments = arguments[...]
        let target = try Self.target(values)
        var patterns = [""]
        if target != .unreadableValues {
            patterns = try Self.patterns(values, &arguments, console)
        } else if !arguments.isEmpty || values.isGiven("regexp") || values.isGiven("file") {
            throw CommandError("--unreadable takes no pattern")
        }
        timeout = values.givenTimeout
        isQuiet = values.toggle("quiet") && !values.toggle("stats")
        if let extra = arguments.first {
            throw CommandError(
                "unexpected argument `\(extra)`; use --prefix or --glob to select keys")
        }
        query = Self.query(of: patterns, values)
        query.target = target
        try Self.addFilters(values, to: &query.filter)
        try query.selectKeys(values)
        query.consistency = values.grepConsistency
        query.atLeast = try Self.minVersions(values)
        style = GrepStyle(values, console)
        try configureOrder(values)
        if values.toggle("total") || values.isGiven("count-by") {
            try configureGrouping(values)
        } else {
            try configureFormat(values)
        }
        query.options.decodesMatches = style.onlyMatching && style.format != .json
        configureContext(values)
        configureBinaryMode(values)
        if let problem = query.targetProblem { throw CommandError(problem) }
    }

    private static func target(_ values: ResolvedSettings) throws(CommandError) -> GrepQuery.Target
    {
        let conflicts = [
            ["raw", "keys", "unreadable", "search-zip"]
        ]
        for given in conflicts.map({ $0.filter(values.toggle) }) where given.count > 1 {
            throw CommandError("--\(given[0]) cannot be used with --\(given[1])")
        }
        if values.toggle("keys") { return .keys }
        if values.toggle("unreadable") { return .unreadableValues }
        if values.toggle("search-zip") { return .values }
        return values.toggle("raw") ? .rawValues : .values
    }

    private static func patterns(
        _ values: ResolvedSettings, _ arguments: inout ArraySlice<RawArgument>, _ console: Console
    ) throws(CommandError) -> [String] {
        var patterns = values.texts("regexp")
        let changesKeys = values.toggle("delete") || values.optionalDuration("expire") != nil
        for path in values.rawValues("file") {
            // Any line can have a byte order mark, because files may have been concatenated.
            let lines = try console.readFile(path == "-" ? "/dev/stdin" : path).split(
                separator: .lineFeed, omittingEmptySubsequences: false
            ).map { $0.starts(with: "\u{feff}".utf8) ? $0.dropFirst(3) : $0 }
            if changesKeys, values.toggle("invert-match"), lines.allSatisfy({ $0.isEmpty }) {
                throw CommandError(
                    "\(path) is empty, so with -v it protects no document; nothing was changed")
            }
            for (index, line) in lines.enumerated() where index < lines.count - 1 || !line.isEmpty {
                let line = line.last == UInt8(ascii: "\r") ? line.dropLast() : line
                guard let text = String(validating: line, as: UTF8.self) else {
                    throw CommandError("\(path): line \(index + 1) is not valid UTF-8")
                }
                // A line of spaces looks empty, and matches nearly as much.
                if changesKeys, text.allSatisfy(\.isWhitespace) {
                    throw CommandError(
                        "\(path): line \(index + 1) is an empty pattern; nothing was changed")
                }
                patterns.append(text)
            }
        }
        if patterns.isEmpty, values.texts("file").isEmpty {
            guard let first = arguments.popFirst() else {
                // These flags would keep the empty pattern from selecting every line.
                if !values.toggle("invert-match"), !values.toggle("line-regexp"),
                    ["json-path", "and", "not", "total", "count-by"].contains(where: values.isGiven)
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
        if changesKeys, patterns.count > 1, !values.toggle("fixed-strings"),
            let malformed = patterns.first(where: { !GrepQuery($0).isWellFormed })
        {
            throw CommandError("the pattern `\(malformed)` is malformed; nothing was changed")
        }
        return patterns
    }

    private static func query(of patterns: [String], _ values: ResolvedSettings) -> GrepQuery {
        let isLiteral = values.toggle("fixed-strings")
        let matchesEntireLines =
            values.lastEnabled(of: ["line-regexp", "word-regexp"]) == "line-regexp"
        let caseFlag = values.lastEnabled(of: ["ignore-case", "case-sensitive", "smart-case"])
        func ignoresCase(_ pattern: String) -> Bool {
            caseFlag == "ignore-case"
                || caseFlag == "smart-case" && !SmartCase.hasUppercase(pattern, isLiteral)
        }
        let (required, excluded) = (values.texts("and"), values.texts("not"))
        let foldsCase = ignoresCase("") && patterns.allSatisfy(ignoresCase)
        // All patterns share the query's options, but smart case decides for each filter alone.
        let staysLiteral =
            isLiteral && patterns.count == 1 && !matchesEntireLines
            && (required + excluded).allSatisfy { ignoresCase($0) == foldsCase }
        func expression(_ texts: [String]) -> String {
            let branches = isLiteral && !staysLiteral ? texts.map(escaped) : texts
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
        var query = GrepQuery(expression(patterns))
        query.filter.required = required.map(filter)
        query.filter.excluded = excluded.map(filter)
        (query.options.isLiteral, query.options.ignoresCase) = (staysLiteral, foldsCase)
        query.options.wholeWords = values.toggle("word-regexp") && !matchesEntireLines
        query.options.inverted = values.toggle("invert-match")
        query.options.endsLinesWithCRLF = values.toggle("crlf")
        query.limit = values.optionalInteger("limit")
        query.cursor = values.optionalText("cursor")
        query.maxBytes = values.optionalByteCount("max-bytes")
        query.maxReplyBytes = values.optionalByteCount("max-reply-bytes")
        query.limitPerDocument = values.optionalInteger("max-count")
        return query
    }

    private static func addFilters(
        _ values: ResolvedSettings, to filter: inout DocumentFilter
    ) throws(CommandError) {
        for flag in ["and", "not"] where values.texts(flag).contains("") {
            throw CommandError("--\(flag): the pattern is empty")
        }
        filter.contentType = values.optionalText("content-type").map(ContentType.init(name:))
        (filter.newerThan, filter.notBefore) = try timeBound("newer-than", values)
        (filter.olderThan, filter.before) = try timeBound("older-than", values)
        for path in values.texts("json-path") {
            do throws(PatternError) {
                filter.jsonPath = try JSONFilter.joined(filter.jsonPath, path)
            } catch {
                throw CommandError("--json-path: \(error)")
            }
        }
    }

    private static func timeBound(
        _ flag: String, _ values: ResolvedSettings
    ) throws(CommandError) -> (Duration?, WallTime?) {
        guard let text = values.optionalText(flag) else { return (nil, nil) }
        if let age = DurationFormat.parse(text), age >= .milliseconds(1) { return (age, nil) }
        if let time = WallTime(rfc3339: text) ?? WallTime(local: text, now: SystemClock.wall()) {
            return (nil, time)
        }
        throw CommandError(
            "--\(flag): invalid value `\(text)`; expected a duration such as 15m, or a time such"
                + " as 09:00, 2026-12-29, '2026-12-29 09:00' or 2026-12-29T09:00:00Z")
    }

    private static func minVersions(_ values: ResolvedSettings) throws(CommandError) -> [GrepQuery
        .KeyVersion]
    {
        var minVersions: [GrepQuery.KeyVersion] = []
        for text in values.rawValues("at-least") {
            guard let keyVersion = GrepQuery.KeyVersion(text.bytes) else {
                throw CommandError(
                    "--at-least: invalid value `\(text)`; expected KEY=VERSION, with the"
                        + " version exactly as grepvine printed it")
            }
            minVersions.append(keyVersion)
        }
        return minVersions
    }

    private mutating func configureOrder(_ values: ResolvedSettings) throws(CommandError) {
        try values.refuse(["sort"], with: "sortr")
        if values.isGiven("sortr") { query.order = .newestFirst }
        guard values.optionalText("sort") == "modified" else { return }
        query.order = .oldestFirst
    }

    /// Selects the groups of a count, and whether it counts lines, matches or documents.
    private mutating func configureGrouping(_ values: ResolvedSettings) throws(CommandError) {
        try values.refuse(Self.hitFlags + ["count-by", "limit"], with: "total")
        try values.refuse(Self.hitFlags, with: "count-by")
        query.grouping = .total
        if let text = values.optionalText("count-by") {
            guard let grouping = GrepGrouping(text) else {
                throw CommandError(
                    "--count-by: invalid value `\(text)`; expected a JSON path such as"
                        + " '$.status', match, prefix, or a duration such as 5m")
            }
            query.grouping = grouping
        }
        if values.toggle("json") { style.format = .json }
        if values.toggle("files-without-match") {
            query.output = .keysWithoutMatch
        } else if values.toggle("files-with-matches") {
            guard query.grouping != .match else { throw CommandError("a count by match has no -l") }
            query.output = .keys
        } else if values.toggle("count-matches") || style.onlyMatching, !query.options.inverted {
            query.output = .matchCounts
        } else if query.target == .keys || query.target == .unreadableValues
            || (query.pattern.isEmpty && query.filter.jsonPath != nil)
        {
            query.output = .keys
        }
    }

    /// Selects the output format. Counting takes precedence over listing keys, as in ripgrep.
    private mutating func configureFormat(_ values: ResolvedSettings) throws(CommandError) {
        let counts = values.toggle("count") || values.toggle("count-matches")
        let keys = values.toggle("files-with-matches") || values.toggle("files-without-match")
        let listsUnreadable = query.target == .unreadableValues
        if values.toggle("json") {
            if counts || keys {
                throw CommandError(
                    "--json cannot be used with --count, --count-matches,"
                        + " --files-with-matches or --files-without-match")
            }
            style.format = .json
            if listsUnreadable { query.output = .keys }
        } else if counts {
            let countsMatches = values.toggle("count-matches") || style.onlyMatching
            style.format = countsMatches && !query.options.inverted ? .matchCounts : .counts
            query.output = style.format == .counts ? .lineCounts : .matchCounts
        } else if keys || isQuiet || listsUnreadable
            || (query.target == .keys && !style.onlyMatching)
        {
            style.format = .keys
            query.output = values.toggle("files-without-match") ? .keysWithoutMatch : .keys
        }
        if style.omitsHits, query.output != .keysWithoutMatch, !listsUnreadable {
            query.output = query.options.inverted ? .lineCounts : .matchCounts
        }
        if isQuiet, query.limit == nil { query.limit = 1 }
    }

    private mutating func configureContext(_ values: ResolvedSettings) {
        guard query.output == .lines else { return }
        let both = values.optionalInteger("context") ?? 0
        query.contextBefore = values.optionalInteger("before-context") ?? both
        query.contextAfter = values.optionalInteger("after-context") ?? both
        style.hasContext = query.contextBefore > 0 || query.contextAfter > 0
    }

    /// Selects how binary documents are handled. A cache holds many binary values, so they are
    /// searched by default.
    private mutating func configureBinaryMode(_ values: ResolvedSettings) {
        if values.toggle("text") {
            query.binary = .text
        } else if values.toggle("binary") {
            query.binary = .report
        } else {
            style.escapesBinaryLines = true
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
