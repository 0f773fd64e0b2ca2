import GrepvineDistCore
import GrepvineSearch

/// The parsed command line of `grep`: the query and the output style.
struct GrepCommandOptions {
    var query: GrepQuery
    var style: GrepStyle
    /// Whether to print nothing and report the result only by the exit code (`--quiet`).
    let isQuiet: Bool
    /// The local files to search; nil for a cluster search.
    let files: FileSelection?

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
        isQuiet = values.toggle("quiet") && !values.toggle("stats")
        if values.toggle("files") {
            guard values.optionalInteger("limit") == nil else {
                throw CommandError(
                    "--limit cannot be used with --files; use -m to limit the matches per file")
            }
            for flag in ["cursor", "max-bytes", "max-reply-bytes", "consistency", "db"]
            where values.optionalText(flag) != nil {
                throw CommandError("--\(flag) cannot be used with --files")
            }
            guard !values.toggle("explain") else {
                throw CommandError("--explain cannot be used with --files")
            }
            guard values.texts("at-least").isEmpty else {
                throw CommandError("--at-least cannot be used with --files")
            }
            files = FileSelection(values, paths: arguments.map(\.bytes))
        } else if let flag = ["max-depth", "max-filesize"].first(where: {
            values.optionalText($0) != nil
        }) {
            throw CommandError("--\(flag) requires --files")
        } else if let extra = arguments.first {
            throw CommandError(
                "unexpected argument `\(extra)`; use --prefix or --glob to select keys,"
                    + " or --files to search local files")
        } else {
            files = nil
        }
        query = Self.query(of: patterns, values)
        query.target = target
        query.filter = try Self.filter(values)
        try query.selectKeys(values)
        query.consistency = values.grepConsistency
        query.atLeast = try Self.minVersions(values)
        style = GrepStyle(values, console, files)
        try configureFormat(values)
        configureContext(values)
        configureBinaryMode(values)
        if let problem = query.targetProblem { throw CommandError(problem) }
    }

    private static func target(_ values: ResolvedSettings) throws(CommandError) -> GrepQuery.Target
    {
        let conflicts = [
            ["raw", "keys", "unreadable", "search-zip"], ["keys", "unreadable", "files"],
        ]
        for given in conflicts.map({ $0.filter(values.toggle) }) where given.count > 1 {
            throw CommandError("--\(given[0]) cannot be used with --\(given[1])")
        }
        if values.toggle("keys") { return .keys }
        if values.toggle("unreadable") { return .unreadableValues }
        if values.toggle("search-zip") { return .values }
        return values.toggle("raw") || values.toggle("files") ? .rawValues : .values
    }

    private static func patterns(
        _ values: ResolvedSettings, _ arguments: inout ArraySlice<RawArgument>, _ console: Console
    ) throws(CommandError) -> [String] {
        var patterns = values.texts("regexp")
        let changesKeys = values.toggle("delete") || values.optionalDuration("expire") != nil
        for path in values.rawValues("file") {
            let lines = try console.readFile(path == "-" ? "/dev/stdin" : path).split(
                separator: .lineFeed, omittingEmptySubsequences: false)
            if changesKeys, values.toggle("invert-match"), lines.allSatisfy({ $0.isEmpty }) {
                throw CommandError(
                    "\(path) is empty, so with -v it protects no document; nothing was changed")
            }
            for (index, line) in lines.enumerated() where index < lines.count - 1 || !line.isEmpty {
                let line = line.last == UInt8(ascii: "\r") ? line.dropLast() : line
                guard let text = String(validating: line, as: UTF8.self) else {
                    throw CommandError("\(path): line \(index + 1) is not valid UTF-8")
                }
                if text.isEmpty, changesKeys {
                    throw CommandError(
                        "\(path): line \(index + 1) is an empty pattern; nothing was changed")
                }
                patterns.append(text)
            }
        }
        if patterns.isEmpty, values.texts("file").isEmpty {
            guard let first = arguments.popFirst() else {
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
        var query: GrepQuery
        if patterns.count == 1, !matchesEntireLines {
            query = GrepQuery(patterns[0])
            query.options.isLiteral = isLiteral
        } else {
            let branches = patterns.map { "(?:\(isLiteral ? escaped($0) : $0))" }
            // An empty pattern list becomes an empty character class, which matches no line.
            let joined = branches.isEmpty ? "[^\\x00-\\x{10FFFF}]" : branches.joined(separator: "|")
            query = GrepQuery(matchesEntireLines ? "^(?:\(joined))$" : joined)
        }
        query.options.ignoresCase =
            switch values.lastEnabled(of: ["ignore-case", "case-sensitive", "smart-case"]) {
            case "ignore-case": true
            case "smart-case": !patterns.contains { SmartCase.hasUppercase($0, isLiteral) }
            default: false
            }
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

    private static func filter(_ values: ResolvedSettings) throws(CommandError) -> DocumentFilter {
        var filter = DocumentFilter()
        filter.contentType = values.optionalText("content-type").map(ContentType.init(name:))
        filter.newerThan = values.optionalDuration("newer-than")
        for path in values.texts("json-path") {
            do throws(PatternError) {
                filter.jsonPath = try JSONFilter.joined(filter.jsonPath, path)
            } catch {
                throw CommandError("--json-path: \(error)")
            }
        }
        return filter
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
    /// searched by default. Local files are skipped, like those that ripgrep finds in a directory.
    private mutating func configureBinaryMode(_ values: ResolvedSettings) {
        if values.toggle("text") {
            query.binary = .text
        } else if values.toggle("binary") {
            query.binary = .report
        } else {
            query.binary = files == nil ? .text : .skip
            style.escapesBinaryLines = files == nil
        }
        style.skipsBinary = query.binary == .skip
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
