/// The flags of `grep` that are not a `GrepOption`. Flags that ripgrep also has keep its names and
/// meanings.
extension Setting {
    package static let grepFlags: [Setting] = [
        regexp, patternFile, caseSensitive, smartCase, lineRegexp, crlf, searchZip, binaryAsText,
        binary, lineNumber, column, byteOffset, vimgrep, heading, withFilename, noFilename, pretty,
        countMatches, filesWithoutMatch, null, onlyMatching, quiet, contextSeparator,
        noContextSeparator, fieldMatchSeparator, fieldContextSeparator, maxColumns,
        maxColumnsPreview, trim, stats,
        json.variant(
            .toggle, .output, for: ["grep"], "Print results as JSON Lines, in ripgrep's format."),
        explain,
    ]

    static let regexp = Flag<[String]>(
        flag: "regexp", short: "e", .repeated(.text("PATTERN")), .matching, for: ["grep"],
        "A pattern to search for; may be given several times.")
    static let patternFile = Flag<[RawArgument]>(
        flag: "file", short: "f", .repeated(.raw("FILE")), .matching, for: ["grep"],
        "Read patterns from a file, one per line.")
    static let caseSensitive = grepToggle(
        "case-sensitive", short: "s", .matching,
        "Search case-sensitively; this is the default. The last of -i, -s and -S takes effect.")
    static let smartCase = grepToggle(
        "smart-case", short: "S", .matching,
        "Search case-insensitively unless a pattern contains an uppercase letter.")
    static let lineRegexp = grepToggle(
        "line-regexp", short: "x", .matching, "Only show matches that span an entire line.")
    static let crlf = grepToggle("crlf", .matching, "Treat CRLF as a line terminator.")
    static let searchZip = grepToggle(
        "search-zip", short: "z", .matching, "Search inside compressed values; this is the default."
    )
    static let binaryAsText = grepToggle(
        "text", short: "a", .matching,
        "Search binary documents as text, and print whole lines without escapes.")
    static let binary = grepToggle(
        "binary", .matching,
        "Keep searching after a NUL byte and report only whether there is a match.")
    package static let lineNumber = Flag<Bool?>(
        flag: "line-number", short: "n", shortNegation: "N", .toggle, .output, for: ["grep"],
        "Show line numbers. Enabled by default on a terminal.")
    static let column = Flag<Bool?>(
        flag: "column", .toggle, .output, for: ["grep"],
        "Show the 1-based column of the first match on each line.")
    static let byteOffset = grepToggle(
        "byte-offset", short: "b", .output,
        "Show the byte offset of each line in its document, or of each match with -o.")
    static let vimgrep = grepToggle(
        "vimgrep", .output, "Print each match on its own line, with line and column numbers.")
    static let heading = Flag<Bool?>(
        flag: "heading", .toggle, .output, for: ["grep"],
        "Print each key once, above its matching lines. Enabled by default on a terminal.")
    static let withFilename = Flag<Bool?>(
        flag: "with-filename", short: "H", .toggle, .output, for: ["grep"],
        "Print the key with each match; this is the default.")
    static let noFilename = grepToggle(
        "no-filename", short: "I", .output, "Never print the key with matching lines.")
    static let pretty = grepToggle(
        "pretty", short: "p", .output, "Enable colours, headings and line numbers.")
    static let countMatches = grepToggle(
        "count-matches", .output, "Print only the number of individual matches in each document.")
    static let filesWithoutMatch = grepToggle(
        "files-without-match", .output, "Print only the keys of documents without a match.")
    static let null = grepToggle("null", short: "0", .output, "Print a NUL byte after each key.")
    static let onlyMatching = grepToggle(
        "only-matching", short: "o", .output,
        "Print only the matched parts of each line, one per output line.")
    static let quiet = grepToggle(
        "quiet", short: "q", .output, "Print nothing and stop at the first match.")
    static let contextSeparator = Flag<RawArgument?>(
        flag: "context-separator", .raw("TEXT"), .output, for: ["grep"], isRipgrepFlag: true,
        "Separator between groups of lines; --no-context-separator for none. Default: --.")
    static let noContextSeparator = grepToggle(
        "no-context-separator", .output, "Print no separator between groups of lines.")
    static let fieldMatchSeparator = Flag<RawArgument?>(
        flag: "field-match-separator", .raw("TEXT"), .output, for: ["grep"], isRipgrepFlag: true,
        "Separator after each field of a matching line. Default: :.")
    static let fieldContextSeparator = Flag<RawArgument?>(
        flag: "field-context-separator", .raw("TEXT"), .output, for: ["grep"], isRipgrepFlag: true,
        "Separator after each field of a context line. Default: -.")
    static let maxColumns = Flag<Int?>(
        flag: "max-columns", short: "M", .integer(0...Int.max), .output, for: ["grep"],
        isRipgrepFlag: true, "Omit lines longer than this many bytes.")
    static let maxColumnsPreview = grepToggle(
        "max-columns-preview", .output, "Print a preview of lines that exceed --max-columns.")
    static let trim = grepToggle(
        "trim", .output, "Remove leading whitespace from each printed line.")
    static let stats = grepToggle(
        "stats", .output, "Print statistics after the results; also works with -q.")
    static let explain = grepToggle(
        "explain", .output,
        "Print the query plan and each node's search statistics instead of the results.")

    private static func grepToggle(
        _ flag: String, short: Character? = nil, _ section: Section, _ help: String
    ) -> Flag<Bool> {
        Flag<Bool>(flag: flag, short: short, .toggle, section, for: ["grep"], help)
    }
}
