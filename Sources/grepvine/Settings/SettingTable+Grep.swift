import GrepvineDistCore
import GrepvineTools

/// The flags of `grep`. Flags that ripgrep also has keep its names and meanings.
extension Setting {
    static let grep: [Setting] = patternFlags + filterFlags + outputFlags

    private static let patternFlags: [Setting] = [
        matching(
            "regexp", short: "e", .repeated(.text("PATTERN")),
            "A pattern to search for; may be given several times."),
        matching(
            "file", short: "f", .repeated(.raw("FILE")),
            "Read patterns from a file, one per line."),
        matching(
            "fixed-strings", short: "F", .toggle,
            "Treat patterns as literal strings instead of regular expressions."),
        matching(
            "ignore-case", short: "i", .toggle,
            "Search case-insensitively. The last of -i, -s and -S takes effect."),
        matching(
            "case-sensitive", short: "s", .toggle, "Search case-sensitively; this is the default."),
        matching(
            "smart-case", short: "S", .toggle,
            "Search case-insensitively unless a pattern contains an uppercase letter."),
        matching(
            "word-regexp", short: "w", .toggle, "Only show matches surrounded by word boundaries."),
        matching("line-regexp", short: "x", .toggle, "Only show matches that span an entire line."),
        matching("invert-match", short: "v", .toggle, "Show lines that do not match."),
        matching(
            "crlf", .toggle, "Treat CRLF as a line terminator."),
        matching(
            "max-count", short: "m", isRipgrepFlag: true, .integer(1...Int.max),
            "Limit the number of matching lines per document."),
        matching(
            "limit", .integer(1...Int.max),
            "Limit the total number of matching lines, and report a cursor for the next page."
                + " With --follow, exit after this many documents."),
        matching(
            "max-reply-bytes", .bytes(1...(1 << 50)),
            "Maximum size of one page of results; the page ends before the document that"
                + " would exceed it."),
        matching(
            "max-bytes", .bytes(1...(1 << 50)),
            "Maximum bytes that each node may scan; beyond it the result is marked incomplete."),
        matching(
            "cursor", .text("CURSOR"),
            "Continue from the cursor printed with the previous page. The query must be the same, "
                + "except for limits. With --follow, the cursor of an earlier run with --follow."),
        Setting(
            flag: "consistency", .choice(of: GrepQuery.Consistency.self), default: .none,
            .connection, for: ["grep", "keys"],
            "Consistency level: search one replica of each partition, which is the default, or a "
                + "majority, which reflects all writes acknowledged at QUORUM."),
        matching(
            "at-least", .repeated(.raw("KEY=VERSION")),
            "Search only replicas that have this version of the key or a newer one. May be given "
                + "several times."),
    ]

    private static let filterFlags: [Setting] = [
        matching(
            "prefix", .raw("KEYPREFIX"), "Search only keys that begin with this prefix."),
        matching(
            "glob", short: "g", .repeated(.text("GLOB")),
            "Search only keys that match this glob, as in KEYS; a leading ! excludes. The last"
                + " matching glob takes precedence."),
        matching(
            "db", .integer(0...15),
            "Search only this Redis database. Default: 0 with a glob that selects keys, otherwise"
                + " all databases."),
        matching(
            "content-type", .choice(["bytes", "text", "json"]),
            "Search only documents of this content type."),
        matching(
            "newer-than", .text("TIME"),
            "Search only documents written since this time: an age such as 15m, a local time such"
                + " as 09:00, 2026-12-29 or '2026-12-29 09:00', or RFC 3339."),
        matching("older-than", .text("TIME"), "Search only documents written before this time."),
        matching(
            "and", .repeated(.text("PATTERN")),
            "Search only documents in which a line also matches this pattern; may be repeated."),
        matching(
            "not", .repeated(.text("PATTERN")),
            "Search only documents in which no line matches this pattern; may be repeated."
                + " Each element of a list, set, sorted set or stream is one document."),
        matching(
            "json-path", .repeated(.text("PATH")),
            "Search only documents in which this path (RFC 9535) exists or this comparison"
                + " holds, such as '$.user.name' or '$.items[*].price > 10'. JSON, hashes, stream"
                + " entries and serialized values are documents. If given several times, all must"
                + " hold. A filter may use &&, ||, !, parentheses and search(PATH, 'REGEX')."),
        matching(
            "raw", .toggle, "Search only the stored bytes of values, without decoding."),
        matching("keys", .toggle, "Search key names instead of values, and print the keys."),
        matching(
            "unreadable", .toggle,
            "List the keys whose compressed values cannot be searched in full. Takes no pattern."),
        matching(
            "search-zip", short: "z", .toggle,
            "Search inside compressed values; this is the default."),
        matching(
            "text", short: "a", .toggle,
            "Search binary documents as text, and print whole lines without escapes."),
        matching(
            "binary", .toggle,
            "Keep searching after a NUL byte and report only whether there is a match."),
    ]

