import GrepvineDistCore

/// An incremental reader of CSV and TSV, which converts each row to a JSON object whose members the
/// header names (docs/design/jobs.md). It holds the input that has not been converted yet.
///
/// A row whose shape is wrong is an error of the whole table, because the header or the ends of the
/// rows may then be others than they seem.
struct TableReader: Sendable {
    enum Row {
        /// A row whose object has been appended, with its first line and its offset.
        case document(line: Int, offset: Int)
        case rejected(IngestError)
    }

    /// The number of rows below a header with one name in which the real header is expected.
    private static let maxTitleRows = 20
    private static let encodingAdvice = "save the table as UTF-8 (in Excel: CSV UTF-8)"

    /// The number of the line with which the next row begins.
    private(set) var line = 1
    private let options: TableOptions
    private let maxRowSize: Int
    private let isDryRun: Bool
    private var buffer: [UInt8] = []
    /// The position of the next row in `buffer`, and the number of bytes before the buffer.
    private var start = 0
    private var dropped = 0
    private var isComplete = false
    private var followsCarriageReturn = false
    /// The search for the separator; nil once `scanner` has it.
    private var head: TableHead? = TableHead()
    private var scanner = RowScanner(separator: 0)
    private var columns: TableColumns?
    /// The line of the header without its end.
    private var header: [UInt8] = []
    /// The number of further rows that show the header to be a title if they have a separator.
    private var titleRows = 0

    /// - Parameter isDryRun: Whether rows are only checked.
    init(_ options: TableOptions, maxRowSize: Int, isDryRun: Bool) {
        self.options = options
        self.maxRowSize = maxRowSize
        self.isDryRun = isDryRun
    }

    /// The offset of the next row in the input.
    var offset: Int { dropped + start }
    var heldBytes: Int { buffer.count - start }

    mutating func append(_ input: UnsafeRawBufferPointer) {
        precondition(!isComplete, "input follows the end of a table")
        buffer.removeFirst(start)
        dropped += start
        start = 0
        unsafe buffer.append(raw: input)
    }

    /// Ends the input, whose last row may lack a line end.
    mutating func finish() {
        isComplete = true
        buffer.append(UInt8(ascii: "\n"))
    }

    /// Converts the next row. Returns nil if more input is needed, and at the end.
    mutating func next(appendingTo output: inout [UInt8]) throws(InputError) -> Row? {
        if head != nil, try !chooseSeparator() { return nil }
        while try scanRow() {
            defer { skipRow() }
            guard !scanner.isBlank(buffer, at: start) else { continue }
            try checkEncoding()
            guard columns != nil else {
                try readHeader()
                continue
            }
            try columns?.checkShape(of: scanner.cells, line: line)
            try checkForHeader()
            // Many writers of TSV quote nothing, so two stray quotes can enclose whole rows.
            let tab = UInt8(ascii: "\t")
            if scanner.hasLineBreak, scanner.separator == tab, options.separator == nil {
                let tabs = scanner.cells.count - 1
                let lines: [ArraySlice<UInt8>] = row.split(whereSeparator: { $0.endsLine })
                let counts = lines.map { part in part.count(where: { $0 == tab }) }
                guard tabs == 0 || counts.contains(where: { $0 != tabs }) else {
                    throw InputError(
                        line: line,
                        "the lines of a quoted cell look like rows; if a cell only begins with a"
                            + " quote, put it in quotes and double that quote; if the lines are one"
                            + " cell, name the separator", option: "separator")
                }
            }
            if let error = try columns?.readNumbers(
                of: scanner.cells, buffer, at: start, line: line)
            {
                return .rejected(error)
            }
            if isDryRun { continue }
            columns?.appendObject(of: scanner.cells, buffer, at: start, to: &output)
            return .document(line: line, offset: offset)
        }
        return nil
    }

    /// Returns false if more input is needed.
    private mutating func chooseSeparator() throws(InputError) -> Bool {
        guard head?.findEnd(in: buffer) == true || isComplete else { return false }
        let declared = TableHead.declaration(in: buffer)
        var separator = options.separator ?? declared?.0
        if separator == nil { separator = try head?.separator(in: buffer, options) }
        if separator == nil { titleRows = Self.maxTitleRows }
        scanner = RowScanner(separator: (separator ?? (options.expectsTabs ? .tab : .comma)).byte)
        start = declared?.length ?? 0
        head = nil
        return true
    }

