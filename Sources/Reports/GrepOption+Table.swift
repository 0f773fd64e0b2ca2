import GrepvineDistCore
import GrepvineSearch

extension GrepOption {
    /// All options. The command line applies them in this order, so `-B` overrides `-C`.
    package static let table: [GrepOption] = [
        prefix, glob, database, contentType, jsonPath, and, not, newerThan, olderThan, sort,
        sortReverse, timeField, timestamps, fields, total, countBy, fixed, ignoreCase, word, invert,
        count, files, raw,
        keyNames, unreadable, unrecognized, context, before, after, maxCount, limit, maxBytes,
        maxReplyBytes,
        cursor, consistency, atLeast, timeout,
    ]

    package static let prefix = GrepOption(
        "prefix", flag: "prefix", .selection, .bytes { $0.keyPrefix = $1 },
        "Search only keys that begin with this prefix.")
    package static let glob = GrepOption(
        "glob", flag: Spelling("glob", short: "g"), mcp: "glob", .selection, isRepeatable: true,
        .text(.any("GLOB"), addGlob),
        "Search only keys that match this glob, as in KEYS; a leading ! excludes. The last"
            + " matching glob takes precedence.")
    package static let database = GrepOption(
        "db", flag: "db", .selection,
        .number(0...(DatabaseKeyPrefix.count - 1)) { $0.query.database = $1 },
        "Search only this Redis database. Default: 0 with a glob that selects keys,"
            + " otherwise all databases.")
    package static let contentType = GrepOption(
        "type", flag: "content-type", .selection,
        choice(["bytes": GrepvineContentType.bytes, "text": .text, "json": .json]) {
            $0.filter.contentType = $1
        },
        "Search only documents of this content type.")
    package static let jsonPath = GrepOption(
        "jsonpath", flag: Spelling("json-path", note: jsonPathNote), mcp: "json_path", .content,
        isRepeatable: true, .text(.any("PATH"), addJSONPath),
        "Search only documents in which this path (RFC 9535) exists or this comparison"
            + " holds, such as '$.user.name' or '$.items[*].price > 10'.")
    package static let and = GrepOption(
        "and", flag: "and", mcp: Spelling("and", isList: true), .content, isRepeatable: true,
        .text(.any("PATTERN")) { $0.filter.required.append($1) },
        "Search only documents in which a line also matches each of these patterns.")
    package static let not = GrepOption(
        "not", flag: "not", mcp: Spelling("not", isList: true), .content, isRepeatable: true,
        .text(.any("PATTERN")) { $0.filter.excluded.append($1) },
        "Search only documents in which no line matches any of these patterns. Each element"
            + " of a list, set, sorted set or stream is one document.")
    package static let newerThan = GrepOption(
        "newerthan", flag: Spelling("newer-than", note: localTimeNote), mcp: "newer_than", .age,
        bound { ($0.filter.newerThan, $0.filter.notBefore) = $1 },
        "Search only documents written since this time: an age such as 15m, or RFC 3339.")
    package static let olderThan = GrepOption(
        "olderthan", flag: "older-than", mcp: "older_than", .age,
        bound { ($0.filter.olderThan, $0.filter.before) = $1 },
        "Search only documents written before this time: an age such as 2d, or RFC 3339.")
    package static let sort = GrepOption(
        "sort", flag: Spelling("sort", lastWins: true), .output,
        order(["path": .key, "time": .oldestFirst, "modified": .oldestFirst, "none": .key]),
        "Sort by key, which is the default, or by time, oldest first: that of the time field, or"
            + " else of the last write.")
    package static let sortReverse = GrepOption(
        "sortr", flag: Spelling("sortr", lastWins: true), .output,
        order(["time": .newestFirst, "modified": .newestFirst]), "Sort by time, newest first.")
    package static let timeField = GrepOption(
        "timefield", flag: "time-field", mcp: "time_field", .output,
        .text(.any("PATH")) { $0.timeField = $1 },
        "Use this member, in ISO 8601 or Unix time, instead of the time of the write: for the"
            + " order, the bounds, intervals and timestamps. Records without it are only counted.")
    package static let fields = GrepOption(
        "fields", flag: "fields", mcp: "fields", .output, isRepeatable: true,
        .text(.any("FIELDS")) { $0.fields += splitFields($1) },
        "Show one JSON object for each record, with only these members, such as"
            + " 'status,user.id'. Each may be a JSON path.")
    package static let timestamps = GrepOption(
        "timestamps", flag: "timestamps", mcp: "timestamps", .output,
        .flag { $0.includesTimes = true },
        "Show each document's time in UTC: that of the time field, or else of the last write.")
    package static let total = GrepOption(
        "total", flag: Spelling("total", note: "Counts documents with -l, matches with -o."),
        mcp: "total", .output, .flag { $0.query.grouping = .total },
        "Show only the number of matching lines. Needs no pattern.")
    package static let countBy = GrepOption(
        "countby", flag: "count-by", mcp: "count_by", .output,
        parsed(.any("GROUP"), groupings, { GrepGrouping($0) }, { $0.grouping = $1 }),
        "Show a count for each value of a JSON path such as '$.status', for each `match`,"
            + " key `prefix`, or interval such as 5m. The limit applies to the groups.")
    package static let fixed = GrepOption(
        "fixed", flag: Spelling("fixed-strings", short: "F"), mcp: "literal", .content,
        .flag { $0.query.options.isLiteral = true },
        "Treat patterns as literal strings instead of regular expressions.")
    package static let ignoreCase = GrepOption(
        "ignorecase", flag: Spelling("ignore-case", short: "i"), mcp: "ignore_case", .content,
        .flag { $0.query.options.ignoresCase = true },
        "Match regardless of case.")
    package static let word = GrepOption(
        "word", flag: Spelling("word-regexp", short: "w"), .content,
        .flag { $0.query.options.wholeWords = true },
        "Only show matches surrounded by word boundaries.")
    package static let invert = GrepOption(
        "invert", flag: Spelling("invert-match", short: "v"), .content,
        .flag { $0.query.options.inverted = true },
        "Show lines that do not match.")
    package static let count = GrepOption(
        "count", flag: Spelling("count", short: "c"), .output,
        .flag { $0.query.output = .lineCounts },
        "Show only the number of matching lines in each document.")
    package static let files = GrepOption(
        "files", flag: Spelling("files-with-matches", short: "l"), .output,
        .flag { $0.query.output = .keys },
        "Show only the keys of documents with a match.")
    package static let raw = GrepOption(
        "raw", flag: "raw", mcp: "raw", .selection, .flag { $0.query.target = .rawValues },
        "Search only the stored bytes of values, without decoding.")
    package static let keyNames = GrepOption(
        "keynames", flag: "keys", mcp: "key_names", .selection, .flag { $0.query.target = .keys },
        "Search key names instead of values.")
    package static let unreadable = GrepOption(
        "unreadable", flag: "unreadable",
        mcp: Spelling("unreadable", note: "The pattern must be empty."), .selection,
        .flag {
            $0.query.target = .unreadableValues
            $0.query.output = .keys
        },
        "List the keys whose compressed values cannot be searched in full, instead of searching.")
    package static let unrecognized = GrepOption(
        "unrecognized", flag: "unrecognized",
        mcp: Spelling("unrecognized", note: "The pattern must be empty."), .selection,
        .flag {
            $0.query.target = .unrecognizedValues
            $0.query.output = .keys
        },
        "List the binary values of unknown format, which may hide a match, instead of searching.")
    package static let context = GrepOption(
        "context", flag: contextFlag("context", "C"), mcp: Spelling("context", max: 10), .output,
        .number(contextLines) {
            $0.query.contextBefore = $1
            $0.query.contextAfter = $1
        },
        "Number of lines to show before and after each match.")
    package static let before = GrepOption(
        "before", flag: contextFlag("before-context", "B"), .output,
        .number(contextLines) { $0.query.contextBefore = $1 },
        "Number of lines to show before each match.")
    package static let after = GrepOption(
        "after", flag: contextFlag("after-context", "A"), .output,
        .number(contextLines) { $0.query.contextAfter = $1 },
        "Number of lines to show after each match.")
    package static let maxCount = GrepOption(
        "max", flag: Spelling("max-count", short: "m", max: .max, lastWins: true), .extent,
        .number(limits) { $0.query.limitPerDocument = $1 },
        "Limit the number of matching lines per document.")
    package static let limit = GrepOption(
        "limit",
        flag: Spelling("limit", max: .max, note: "With --follow, exit after this many documents."),
        mcp: Spelling("limit", max: 1000, note: "Default: 100."), .extent,
        .number(limits) { $0.query.limit = $1 },
        "Limit the number of matching lines or documents, and report a cursor for the next page.")
    package static let maxBytes = GrepOption(
        "maxbytes", flag: Spelling("max-bytes", isSize: true), .extent,
        .number(sizes) { $0.query.maxBytes = $1 },
        "Maximum bytes that each node may scan; beyond it the result is marked incomplete.")
    package static let maxReplyBytes = GrepOption(
        "maxreplybytes", flag: Spelling("max-reply-bytes", isSize: true), .extent,
        .number(sizes) { $0.query.maxReplyBytes = $1 },
        "Maximum size of one page of results; the page ends before the document that would"
            + " exceed it.")
    package static let cursor = GrepOption(
        "cursor", flag: Spelling("cursor", max: .max), .extent,
        .text(.any("CURSOR"), maxLength: GrepQuery.maxCursorLength) { $0.cursor = $1 },
        "Continue from the cursor of the previous page, or of an earlier search that"
            + " followed new matches. The query must be the same, except for limits.")
    package static let consistency = GrepOption(
        "consistency", flag: "consistency", .extent,
        choice(["one": GrepQuery.Consistency.one, "quorum": .quorum]) { $0.consistency = $1 },
        "Consistency level: quorum reflects all writes acknowledged at QUORUM, and one asks a"
            + " single replica. The default is the cluster's read consistency.")
    package static let atLeast = GrepOption(
        "atleast", flag: "at-least", .extent, isRepeatable: true,
        .keyVersion { $0.atLeast.append($1) },
        "Search only replicas that have this version of the key or a newer one.")
    package static let timeout = GrepOption(
        "timeout", flag: nil, .extent, .number(1...600_000) { $0.timeout = .milliseconds($1) },
        "Time limit for the entire search, in milliseconds.")

