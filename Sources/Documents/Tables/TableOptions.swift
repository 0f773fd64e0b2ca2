/// The options for reading a CSV or TSV table.
package struct TableOptions: Hashable, Sendable {
    package enum Separator: String, CaseIterable, Sendable {
        case comma, semicolon, tab, pipe

        package var byte: UInt8 {
            switch self {
            case .comma: UInt8(ascii: ",")
            case .semicolon: UInt8(ascii: ";")
            case .tab: UInt8(ascii: "\t")
            case .pipe: UInt8(ascii: "|")
            }
        }
    }

    package enum DecimalMark: String, CaseIterable, Sendable {
        case point, comma

        var byte: UInt8 { self == .point ? UInt8(ascii: ".") : UInt8(ascii: ",") }
        var other: DecimalMark { self == .point ? .comma : .point }
    }

    /// Whether the table is said to be TSV.
    package var expectsTabs: Bool
    /// The separator of cells; nil if the header decides.
    package var separator: Separator?
    /// The names of the columns whose cells become JSON numbers.
    package var numericColumns: [String]
    /// The decimal mark of those cells; nil if the first one with a mark decides.
    package var decimalMark: DecimalMark?
    /// The name of the column that holds the keys, which the header must have.
    package var keyColumn: [UInt8]?

    package init(
        expectsTabs: Bool = false, separator: Separator? = nil, numericColumns: [String] = [],
        decimalMark: DecimalMark? = nil, keyColumn: [UInt8]? = nil
    ) {
        self.expectsTabs = expectsTabs
        self.separator = separator
        self.numericColumns = numericColumns
        self.decimalMark = decimalMark
        self.keyColumn = keyColumn
    }

    /// Returns the first column that these options name and a header lacks.
    func missingColumn(in names: [String]) -> String? {
        if let keyColumn {
            let key = keyColumn.dropFirst(keyColumn.starts(with: "$.".utf8) ? 2 : 0)
            guard names.contains(where: { $0.utf8.elementsEqual(key) }) else {
                return String(decoding: key, as: UTF8.self)
            }
        }
        let known = Set(names)
        return numericColumns.first { !known.contains($0) }
    }
}
