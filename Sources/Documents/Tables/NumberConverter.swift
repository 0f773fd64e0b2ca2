/// A converter of the numeric cells of one table to JSON numbers, which keeps all their digits.
///
/// A table has one decimal mark, and the other mark separates thousands. Unless the user names it,
/// the first cell with a mark decides.
struct NumberConverter: Sendable {
    enum Outcome {
        case converted
        case invalid
        /// The cell is like `1,234`, and nothing tells whether its mark is the decimal mark.
        case ambiguous
        /// The cell needs another decimal mark than the table has.
        case conflicting
    }

    private(set) var mark: TableOptions.DecimalMark?
    /// The mark that is taken as decimal in a cell like `1.234`. Spreadsheets separate cells with
    /// semicolons where the comma is the decimal mark.
    private let usualMark: TableOptions.DecimalMark

    init(mark: TableOptions.DecimalMark?, separator: UInt8) {
        self.mark = mark
        usualMark = separator == UInt8(ascii: ";") ? .comma : .point
    }

    /// Appends the number in `cell`, or `null` if that is blank.
    mutating func convert(_ bytes: [UInt8], _ cell: Range<Int>, to output: inout [UInt8]) -> Outcome
    {
        var start = cell.lowerBound
        var end = cell.upperBound
        while start < end, bytes[start].isJSONWhitespace { start += 1 }
        while start < end, bytes[end - 1].isJSONWhitespace { end -= 1 }
        guard start < end else {
            output += "null".utf8
            return .converted
        }
        if bytes[start] == UInt8(ascii: "-") || bytes[start] == UInt8(ascii: "+") {
            if bytes[start] == UInt8(ascii: "-") { output.append(bytes[start]) }
            start += 1
        }
        var exponent = start
        var markCount = 0
        var lastMark = start
        while exponent < end, bytes[exponent] | 0x20 != UInt8(ascii: "e") {
            if !Self.isDigit(bytes[exponent]) {
                guard bytes[exponent] == UInt8(ascii: ".") || bytes[exponent] == UInt8(ascii: ",")
                else { return .invalid }
                markCount += 1
                lastMark = exponent
            }
            exponent += 1
        }
        guard exponent - start > markCount, Self.isExponent(bytes, exponent..<end) else {
            return .invalid
        }
        var point = exponent
        if markCount > 0 {
            let last: TableOptions.DecimalMark =
                bytes[lastMark] == UInt8(ascii: ".") ? .point : .comma
            let needed: TableOptions.DecimalMark
            if !Self.isGrouped(bytes, start..<exponent, by: last) {
                guard markCount == 1 || Self.isGrouped(bytes, start..<lastMark, by: last.other)
                else { return .invalid }
                needed = last
            } else if markCount > 1 {
                needed = last.other
            } else {
                guard mark != nil || last == usualMark else { return .ambiguous }
                needed = mark ?? last
            }
            guard mark ?? needed == needed else { return .conflicting }
            mark = needed
            if needed == last { point = lastMark }
        }
        while start < point, bytes[start] == UInt8(ascii: "0") { start += 1 }
        if start == point { output.append(UInt8(ascii: "0")) }
        for index in start..<point where Self.isDigit(bytes[index]) { output.append(bytes[index]) }
        if point + 1 < exponent { output.append(UInt8(ascii: ".")) }
        for index in min(point + 1, exponent)..<end { output.append(bytes[index]) }
        return .converted
    }

    private static func isDigit(_ byte: UInt8) -> Bool { byte &- UInt8(ascii: "0") < 10 }

    /// Whether the bytes, which are empty or begin with `e` or `E`, are empty or an exponent.
    private static func isExponent(_ bytes: [UInt8], _ range: Range<Int>) -> Bool {
        guard !range.isEmpty else { return true }
        var digits = bytes[range].dropFirst()
        if digits.first == UInt8(ascii: "+") || digits.first == UInt8(ascii: "-") {
            digits = digits.dropFirst()
        }
        return !digits.isEmpty && digits.allSatisfy(isDigit)
    }

    /// Whether the bytes are an integer with `mark` between its thousands, such as `12,345,678`.
    private static func isGrouped(
        _ bytes: [UInt8], _ range: Range<Int>, by mark: TableOptions.DecimalMark
    ) -> Bool {
        range.count > 4 && range.count % 4 != 0 && bytes[range.lowerBound] != UInt8(ascii: "0")
            && range.allSatisfy {
                (range.upperBound - $0) % 4 == 0 ? bytes[$0] == mark.byte : isDigit(bytes[$0])
            }
    }
}
