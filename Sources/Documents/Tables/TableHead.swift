/// The first two rows of a table, from which its separator is chosen.
struct TableHead: Sendable {
    /// The rows that one separator makes of the head.
    private struct Reading {
        let separator: TableOptions.Separator
        var names: [String] = []
        var isPadded = false
        var hasEvenRows = true
    }

    static let maxSize = 1 << 20

    /// The number of bytes that belong to the head so far.
    private var size = 0
    private var rowCount = 0
    private var isInQuotes = false
    private var hasText = false

    /// Continues to look for the end of the head in the bytes so far. Returns whether it is there.
    mutating func findEnd(in bytes: [UInt8]) -> Bool {
        while rowCount < 2, size < min(bytes.count, Self.maxSize) {
            let byte = bytes[size]
            size += 1
            if byte == UInt8(ascii: "\"") {
                isInQuotes.toggle()
            } else if byte.endsLine, !isInQuotes {
                if hasText { rowCount += 1 }
                hasText = false
            } else if !hasText {
                hasText = byte > 0x20 && !",;|".utf8.contains(byte)
            }
        }
        return rowCount == 2 || size == Self.maxSize
    }

    /// Returns the separator that a first line such as `sep=;` declares for Excel, and its length.
    static func declaration(in bytes: [UInt8]) -> (TableOptions.Separator, length: Int)? {
        let line = bytes.prefix(maxSize).prefix { !$0.endsLine }
        let text = line.filter { $0 != UInt8(ascii: "\"") }
        let name = String(decoding: text.prefix(4), as: UTF8.self).lowercased()
        // A spreadsheet that saves the line again pads it with separators.
        guard name == "sep=", text.count > 4, text.dropFirst(5).allSatisfy({ $0 == text[4] })
        else { return nil }
        return TableOptions.Separator.allCases.first { $0.byte == text[4] }.map { ($0, line.count) }
    }

    /// Returns the separator of the header; nil if that has only one name.
    func separator(in bytes: [UInt8], _ options: TableOptions) throws(InputError)
        -> TableOptions.Separator?
    {
        var readings = TableOptions.Separator.allCases.map { read(bytes, with: $0) }
            .filter { $0.names.count > 1 }
        guard !readings.isEmpty else { return nil }
        if options.expectsTabs {
            if readings.contains(where: { $0.separator == .tab }) { return .tab }
            throw InputError(
                "the header of the TSV has a \(readings[0].separator.rawValue) and no tab; remove"
                    + " any title above the header", option: "separator")
        }
        // Each test removes the readings that fail it, unless all do.
        let tests: [(Reading) -> Bool] = [
            { $0.hasEvenRows }, { options.missingColumn(in: $0.names) == nil },
            { $0.separator != .pipe }, { !$0.isPadded },
        ]
        for test in tests where readings.contains(where: test) { readings = readings.filter(test) }
        // Uneven rows get the better message later.
        guard readings.count > 1, readings[0].hasEvenRows else { return readings[0].separator }
        let names = readings.map { "a \($0.separator.rawValue)" }.joined(separator: " or ")
        throw InputError("the separator of the header may be \(names)", option: "separator")
    }

    private func read(_ bytes: [UInt8], with separator: TableOptions.Separator) -> Reading {
        var reading = Reading(separator: separator)
        var scanner = RowScanner(separator: separator.byte)
        var start = 0
        while true {
            let outcome = scanner.scan(bytes, in: start..<size)
            guard outcome == .complete else {
                reading.hasEvenRows = outcome == .incomplete
                return reading
            }
            if !scanner.isBlank(bytes, at: start) {
                guard reading.names.isEmpty else {
                    reading.hasEvenRows = scanner.cells.count == reading.names.count
                    return reading
                }
                reading.names = scanner.names(bytes, at: start)
                reading.isPadded = scanner.isPadded(bytes, at: start)
            }
            start += scanner.length
            scanner.startRow()
        }
    }
}
