import GrepvineDistCore
import GrepvineJSON

/// The header of a table, which checks the shape of each row and converts it to a JSON object.
struct TableColumns: Sendable {
    private struct Member: Sendable {
        /// The index of the cell in its row.
        let cell: Int
        /// The position of `"name":` in `labels`.
        let label: Range<Int>
        let isNumeric: Bool
        /// The position of the current row's number in `numbers`.
        var number = 0..<0
    }

    /// Whether the spaces around a cell without quotes are padding, as they are in the header.
    let isPadded: Bool
    private let names: [String]
    private let line: Int
    private var members: [Member] = []
    private var labels: [UInt8] = []
    private var numericMembers: [Int] = []
    /// The columns without a name, whose cells must be empty.
    private var unnamed: [Int] = []
    private var converter: NumberConverter
    private var numbers: [UInt8] = []

    private static let titleAdvice = "remove any title above the header"

    /// - Parameter maxSize: The limit on the bytes that the names add to each document.
    init(
        names: [String], line: Int, isPadded: Bool, separator: UInt8, maxSize: Int,
        _ options: TableOptions
    ) throws(InputError) {
        self.names = names
        self.line = line
        self.isPadded = isPadded
        converter = NumberConverter(mark: options.decimalMark, separator: separator)
        // pandas and R write the labels of the rows in a first column without a name.
        let hasRowLabels = names.count { !$0.isEmpty } > 1
        let numeric = Set(options.numericColumns)
        var seen: Set<String> = []
        for (index, name) in names.enumerated() {
            guard !name.isEmpty || index == 0 && hasRowLabels else {
                unnamed.append(index)
                continue
            }
            guard seen.insert(name).inserted else {
                throw InputError(line: line, "the header repeats the column \(Self.quoted(name))")
            }
            let start = labels.count
            labels += (JSONWriter.quoted(name) + ":").utf8
            let isNumeric = numeric.contains(name)
            if isNumeric { numericMembers.append(members.count) }
            members.append(Member(cell: index, label: start..<labels.count, isNumeric: isNumeric))
        }
        guard labels.count <= maxSize else {
            throw InputError(line: line, "the header exceeds the limit of \(maxSize) bytes")
        }
        if let name = options.missingColumn(in: names) {
            let known = names.prefix(12).map(Self.quoted).joined(separator: ", ")
            throw InputError(
                line: line,
                "the header has no column \(Self.quoted(name)), but \(known)"
                    + (names.count > 12 ? " and others" : "") + "; check the name, and "
                    + Self.titleAdvice)
        }
    }

    /// Throws unless the cells of a row match the columns. Unnamed ones at the end may be missing.
    func checkShape(of cells: [RowScanner.Cell], line: Int) throws(InputError) {
        guard cells.count <= names.count, cells.count > members.last?.cell ?? 0 else {
            throw InputError(
                line: line,
                "the row has \(cells.count.counted("cell")), but the header in line \(self.line)"
                    + " has \(names.count); \(Self.titleAdvice), and quote a cell that contains"
                    + " the separator")
        }
        for index in unnamed where index < cells.count && !cells[index].isEmpty {
            throw InputError(
                line: line,
                "column \(index + 1) has a value, but no name in the header in line \(self.line);"
                    + " name the column, and \(Self.titleAdvice)")
        }
    }

    /// Converts the numeric cells of the row at `start`. Returns a rejection if one is no number.
    mutating func readNumbers(
        of cells: [RowScanner.Cell], _ bytes: [UInt8], at start: Int, line: Int
    ) throws(InputError) -> IngestError? {
        /// Returns a cell without a typographic minus, and without spaces or apostrophes between
        /// its thousands. The missing values of R and of databases become empty.
        func plainForm(of cell: ArraySlice<UInt8>) -> [UInt8] {
            var text = String(decoding: cell, as: UTF8.self).drop(while: \.isWhitespace)
            while text.last?.isWhitespace == true { text = text.dropLast() }
            if text == "NA" || text == "NULL" || text == #"\N"# { return [] }
            let sign = text.first == "-" || text.first == "\u{2212}" ? "-" : ""
            text = text.dropFirst(sign.count)
            let whole = text.prefix(while: { $0 != "." && $0 != "," })
            let gaps: [Character] = [" ", "\u{a0}", "\u{202f}", "'", "\u{2019}"]
            let groups: [Substring] = whole.split(
                omittingEmptySubsequences: false, whereSeparator: { gaps.contains($0) })
            let isGrouped =
                (1...3).contains(groups[0].count)
                && groups.dropFirst().allSatisfy { $0.count == 3 && $0.allSatisfy(\.isNumber) }
            var plain = Array(sign.utf8)
            for group in isGrouped ? groups : [whole] { plain += group.utf8 }
            plain += text.dropFirst(whole.count).utf8
            return plain
        }
        /// Whether a cell is like `1.234`, and no comma or semicolon after the first cell of its
        /// row suggests a decimal mark. Spreadsheets write tabs in every country.
        func lacksEvidence(_ cell: [UInt8]) -> Bool {
            let gap = cells.count > 1 ? bytes[start + cells[0].end..<start + cells[1].start] : []
            guard !gap.contains(UInt8(ascii: ",")), !gap.contains(UInt8(ascii: ";")) else {
                return false
            }
            return TableOptions.DecimalMark.allCases.allSatisfy { mark in
                var trial = NumberConverter(mark: mark, separator: 0)
                var output: [UInt8] = []
                return trial.convert(cell, cell.indices, to: &output) == .converted
            }
        }
        numbers.removeAll(keepingCapacity: true)
        for index in numericMembers {
            let column = members[index].cell
            let range = start + cells[column].start..<start + cells[column].end
            let first = numbers.count
            let knownMark = converter.mark
            var outcome = converter.convert(bytes, range, to: &numbers)
            members[index].number = first..<numbers.count
            if outcome == .converted, converter.mark == knownMark { continue }
            let plain = plainForm(of: bytes[range])
            if outcome == .invalid {
                numbers.removeLast(numbers.count - first)
                outcome = converter.convert(plain, plain.indices, to: &numbers)
                members[index].number = first..<numbers.count
            }
            if converter.mark != knownMark, lacksEvidence(plain) { outcome = .ambiguous }
            guard outcome != .converted else { continue }
            let text = String(decoding: bytes[range].prefix(256), as: UTF8.self)
            let cell = "\(Self.quoted(text)) in the column \(Self.quoted(names[column]))"
            if outcome == .invalid {
                let reason = "\(cell) is not a number"
                return IngestError(line: line, code: IngestError.invalidNumber, reason: reason)
            }
            let reason =
                knownMark.map { "contradicts the table's decimal \($0.rawValue)" }
                ?? "may have a decimal mark or a thousands separator"
            throw InputError(line: line, "\(cell) \(reason)", option: "decimal")
        }
        return nil
    }

