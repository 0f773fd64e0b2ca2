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
        let columns: Int = rows.map(\.count).max() ?? 0
        return (0..<columns).map { (column: Int) -> Int in
            let cells: [String] = rows.compactMap { $0.dropFirst(column).first }
            return cells.map(\.count).max() ?? 0
        }
    }
}
