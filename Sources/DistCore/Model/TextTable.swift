/// Formats rows as aligned text columns separated by two spaces.
package enum TextTable {
    /// Returns the table with the first `leftAligned` columns aligned left and the others aligned
    /// right.
    package static func text(_ rows: [[String]], leftAligned: Int = 1) -> String {
        lines(rows, leftAligned: leftAligned).joined()
    }

    /// Returns one line for each row, with its line feed.
    package static func lines(_ rows: [[String]], leftAligned: Int) -> [String] {
        let widths = widths(rows)
        return rows.map { row in
            var line = ""
            for (column, cell) in row.enumerated() {
                let space = String(repeating: " ", count: widths[column] - cell.count)
                line += (column > 0 ? "  " : "")
                line += column < leftAligned ? cell + space : space + cell
            }
            while line.last == " " { line.removeLast() }
            return line + "\n"
        }
    }

    /// Returns the number of characters in the longest cell of each column.
    package static func widths(_ rows: [[String]]) -> [Int] {
        (0..<(rows.map(\.count).max() ?? 0)).map { column in
            rows.map { column < $0.count ? $0[column].count : 0 }.max() ?? 0
        }
    }
}
