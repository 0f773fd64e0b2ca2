import GrepvineReports

/// The output options of `grep`, which correspond to ripgrep's flags.
struct GrepStyle: Sendable {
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
    /// Whether a document of one line has its key before it instead of a heading.
    private(set) var joinsRecords = false
    private(set) var lineNumbers = false
    private var asksForLineNumbers = false
    /// Prints the 1-based byte column of the first match on each line (`--column`).
    private(set) var columns = false
    /// Prints the byte offset in the document of each line, or of each match with `onlyMatching`.
    private(set) var offsets = false
    /// Prints the time of each document (`--timestamps`).
    var timestamps = false
    var color = false
    /// Prints only the matched text, one match per line (`-o`).
    private(set) var onlyMatching = false
    /// Prints a line once for each match in it (`--vimgrep`).
    private(set) var perMatch = false
    /// Removes leading whitespace from lines (`--trim`).
    private(set) var trims = false
    /// Whether context lines were requested, in which case groups of lines are separated.
    var hasContext = false
    /// Lines longer than this many bytes are omitted (`--max-columns`).
    private(set) var maxColumns: Int?
    /// Prints the beginning of lines longer than `maxColumns` instead of omitting them.
    var previewsLongLines = false
    /// Prints a NUL byte after each key instead of the usual separator (`--null`).
    private(set) var endsKeysWithNUL = false
    var endsLinesWithCRLF = false
    private(set) var statistics = false
    /// Whether hits are only counted for the statistics (`--quiet` with `--stats`).
    private(set) var omitsHits = false
    /// Whether a line with a NUL byte (an element of a collection) is replaced by a notice.
    var hidesBinaryLines = false
    /// Whether a line that is not ordinary text is printed as a `BinaryExcerpt`.
    var escapesBinaryLines = false
    /// Whether keys and lines go to a terminal, so that their control characters are escaped.
    private(set) var escapesControls = false
    /// Whether a heading, a listed key or a count is followed by the encodings of its hit.
    private(set) var showsEncodings = false
    var matchSeparator = Array(":".utf8)
    var contextFieldSeparator = Array("-".utf8)
    /// The separator between non-adjacent groups of lines; nil for none.
    var groupSeparator: [UInt8]? = Array("--".utf8)

    /// The style of a document that `joinsRecords` applies to. Its line needs no number.
    var ofRecord: GrepStyle {
        var style = self
        style.heading = false
        style.lineNumbers = asksForLineNumbers
        return style
    }

    /// Whether the output depends on individual matches within a line. Only then does ripgrep
    /// include the number of matches in its notice for an omitted long line.
    var showsMatches: Bool { color || columns || onlyMatching || perMatch || statistics }

    var lineEnd: [UInt8] { endsLinesWithCRLF ? [0x0d, 0x0a] : [0x0a] }
}

extension GrepStyle {
    /// Builds the style from the command's flags. `GrepCommandOptions` sets the output format
    /// afterwards.
    init(_ values: ResolvedSettings, _ console: Console) {
        self.init()
        // Each object of --fields stands alone on its line, unless a flag asks for more.
        let hasFields = values.isGiven(.grep(.fields))
        let isTerminal = console.output.isTerminal && !hasFields
        escapesControls = console.output.isTerminal
        let isPretty = values[.pretty]
        perMatch = values[.vimgrep]
        columns = values[.column] ?? perMatch
        heading = !perMatch && (values[.heading] ?? (isTerminal || isPretty))
        joinsRecords = heading && !isPretty && values[.heading] == nil
        asksForLineNumbers = values[.lineNumber] ?? (isPretty || columns || perMatch)
        lineNumbers = values[.lineNumber] ?? (isTerminal || asksForLineNumbers)
        color = console.usesColor(values[.color], evenOffTerminal: isPretty)
        onlyMatching = values[.onlyMatching]
        offsets = values[.byteOffset]
        timestamps = values.isGiven(.grep(.timestamps))
        trims = values[.trim]
        statistics = values[.stats]
        omitsHits = values[.stats] && values[.quiet]
        showsKeys = !values[.noFilename] && (values[.withFilename] ?? !hasFields)
        endsKeysWithNUL = values[.null]
        showsEncodings = (isTerminal || isPretty) && !endsKeysWithNUL
        endsLinesWithCRLF = values[.crlf]
        maxColumns = values[.maxColumns]
        previewsLongLines = values[.maxColumnsPreview]
        func separator(_ flag: Flag<RawArgument?>) -> [UInt8]? {
            values[flag].map { Self.unescaped($0.bytes) }
        }
        matchSeparator = separator(.fieldMatchSeparator) ?? matchSeparator
        contextFieldSeparator = separator(.fieldContextSeparator) ?? contextFieldSeparator
        groupSeparator = separator(.contextSeparator) ?? groupSeparator
        if values[.noContextSeparator] { groupSeparator = nil }
    }

    /// Expands `\t`, `\n`, `\r`, `\0`, `\\` and `\xHH` as ripgrep does, and leaves other sequences
    /// unchanged.
    static func unescaped(_ text: [UInt8]) -> [UInt8] {
        var bytes: [UInt8] = []
        var rest = text[...]
        let escapes: [Unicode.Scalar: UInt8] = ["t": 9, "n": 10, "r": 13, "0": 0, "\\": 92]
        while let byte = rest.popFirst() {
            let letter = byte == UInt8(ascii: "\\") ? rest.first.map { Unicode.Scalar($0) } : nil
            let digits = String(decoding: rest.dropFirst().prefix(2), as: UTF8.self)
            if let letter, let value = escapes[letter] {
                bytes.append(value)
                rest.removeFirst()
            } else if letter == "x", digits.utf8.count == 2, let value = UInt8(digits, radix: 16) {
                bytes.append(value)
                rest.removeFirst(3)
            } else {
                bytes.append(byte)
            }
        }
        return bytes
    }
}