    private static let outputFlags: [Setting] = [
        output(
            "line-number", short: "n", shortNegation: "N", .toggle,
            "Show line numbers. Enabled by default on a terminal."),
        output("column", .toggle, "Show the 1-based column of the first match on each line."),
        output(
            "byte-offset", short: "b", .toggle,
            "Show the byte offset of each line in its document, or of each match with -o."),
        output(
            "vimgrep", .toggle, "Print each match on its own line, with line and column numbers."),
        output(
            "heading", .toggle,
            "Print each key once, above its matching lines. Enabled by default on a terminal."),
        output(
            "with-filename", short: "H", .toggle,
            "Print the key with each match; this is the default."),
        output("no-filename", short: "I", .toggle, "Never print the key with matching lines."),
        output("pretty", short: "p", .toggle, "Enable colours, headings and line numbers."),
        output(
            "count", short: "c", .toggle,
            "Print only the number of matching lines in each document."),
        output(
            "count-matches", .toggle,
            "Print only the number of individual matches in each document."),
        output(
            "files-with-matches", short: "l", .toggle,
            "Print only the keys of documents with a match."),
        output(
            "files-without-match", .toggle, "Print only the keys of documents without a match."),
        output("null", short: "0", .toggle, "Print a NUL byte after each key."),
        output(
            "only-matching", short: "o", .toggle,
            "Print only the matched parts of each line, one per output line."),
        output("quiet", short: "q", .toggle, "Print nothing and stop at the first match."),
        output(
            "after-context", short: "A", .integer(0...100_000),
            "Number of lines to show after each match."),
        output(
            "before-context", short: "B", .integer(0...100_000),
            "Number of lines to show before each match."),
        output(
            "context", short: "C", .integer(0...100_000),
            "Number of lines to show before and after each match."),
        output(
            "context-separator", .raw("TEXT"),
            "Separator between groups of lines; --no-context-separator for none. Default: --."),
        output(
            "no-context-separator", .toggle,
            "Print no separator between groups of lines."),
        output(
            "field-match-separator", .raw("TEXT"),
            "Separator after each field of a matching line. Default: :."),
        output(
            "field-context-separator", .raw("TEXT"),
            "Separator after each field of a context line. Default: -."),
        output(
            "max-columns", short: "M", .integer(0...Int.max),
            "Omit lines longer than this many bytes."),
        output(
            "max-columns-preview", .toggle, "Print a preview of lines that exceed --max-columns."),
        output("trim", .toggle, "Remove leading whitespace from each printed line."),
        output(
            "sort", .choice(["path", "modified", "none"]),
            "Sort by key, which is the default, or by the time of the last write, oldest first."),
        output("sortr", .choice(["modified"]), "Sort by the time of the last write, newest first."),
        output("timestamps", .toggle, "Print the time of each document's last write, in UTC."),
        output(
            "total", .toggle,
            "Print only the number of matching lines; of documents with -l, of matches with -o."),
        Setting(
            flag: "count-by", .text("GROUP"), .output, for: ["grep"],
            "Print a count for each value of a JSON path such as '$.status', for each `match`, key"
                + " `prefix`, or interval such as 5m. --limit applies to the groups."),
        output("stats", .toggle, "Print statistics after the results; also works with -q."),
        output("json", .toggle, "Print results as JSON Lines, in ripgrep's format."),
        output(
            "explain", .toggle,
            "Print the query plan and each node's search statistics instead of the results."),
    ]

    private static func matching(
        _ flag: String, short: Character? = nil, isRipgrepFlag: Bool = false, _ kind: SettingKind,
        _ help: String
    ) -> Setting {
        Setting(
            flag: flag, short: short, kind, .matching, for: ["grep"], isRipgrepFlag: isRipgrepFlag,
            help)
    }

    private static func output(
        _ flag: String, short: Character? = nil, shortNegation: Character? = nil,
        _ kind: SettingKind,
        _ help: String
    ) -> Setting {
        Setting(
            flag: flag, short: short, shortNegation: shortNegation, kind, .output, for: ["grep"],
            isRipgrepFlag: true, help)
    }
}
