import GrepvineReports

extension GrepStyle {
    /// Builds the style from the command's flags. `GrepCommandOptions` sets the output format
    /// afterwards.
    init(_ values: ResolvedSettings, _ console: Console) {
        self.init()
        let isTerminal = console.output.isTerminal
        let isPretty = values[.pretty]
        perMatch = values[.vimgrep]
        columns = values[.column] ?? perMatch
        heading = !perMatch && (values[.heading] ?? (isTerminal || isPretty))
        lineNumbers =
            values[.lineNumber] ?? (isTerminal || isPretty || columns || perMatch)
        color = console.usesColor(values[.color], evenOffTerminal: isPretty)
        onlyMatching = values[.onlyMatching]
        offsets = values[.byteOffset]
        timestamps = values.isGiven(.grep(.timestamps))
        trims = values[.trim]
        statistics = values[.stats]
        omitsHits = values[.stats] && values[.quiet]
        showsKeys = !values[.noFilename] && values[.withFilename] != false
        endsKeysWithNUL = values[.null]
        showsEncodings = (isTerminal || isPretty) && !endsKeysWithNUL
        endsLinesWithCRLF = values[.crlf]
        maxColumns = values[.maxColumns]
        previewsLongLines = values[.maxColumnsPreview]
        setSeparators(values)
    }

    private mutating func setSeparators(_ values: ResolvedSettings) {
        if let separator = values[.fieldMatchSeparator] {
            matchSeparator = Self.unescaped(separator.bytes)
        }
        if let separator = values[.fieldContextSeparator] {
            contextFieldSeparator = Self.unescaped(separator.bytes)
        }
        if let separator = values[.contextSeparator] {
            groupSeparator = Self.unescaped(separator.bytes)
        }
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
