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
        while let byte = rest.popFirst() {
            guard byte == UInt8(ascii: "\\"), let letter = rest.first else {
                bytes.append(byte)
                continue
            }
            let digits = String(decoding: rest.dropFirst().prefix(2), as: UTF8.self)
            switch letter {
            case UInt8(ascii: "t"): bytes.append(9)
            case UInt8(ascii: "n"): bytes.append(10)
            case UInt8(ascii: "r"): bytes.append(13)
            case UInt8(ascii: "0"): bytes.append(0)
            case UInt8(ascii: "\\"): bytes.append(byte)
            case UInt8(ascii: "x"):
                guard digits.utf8.count == 2, let value = UInt8(digits, radix: 16) else {
                    bytes.append(byte)
                    continue
                }
                bytes.append(value)
                rest.removeFirst(2)
            default:
                bytes.append(byte)
                continue
            }
            rest.removeFirst()
        }
        return bytes
    }
}
