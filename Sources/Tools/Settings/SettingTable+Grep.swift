import GrepvineDistCore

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
    static let caseSensitive = Flag<Bool>(
        flag: "case-sensitive", short: "s", .toggle, .matching, for: ["grep"],
        "Search case-sensitively; this is the default. The last of -i, -s and -S takes effect.")
    static let smartCase = Flag<Bool>(
        flag: "smart-case", short: "S", .toggle, .matching, for: ["grep"],
        "Search case-insensitively unless a pattern contains an uppercase letter.")
    static let lineRegexp = Flag<Bool>(
        flag: "line-regexp", short: "x", .toggle, .matching, for: ["grep"],
        "Only show matches that span an entire line.")
    static let crlf = Flag<Bool>(
        flag: "crlf", .toggle, .matching, for: ["grep"], "Treat CRLF as a line terminator.")
    static let searchZip = Flag<Bool>(
        flag: "search-zip", short: "z", .toggle, .matching, for: ["grep"],
        "Search inside compressed values; this is the default.")
    static let binaryAsText = Flag<Bool>(
        flag: "text", short: "a", .toggle, .matching, for: ["grep"],
        "Search binary documents as text, and print whole lines without escapes.")
    static let binary = Flag<Bool>(
        flag: "binary", .toggle, .matching, for: ["grep"],
        "Keep searching after a NUL byte and report only whether there is a match.")
    package static let lineNumber = Flag<Bool?>(
        flag: "line-number", short: "n", shortNegation: "N", .toggle, .output, for: ["grep"],
        "Show line numbers. Enabled by default on a terminal.")
    static let column = Flag<Bool?>(
        flag: "column", .toggle, .output, for: ["grep"],
        "Show the 1-based column of the first match on each line.")
    static let byteOffset = Flag<Bool>(
        flag: "byte-offset", short: "b", .toggle, .output, for: ["grep"],
        "Show the byte offset of each line in its document, or of each match with -o.")
    static let vimgrep = Flag<Bool>(
        flag: "vimgrep", .toggle, .output, for: ["grep"],
        "Print each match on its own line, with line and column numbers.")
    static let heading = Flag<Bool?>(
        flag: "heading", .toggle, .output, for: ["grep"],
        "Print each key once, above its matching lines. Enabled by default on a terminal.")
    static let withFilename = Flag<Bool?>(
        flag: "with-filename", short: "H", .toggle, .output, for: ["grep"],
        "Print the key with each match; this is the default.")
    static let noFilename = Flag<Bool>(
        flag: "no-filename", short: "I", .toggle, .output, for: ["grep"],
        "Never print the key with matching lines.")
    static let pretty = Flag<Bool>(
        flag: "pretty", short: "p", .toggle, .output, for: ["grep"],
        "Enable colours, headings and line numbers.")
    static let countMatches = Flag<Bool>(
        flag: "count-matches", .toggle, .output, for: ["grep"],
        "Print only the number of individual matches in each document.")
    static let filesWithoutMatch = Flag<Bool>(
        flag: "files-without-match", .toggle, .output, for: ["grep"],
        "Print only the keys of documents without a match.")
    static let null = Flag<Bool>(
        flag: "null", short: "0", .toggle, .output, for: ["grep"],
        "Print a NUL byte after each key.")
    static let onlyMatching = Flag<Bool>(
        flag: "only-matching", short: "o", .toggle, .output, for: ["grep"],
        "Print only the matched parts of each line, one per output line.")
    static let quiet = Flag<Bool>(
        flag: "quiet", short: "q", .toggle, .output, for: ["grep"],
        "Print nothing and stop at the first match.")
    static let contextSeparator = Flag<RawArgument?>(
        flag: "context-separator", .raw("TEXT"), .output, for: ["grep"], isRipgrepFlag: true,
        "Separator between groups of lines; --no-context-separator for none. Default: --.")
    static let noContextSeparator = Flag<Bool>(
        flag: "no-context-separator", .toggle, .output, for: ["grep"],
        "Print no separator between groups of lines.")
    static let fieldMatchSeparator = Flag<RawArgument?>(
        flag: "field-match-separator", .raw("TEXT"), .output, for: ["grep"], isRipgrepFlag: true,
        "Separator after each field of a matching line. Default: :.")
    static let fieldContextSeparator = Flag<RawArgument?>(
        flag: "field-context-separator", .raw("TEXT"), .output, for: ["grep"], isRipgrepFlag: true,
        "Separator after each field of a context line. Default: -.")
    static let maxColumns = Flag<Int?>(
        flag: "max-columns", short: "M", .integer(0...Int.max), .output, for: ["grep"],
        isRipgrepFlag: true, "Omit lines longer than this many bytes.")
    static let maxColumnsPreview = Flag<Bool>(
        flag: "max-columns-preview", .toggle, .output, for: ["grep"],
        "Print a preview of lines that exceed --max-columns.")
    static let trim = Flag<Bool>(
        flag: "trim", .toggle, .output, for: ["grep"],
        "Remove leading whitespace from each printed line.")
    static let stats = Flag<Bool>(
        flag: "stats", .toggle, .output, for: ["grep"],
        "Print statistics after the results; also works with -q.")
    static let explain = Flag<Bool>(
        flag: "explain", .toggle, .output, for: ["grep"],
        "Print the query plan and each node's search statistics instead of the results.")
}
