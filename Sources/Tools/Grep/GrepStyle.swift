/// The output options of `grep`, which correspond to ripgrep's flags.
struct GrepStyle: Hashable, Sendable {
    /// The kind of output printed for each matching document.
    enum Format: Hashable, Sendable {
        /// Matching lines and any context lines.
        case lines
        /// The number of matching lines in each document.
        case counts
        /// The number of matches in each document, counting every match on a line.
        case matchCounts
        /// Only the keys.
        case keys
        /// JSON Lines.
        case json
    }

    var format = Format.lines
    var showsKeys = true
    /// Prints each key once, above its lines (`--heading`).
    var heading = false
    var lineNumbers = false
    /// Prints the 1-based byte column of the first match on each line (`--column`).
    var columns = false
    /// Prints the byte offset in the document of each line, or of each match with `onlyMatching`.
    var offsets = false
    /// Prints the time of each document's last write (`--timestamps`).
    var timestamps = false
    var color = false
    /// Prints only the matched text, one match per line (`-o`).
    var onlyMatching = false
    /// Prints a line once for each match in it (`--vimgrep`).
    var perMatch = false
    /// Removes leading whitespace from lines (`--trim`).
    var trims = false
    /// Whether context lines were requested, in which case groups of lines are separated.
    var hasContext = false
    /// Lines longer than this many bytes are omitted (`--max-columns`).
    var maxColumns: Int?
    /// Prints the beginning of lines longer than `maxColumns` instead of omitting them.
    var previewsLongLines = false
    /// Prints a NUL byte after each key instead of the usual separator (`--null`).
    var endsKeysWithNUL = false
    var endsLinesWithCRLF = false
    var statistics = false
    /// Whether hits are only counted for the statistics (`--quiet` with `--stats`).
    var omitsHits = false
    /// Whether a line with a NUL byte (an element of a collection) is replaced by a notice.
    var hidesBinaryLines = false
    /// Whether a line that is not ordinary text is printed as a `BinaryExcerpt`.
    var escapesBinaryLines = false
    /// Whether a heading, a listed key or a count is followed by the encodings of its hit.
    var showsEncodings = false
    var matchSeparator = Array(":".utf8)
    var contextFieldSeparator = Array("-".utf8)
    /// The separator between non-adjacent groups of lines; nil for none.
    var groupSeparator: [UInt8]? = Array("--".utf8)

    /// Whether the output depends on individual matches within a line. Only then does ripgrep
    /// include the number of matches in its notice for an omitted long line.
    var showsMatches: Bool { color || columns || onlyMatching || perMatch || statistics }

    var lineEnd: [UInt8] { endsLinesWithCRLF ? [0x0d, 0x0a] : [0x0a] }
}