    private static let contextLines = 0...10_000
    private static let limits = 1...Int(Int32.max)
    private static let sizes = 1...(1 << 50)
    private static let times = "a duration such as 15m, or a time such as 2026-01-02T03:04:05Z"
    private static let groupings =
        "a JSON path such as '$.status', match, prefix, or a duration such as 5m"
    private static let localTimeNote = "A local time is 09:00, 2026-12-29 or '2026-12-29 09:00'."
    private static let jsonPathNote =
        "JSON, hashes, stream entries and serialized values are documents. All paths must"
        + " hold. A filter may use &&, ||, !, parentheses and search(PATH, 'REGEX')."

    private static func contextFlag(_ name: String, _ short: Character) -> Spelling {
        Spelling(name, short: short, max: 100_000, lastWins: true)
    }

    @Sendable private static func addGlob(
        _ query: inout GrepQuery, _ glob: String
    ) throws(GrepOptionError) {
        guard query.filter.globs.count < GrepFilter.maxGlobs else {
            throw GrepOptionError("too many globs, the limit is \(GrepFilter.maxGlobs)")
        }
        query.filter.globs.append(glob)
    }

    /// Adds a JSON path to the query's filter, combining it with any earlier paths. A query's only
    /// path is not validated here; like the pattern, it is parsed when the search starts.
    @Sendable private static func addJSONPath(
        _ query: inout GrepQuery, _ path: String
    ) throws(GrepOptionError) {
        guard let first = query.filter.jsonPath else {
            query.filter.jsonPath = path
            return
        }
        do throws(PatternError) {
            query.filter.jsonPath = try JSONFilter.joined(first, path)
        } catch {
            throw GrepOptionError(error.description)
        }
    }

