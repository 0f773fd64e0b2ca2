/// The flags of `grep`: names and meanings are ripgrep's wherever it has the flag.
extension Setting {
    static let grep: [Setting] = patterns + choosing + showing

    private static let patterns: [Setting] = [
        matching(
            "regexp", short: "e", .repeated(.text("PATTERN")),
            "A pattern to search for; may be given several times."),
        matching(
            "file", short: "f", .repeated(.raw("FILE")),
            "Patterns to search for, one on each line of the file."),
        matching("fixed-strings", short: "F", .toggle, "Patterns are text, not expressions."),
        matching(
            "ignore-case", short: "i", .toggle,
            "Compare without case. Of -i, -s and -S the last one counts."),
        matching("case-sensitive", short: "s", .toggle, "Compare with case, as without a flag."),
        matching("smart-case", short: "S", .toggle, "Like -i unless a pattern has a capital."),
        matching("word-regexp", short: "w", .toggle, "Match whole words only."),
        matching("line-regexp", short: "x", .toggle, "Match whole lines only."),
        matching("invert-match", short: "v", .toggle, "Show the lines that do not match."),
        matching(
            "crlf", .toggle, "A carriage return before a line feed belongs to the line's end."),
        matching(
            "max-count", short: "m", isRipgreps: true, .integer(1...Int.max),
            "Stop in each document after this many lines."),
        matching(
            "limit", .integer(1...Int.max),
            "Stop after this many lines in all, and tell the cursor of the next page."),
        matching(
            "max-answer", .bytes(1...(1 << 50)),
            "End the page before the document whose hits would make the answer larger than this."),
        matching(
            "max-bytes", .bytes(1...(1 << 50)),
            "Maximum bytes that each node may scan; beyond it the result is marked incomplete."),
        matching(
            "cursor", .text("CURSOR"),
            "Continue from the cursor printed with the previous page. The query must be the same, "
                + "except for limits."),
        matching(
            "at-least", .repeated(.raw("KEY=VERSION")),
            "Search only replicas that have this version of the key or a newer one. May be given "
                + "several times."),
    ]

    private static let choosing: [Setting] = [
        matching(
            "files", .toggle,
            "Search files instead of the cluster: the arguments behind the pattern, or what is "
                + "below the current directory."),
        matching(
            "prefix", .raw("KEYPREFIX"), "Search only keys that begin with this."),
        matching(
            "glob", short: "g", .repeated(.text("GLOB")),
            "Search only keys that match; with ! in front, only keys that do not. Of several globs "
                + "that match a key the last one decides."),
        matching(
            "content-type", .choice(["bytes", "text", "json"]),
            "Search only documents of this content type."),
        matching(
            "newer-than", .duration(.milliseconds(1)...DurationText.longest),
            "Search only what was written at most this long ago."),
        matching(
            "json-path", .repeated(.text("PATH")),
            "Search only JSON documents in which this path leads to something, or to a value that "
                + "compares as asked: '$.user.name', '$.items[*].price > 10'. Given several times "
                + "all must hold, as with && in a path."),
        matching(
            "text", short: "a", .toggle, "Documents with NUL bytes are text like all others."),
        matching(
            "binary", .toggle,
            "Keep searching after a NUL byte and report whether there is a match. Default: stop "
                + "there."),
        matching(
            "max-depth", isRipgreps: true, .integer(0...10_000),
            "With --files: levels of directories to go down."),
        matching(
            "max-filesize", isRipgreps: true, .bytes(0...(1 << 50)),
            "With --files: leave out larger files."),
    ]

    private static let showing: [Setting] = [
        output(
            "line-number", short: "n", shortOff: "N", .toggle,
            "Show line numbers. Default: on a terminal."),
        output("column", .toggle, "Show where on its line the first match begins, from 1."),
        output(
            "byte-offset", short: "b", .toggle,
            "Show where in its document a line begins, or with -o a match."),
        output("vimgrep", .toggle, "Show a line for each match, with line number and column."),
        output(
            "heading", .toggle,
            "Show each key once, above its lines. Default: on a terminal."),
        output(
            "with-filename", short: "H", .toggle,
            "Show keys. Default: unless one file alone is searched."),
        output("no-filename", short: "I", .toggle, "Do not show keys."),
        output("pretty", short: "p", .toggle, "Colours, headings and line numbers."),
        output("count", short: "c", .toggle, "Show how many lines match in each document."),
        output("count-matches", .toggle, "Show how many matches are in each document."),
        output("files-with-matches", short: "l", .toggle, "Show only the keys."),
        output(
            "files-without-match", .toggle, "Show only the keys of documents without a match."),
        output("null", short: "0", .toggle, "A NUL byte follows each key."),
        output("only-matching", short: "o", .toggle, "Show only what matched, one per line."),
        output("quiet", short: "q", .toggle, "Show nothing; stop at the first hit."),
        output("after-context", short: "A", .integer(0...100_000), "Lines to show after a hit."),
        output("before-context", short: "B", .integer(0...100_000), "Lines to show before a hit."),
        output(
            "context", short: "C", .integer(0...100_000),
            "Lines to show before and after a hit."),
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
            "Leave out lines that are longer than this many bytes."),
        output("max-columns-preview", .toggle, "Show the beginning of lines that are too long."),
        output("trim", .toggle, "Leave out white space at the start of lines."),
        output(
            "sort", .choice(["path", "none"]),
            "Accepted for compatibility with ripgrep; hits are always sorted by key."),
        output("stats", .toggle, "Say in the end how much was searched and found."),
        output("json", .toggle, "JSON Lines in ripgrep's schema."),
        output(
            "explain", .toggle,
            "Show no hits but how the search is planned, and what each node read for it."),
    ]

    private static func matching(
        _ flag: String, short: Character? = nil, isRipgreps: Bool = false, _ kind: SettingKind,
        _ help: String
    ) -> Setting {
        Setting(
            flag: flag, short: short, kind, .matching, for: ["grep"], isRipgreps: isRipgreps, help)
    }

    private static func output(
        _ flag: String, short: Character? = nil, shortOff: Character? = nil, _ kind: SettingKind,
        _ help: String
    ) -> Setting {
        Setting(
            flag: flag, short: short, shortOff: shortOff, kind, .output, for: ["grep"],
            isRipgreps: true, help)
    }
}
