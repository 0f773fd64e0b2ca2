import GrepvineDistCore

/// Lays out sentences and tables within a line width, without leaving anything out.
package struct TextLayout {
    static let standard = TextLayout(width: 80)
    /// One line for each sentence and each row.
    static let wide = TextLayout(width: .max)

    /// The maximum number of tables into which a wide table is split.
    private static let maxTables = 3

    /// The maximum number of characters in a line.
    package let width: Int

    package init(width: Int) { self.width = width }

    /// Returns `text` as lines that are broken at spaces. The first line begins with `prefix`, and
    /// the others with `indent` spaces.
    package func paragraph(_ text: String, prefix: String = "", indent: Int = 2) -> String {
        lines(of: text.split(separator: " ").map(String.init), prefix: prefix, indent: indent)
    }

    /// Returns `words` as lines, with a space between two words. A word is broken only if it does
    /// not fit on a line of its own.
    func lines(of words: [String], prefix: String = "", indent: Int) -> String {
        let margin = String(repeating: " ", count: indent)
        var text = ""
        var line = prefix
        var isLineEmpty = true
        for word in words {
            if !isLineEmpty {
                if line.count + 1 + word.count > width {
                    text += line + "\n"
                    line = margin
                } else {
                    line += " "
                }
            }
            var rest = word[...]
            while line.count + rest.count > width {
                let head = rest.prefix(max(1, width - line.count))
                text += line + head + "\n"
                line = margin
                rest = rest.dropFirst(head.count)
            }
            line += rest
            isLineEmpty = false
        }
        return text + line + "\n"
    }

    /// Returns a table whose first column names the rows. A table that is too wide is split into up
    /// to three that repeat the first column. If that is not enough, each row becomes a paragraph.
    ///
    /// - Parameters:
    ///   - leftAligned: The number of leading columns that are aligned left.
    ///   - split: The column with which the second table should begin.
    ///   - decorate: Changes the text of the row with the given index, for example its colour.
    func table(
        _ header: [String], _ rows: [[String]], leftAligned: Int, split: Int,
        decorate: (_ row: Int, _ text: String) -> String = { $1 }
    ) -> String {
        guard let groups = columnGroups(TextTable.widths([header] + rows), split: split) else {
            return rows.enumerated().map { decorate($0, record(header, $1)) }.joined()
        }
        return groups.map { group in
            let cells = ([header] + rows).map { [$0[0]] + $0[group] }
            let lines = TextTable.lines(cells, leftAligned: 1 + group.count { $0 < leftAligned })
            return lines[0] + lines.dropFirst().enumerated().map { decorate($0, $1) }.joined()
        }.joined(separator: "\n")
    }

    /// Divides the columns after the first among tables that fit; nil if that is not possible.
    private func columnGroups(_ widths: [Int], split: Int) -> [Range<Int>]? {
        func fits(_ group: Range<Int>) -> Bool {
            widths[group].reduce(widths[0]) { $0 + 2 + $1 } <= width
        }
        var filled = [1..<2]
        for column in 2..<widths.count {
            let longer = filled[filled.count - 1].lowerBound..<column + 1
            if fits(longer) {
                filled[filled.count - 1] = longer
            } else {
                filled.append(column..<column + 1)
            }
        }
        let candidates = [[1..<widths.count], [1..<split, split..<widths.count], filled]
        return candidates.first { $0.count <= Self.maxTables && $0.allSatisfy(fits) }
    }

    /// Returns a row as its name, followed by indented `column: value` pairs.
    private func record(_ header: [String], _ row: [String]) -> String {
        let words = zip(header, row).dropFirst().enumerated().flatMap { index, cell in
            let value = cell.1 + (index < row.count - 2 ? ";" : "")
            let pair = "\(cell.0): \(value)"
            return 2 + pair.count <= width ? [pair] : [cell.0 + ":", value]
        }
        return lines(of: [row[0]], indent: 0) + lines(of: words, prefix: "  ", indent: 2)
    }

    package static func padded(_ text: String, _ width: Int) -> String {
        text + String(repeating: " ", count: max(0, width - text.count))
    }
}

extension Invocation {
    var layout: TextLayout { values.isGiven(.wide) ? .wide : .standard }
}
