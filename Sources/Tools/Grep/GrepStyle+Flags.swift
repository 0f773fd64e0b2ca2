extension GrepStyle {
    /// Builds the style from the command's flags. `GrepCommandOptions` sets the output format
    /// afterwards.
    init(_ values: ResolvedSettings, _ console: Console) {
        self.init()
        let isTerminal = console.output.isTerminal
        let isPretty = values.toggle("pretty")
        perMatch = values.toggle("vimgrep")
        columns = values.optionalToggle("column") ?? perMatch
        heading = !perMatch && (values.optionalToggle("heading") ?? (isTerminal || isPretty))
        lineNumbers =
            values.optionalToggle("line-number") ?? (isTerminal || isPretty || columns || perMatch)
        color = console.usesColor(values.text("color"), evenOffTerminal: isPretty)
        onlyMatching = values.toggle("only-matching")
        offsets = values.toggle("byte-offset")
        timestamps = values.toggle("timestamps")
        trims = values.toggle("trim")
        statistics = values.toggle("stats")
        omitsHits = values.toggle("stats") && values.toggle("quiet")
        showsKeys = !values.toggle("no-filename") && values.optionalToggle("with-filename") != false
        endsKeysWithNUL = values.toggle("null")
        showsEncodings = (isTerminal || isPretty) && !endsKeysWithNUL
        endsLinesWithCRLF = values.toggle("crlf")
        maxColumns = values.optionalInteger("max-columns")
        previewsLongLines = values.toggle("max-columns-preview")
        setSeparators(values)
    }

    private mutating func setSeparators(_ values: ResolvedSettings) {
        if let separator = values.rawValue("field-match-separator") {
            matchSeparator = Self.unescaped(separator.bytes)
        }
        if let separator = values.rawValue("field-context-separator") {
            contextFieldSeparator = Self.unescaped(separator.bytes)
        }
        if let separator = values.rawValue("context-separator") {
            groupSeparator = Self.unescaped(separator.bytes)
        }
        if values.toggle("no-context-separator") { groupSeparator = nil }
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