    /// Appends the object of the row at `start`, whose shape and numbers have been read.
    func appendObject(
        of cells: [RowScanner.Cell], _ bytes: [UInt8], at start: Int, to output: inout [UInt8]
    ) {
        // Each member has two quotes and a comma or brace before it.
        var capacity = labels.count + numbers.count + 3 * members.count + 2
        for cell in cells {
            capacity +=
                (cell.end - cell.start) * (cell.isPlain ? 1 : JSONStringEscaper.maxExpansion)
        }
        unsafe withUnsafeTemporaryAllocation(of: UInt8.self, capacity: capacity) { buffer in
            var writer = unsafe ObjectWriter(buffer)
            writer.write("{")
            for member in members {
                let cell = cells[member.cell]
                if member.cell == 0, cell.isEmpty, names[0].isEmpty { continue }
                if writer.count > 1 { writer.write(",") }
                writer.copy(labels, member.label)
                if member.isNumeric {
                    writer.copy(numbers, member.number)
                    continue
                }
                let first = start + cell.start
                var end = start + cell.end
                while isPadded, !cell.isQuoted, end > first, bytes[end - 1] == UInt8(ascii: " ") {
                    end -= 1
                }
                writer.write("\"")
                if cell.isPlain {
                    writer.copy(bytes, first..<end)
                } else {
                    writer.escape(bytes, first..<end, hasDoubledQuotes: cell.isQuoted)
                }
                writer.write("\"")
            }
            writer.write("}")
            unsafe output.append(contentsOf: UnsafeBufferPointer(rebasing: buffer[..<writer.count]))
        }
    }

    private static func quoted(_ text: String) -> String {
        "'" + String(text.unicodeScalars.prefix(40)) + "'"
    }
}

/// A position in a buffer for one object. Appending each part to an array would take several times
/// as long. The buffer must outlive the writer, and each write checks that it fits.
@safe private struct ObjectWriter {
    private let start: UnsafeMutablePointer<UInt8>?
    private let capacity: Int
    private(set) var count = 0

    init(_ buffer: UnsafeMutableBufferPointer<UInt8>) {
        unsafe start = buffer.baseAddress
        capacity = buffer.count
    }

    @inline(__always)
    mutating func write(_ character: Unicode.Scalar) {
        unsafe position(for: 1).initialize(to: UInt8(truncatingIfNeeded: character.value))
        count += 1
    }

    @inline(__always)
    mutating func copy(_ bytes: [UInt8], _ range: Range<Int>) {
        precondition(range.lowerBound >= 0 && range.upperBound <= bytes.count)
        let target = unsafe position(for: range.count)
        unsafe bytes.withUnsafeBufferPointer {
            guard let base = $0.baseAddress else { return }
            unsafe target.initialize(from: base + range.lowerBound, count: range.count)
        }
        count += range.count
    }

    mutating func escape(_ bytes: [UInt8], _ range: Range<Int>, hasDoubledQuotes: Bool) {
        var next = range.lowerBound
        while next < range.upperBound {
            let rest = bytes[next..<range.upperBound]
            let quote = hasDoubledQuotes ? rest.firstIndex(of: UInt8(ascii: "\"")) : nil
            let part = quote.map { rest[...$0] } ?? rest
            let target = unsafe position(for: part.count * JSONStringEscaper.maxExpansion)
            count += unsafe part.withUnsafeBytes {
                var escaper = unsafe JSONStringEscaper($0)
                return unsafe escaper.escape(part.count, to: target)
            }
            next = part.endIndex + 1
        }
    }

    @inline(__always)
    private func position(for size: Int) -> UnsafeMutablePointer<UInt8> {
        precondition(size <= capacity - count, "an object exceeds its buffer")
        return unsafe start.unsafelyUnwrapped + count
    }
}