    /// Returns the kind of an option whose text is parsed. `expected` describes the valid values.
    private static func parsed<Value: Sendable>(
        _ syntax: Syntax, _ expected: String, _ parse: @escaping @Sendable (String) -> Value?,
        _ set: @escaping @Sendable (inout GrepQuery, Value) -> Void
    ) -> Kind {
        .text(syntax) { (query, text) throws(GrepOptionError) in
            guard let value = parse(text) else {
                throw GrepOptionError("is '\(text)', it must be \(expected)", expected: expected)
            }
            set(&query, value)
        }
    }

    private static func choice<Value: Sendable>(
        _ values: KeyValuePairs<String, Value>,
        _ set: @escaping @Sendable (inout GrepQuery, Value) -> Void
    ) -> Kind {
        let words = values.map { $0.key }
        return parsed(
            .choice(words), words.alternatives,
            { text in values.first { $0.key == text.lowercased() }?.value }, set)
    }

    private static func order(_ values: KeyValuePairs<String, GrepQuery.Order>) -> Kind {
        choice(values) { $0.order = $1 }
    }

    /// Splits a list of fields at the commas that are outside brackets.
    private static func splitFields(_ text: String) -> [String] {
        var fields = [""]
        var depth = 0
        var quote = Character?.none
        var isEscaped = false
        for character in text {
            if let open = quote {
                if character == open, !isEscaped { quote = nil }
                isEscaped = character == "\\" && !isEscaped
            } else if character == ",", depth == 0 {
                fields.append("")
                continue
            } else if character == "[" || character == "]" {
                depth += character == "[" ? 1 : -1
            } else if depth > 0, character == "'" || character == "\"" {
                quote = character
            }
            if character != " " || fields.last != "" { fields[fields.count - 1].append(character) }
        }
        return fields
    }

    private static func bound(
        _ set: @escaping @Sendable (inout GrepQuery, (Duration?, GrepvineTime?)) -> Void
    ) -> Kind {
        @Sendable func parse(_ text: String) -> (Duration?, GrepvineTime?)? {
            let age = DurationFormat.parse(text)
            let time = GrepvineTime(rfc3339: text)
            return age == nil && time == nil ? nil : (age, time)
        }
        return parsed(.time, times, parse, set)
    }
}

extension [String] {
    /// The words as in "bytes, text or json".
    package var alternatives: String {
        count < 2 ? joined() : dropLast().joined(separator: ", ") + " or " + self[count - 1]
    }
}
