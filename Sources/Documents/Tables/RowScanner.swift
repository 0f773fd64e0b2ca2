import CVectors

/// The state of the search for the cells of one row (RFC 4180). It reads each byte once, however
/// the row arrives. Positions count from the start of the row.
struct RowScanner: Sendable {
    struct Cell: Sendable {
        /// The position of the text, without the quotes around it.
        var start = 0
        var end = 0
        /// Whether the cell is in quotes, so that each quote in its text is doubled.
        var isQuoted = false
        /// Whether the text has no byte that JSON escapes.
        var isPlain = true

        var isEmpty: Bool { start == end }
    }

    enum Outcome {
        case incomplete
        /// A CR or LF has ended the row. It is the last byte that `length` counts.
        case complete
        case textAfterQuote
        case tooManyCells
    }

    private enum State { case cellStart, unquoted, quoted, afterQuote, afterSpaces }

    static let maxCells = 1 << 16

    let separator: UInt8
    /// Whether spaces before a cell are padding instead of text.
    var skipsSpaces = true
    private(set) var cells: [Cell] = []
    /// The number of bytes of the row that have been read.
    private(set) var length = 0
    /// Whether a quoted cell of the row contains a CR or LF.
    private(set) var hasLineBreak = false
    /// The cell that is being read.
    private(set) var cell = Cell()
    private var state = State.cellStart
    /// Whether the quotes of that cell enclose a separator or a line break.
    private var quotesDelimiter = false

    init(separator: UInt8) { self.separator = separator }

    var isInQuotes: Bool { state == .quoted }

    mutating func startRow() {
        cells.removeAll(keepingCapacity: true)
        length = 0
        hasLineBreak = false
        state = .cellStart
    }

    /// Continues to read the row that occupies the start of `range`.
    mutating func scan(_ bytes: [UInt8], in range: Range<Int>) -> Outcome {
        unsafe bytes.withUnsafeBytes { unsafe scan(UnsafeRawBufferPointer(rebasing: $0[range])) }
    }

    private mutating func scan(_ row: UnsafeRawBufferPointer) -> Outcome {
        var index = length
        defer { length = index }
        while index < row.count {
            if state == .cellStart {
                let first = unsafe row[index]
                if first == UInt8(ascii: " "), skipsSpaces {
                    index += 1
                    continue
                }
                let isQuoted = first == UInt8(ascii: "\"")
                if isQuoted { index += 1 }
                cell = Cell(start: index, end: index, isQuoted: isQuoted)
                state = isQuoted ? .quoted : .unquoted
                quotesDelimiter = false
            }
            if state == .unquoted || state == .quoted {
                index = unsafe nextSpecialByte(in: row, from: index)
                guard index < row.count else { break }
            }
            let byte = unsafe row[index]
            if state != .quoted, byte == separator || byte.endsLine {
                if state == .unquoted { cell.end = index }
                guard cells.count < Self.maxCells else { return .tooManyCells }
                cells.append(cell)
                state = .cellStart
                index += 1
                if byte != separator { return .complete }
            } else {
                guard read(byte, at: index) else { return .textAfterQuote }
                index += 1
            }
        }
        return .incomplete
    }

    /// Reads a byte that does not end its cell. Returns false if it is not allowed there.
    private mutating func read(_ byte: UInt8, at index: Int) -> Bool {
        let isQuote = byte == UInt8(ascii: "\"")
        switch state {
        case .cellStart, .unquoted: cell.isPlain = false
        case .quoted where isQuote:
            cell.end = index
            state = .afterQuote
        case .quoted:
            if byte < 0x20 || byte != separator { cell.isPlain = false }
            if byte.endsLine { hasLineBreak = true }
            if byte.endsLine || byte == separator { quotesDelimiter = true }
        case .afterQuote where isQuote:
            cell.isPlain = false
            state = .quoted
        case .afterQuote, .afterSpaces:
            if byte == UInt8(ascii: " ") {
                state = .afterSpaces
                return true
            }
            // Many writers of TSV quote nothing, so a cell can begin with a quotation.
            guard separator == UInt8(ascii: "\t"), !quotesDelimiter else { return false }
            cell = Cell(start: cell.start - 1, isPlain: false)
            state = .unquoted
        }
        return true
    }

    /// Returns the position of the next separator, quote, backslash or control character.
    @inline(__always)
    private func nextSpecialByte(in row: UnsafeRawBufferPointer, from start: Int) -> Int {
        var index = start
        while index + 16 <= row.count, let base = row.baseAddress {
            let escaped = unsafe grepvine_lanes_of_json(base + index)
            let lanes = unsafe escaped | grepvine_lanes_between(base + index, separator, separator)
            if lanes != 0 { return index + lanes.trailingZeroBitCount }
            index += 16
        }
        while index < row.count {
            let byte = unsafe row[index]
            let isEscaped = byte < 0x20 || byte == UInt8(ascii: "\"") || byte == UInt8(ascii: "\\")
            if isEscaped || byte == separator { break }
            index += 1
        }
        return index
    }

    /// Whether the complete row has only empty cells, or only whitespace and the end mark of DOS.
    func isBlank(_ bytes: [UInt8], at start: Int) -> Bool {
        guard cells.count == 1, !cells[0].isQuoted else { return cells.allSatisfy { $0.isEmpty } }
        return bytes[start..<start + length].allSatisfy { $0.isJSONWhitespace || $0 == 0x1a }
    }

    /// Whether a space follows each separator of the complete row, as in `id, name, total`.
    func isPadded(_ bytes: [UInt8], at start: Int) -> Bool {
        let later = cells.dropFirst().filter { !$0.isEmpty }
        return !later.isEmpty
            && later.allSatisfy {
                bytes[start + $0.start - ($0.isQuoted ? 2 : 1)] == UInt8(ascii: " ")
            }
    }

    /// Returns the cells of the complete row as names, which have no whitespace at their ends.
    func names(_ bytes: [UInt8], at start: Int) -> [String] {
        cells.map { cell in
            var text: [UInt8] = []
            var index = start + cell.start
            while index < start + cell.end {
                text.append(bytes[index])
                index += cell.isQuoted && bytes[index] == UInt8(ascii: "\"") ? 2 : 1
            }
            // A program that does not know a byte order mark saves it as a part of the first name.
            var name = String(decoding: text, as: UTF8.self)
                .drop(while: { $0.isWhitespace || $0 == "\u{feff}" })
            while name.last?.isWhitespace == true { name = name.dropLast() }
            return String(name)
        }
    }
}

extension UInt8 {
    /// Whether the byte is a CR or an LF, each of which ends a line of a table.
    @inline(__always)
    var endsLine: Bool { self == UInt8(ascii: "\n") || self == UInt8(ascii: "\r") }
}