    /// Returns whether the next row is complete.
    private mutating func scanRow() throws(InputError) -> Bool {
        if followsCarriageReturn, start < buffer.count {
            if buffer[start] == UInt8(ascii: "\n") { start += 1 }
            followsCarriageReturn = false
        }
        let end = start + min(buffer.count - start, maxRowSize + 1)
        switch scanner.scan(buffer, in: start..<end) {
        case .complete: return true
        case .tooManyCells:
            throw InputError(line: line, "the row has more than \(RowScanner.maxCells) cells")
        case .textAfterQuote:
            try checkForNUL()
            let opening = lineNumber(at: scanner.cell.start)
            let closing = lineNumber(at: scanner.length)
            throw InputError(
                line: opening,
                "text follows the closing quote of a cell"
                    + (closing == opening ? "" : " in line \(closing)")
                    + "; write a quote inside a quoted cell twice, and remove any title above the"
                    + " header")
        case .incomplete:
            let isTooLong = scanner.length > maxRowSize
            guard isTooLong || isComplete && scanner.length > 0 else { return false }
            guard scanner.isInQuotes else {
                throw InputError(line: line, "the row exceeds the limit of \(maxRowSize) bytes")
            }
            throw InputError(
                line: lineNumber(at: scanner.cell.start),
                "a cell has no closing quote"
                    + (isTooLong ? " within the limit of \(maxRowSize) bytes for a row" : ""))
        }
    }

    private mutating func skipRow() {
        line = (scanner.hasLineBreak ? lineNumber(at: scanner.length - 1) : line) + 1
        start += scanner.length
        followsCarriageReturn = buffer[start - 1] == UInt8(ascii: "\r")
        scanner.startRow()
    }

    /// Returns the number of the line that has a position of the current row.
    private func lineNumber(at position: Int) -> Int {
        var number = line
        for index in start..<start + position where buffer[index].endsLine {
            let endsPair =
                index > start && buffer[index - 1] == UInt8(ascii: "\r")
                && buffer[index] == UInt8(ascii: "\n")
            if !endsPair { number += 1 }
        }
        return number
    }

    private var row: ArraySlice<UInt8> { buffer[start..<start + scanner.length - 1] }

    private func checkEncoding() throws(InputError) {
        do {
            _ = try UTF8Span(validating: buffer.span.extracting(start..<start + scanner.length))
        } catch {
            throw InputError(
                line: lineNumber(at: error.byteOffsets.lowerBound),
                "the text is not UTF-8; \(Self.encodingAdvice)")
        }
    }

    /// Refuses a header with NUL bytes. UTF-16 without a byte order mark can be valid UTF-8.
    private func checkForNUL() throws(InputError) {
        guard columns == nil, buffer[start...].prefix(scanner.length + 1).contains(0) else {
            return
        }
        throw InputError(line: line, "the header has NUL bytes; \(Self.encodingAdvice)")
    }

    private mutating func readHeader() throws(InputError) {
        try checkForNUL()
        let isPadded = scanner.isPadded(buffer, at: start)
        guard !isComplete || start + scanner.length < buffer.count else {
            throw InputError(
                line: line,
                "the table has only a header without a line end; `curl -d` removes line ends, and"
                    + " `curl --data-binary` keeps them")
        }
        let names = scanner.names(buffer, at: start)
        guard !names[0].lowercased().hasPrefix("sep=") else {
            throw InputError(
                line: line, "sep= must be the first line, and name a comma, semicolon, tab or pipe")
        }
        columns = try TableColumns(
            names: names, line: line, isPadded: isPadded,
            separator: scanner.separator, maxSize: min(TableHead.maxSize, maxRowSize / 2), options)
        scanner.skipsSpaces = isPadded
        // A single value can equal the name of its column.
        if scanner.cells.count > 1 { header = Array(row) }
    }

    /// Throws if a row seems to be a header: that of an appended table, or one below a title.
    private mutating func checkForHeader() throws(InputError) {
        let excess = scanner.length - 1 - header.count
        if excess == 0 || excess == 3 && row.starts(with: ByteOrderMark.utf8.bytes),
            !header.isEmpty, row.dropFirst(excess).elementsEqual(header)
        {
            throw InputError(line: line, "the row repeats the header; import each table by itself")
        }
        guard titleRows > 0 else { return }
        titleRows -= 1
        let found = TableOptions.Separator.allCases.first { row.contains($0.byte) }
        guard let found, !scanner.cells[0].isQuoted else { return }
        throw InputError(
            line: line,
            "the row has a \(found.rawValue), but the header has only one name; remove any title"
                + " above the header", option: "separator")
    }
}
