/// Reads the generated Unicode tables. Computing a class from the standard library's properties
/// instead would stop the node for tens of milliseconds.
///
/// A table consists of entries that are separated by spaces, and its numbers are in base 36.
enum UnicodeTable {
    /// Returns the sets of a table by each of their names.
    ///
    /// An entry is `name:…:name:range,…,range`. A range is `gap` or `gap.span`: the distance from the
    /// end of the previous range to its first scalar, and its length minus one.
    static func sets(in table: StaticString) -> [String: ScalarSet] {
        var sets: [String: ScalarSet] = [:]
        for entry in entries(of: table) {
            let fields = entry.split(separator: UInt8(ascii: ":"))
            let set = ScalarSet(ranges(in: fields[fields.count - 1]))
            for name in fields.dropLast() { sets[String(decoding: name, as: UTF8.self)] = set }
        }
        return sets
    }

    /// Returns the lists of a table whose entries are `number,…,number`.
    static func lists(in table: StaticString) -> [[UInt32]] {
        entries(of: table).map { $0.split(separator: UInt8(ascii: ",")).map(number) }
    }

    private static func entries(of table: StaticString) -> [ArraySlice<UInt8>] {
        table.withUTF8Buffer { unsafe Array($0) }.split(separator: UInt8(ascii: " "))
    }

    private static func ranges(in text: ArraySlice<UInt8>) -> [ClosedRange<UInt32>] {
        var end: UInt32 = 0
        return text.split(separator: UInt8(ascii: ",")).map { range in
            let gap = range.prefix { $0 != UInt8(ascii: ".") }
            let start = end + number(gap)
            end = start + number(range.dropFirst(gap.count + 1))
            return start...end
        }
    }

    private static func number(_ digits: ArraySlice<UInt8>) -> UInt32 {
        digits.reduce(0) { number, digit in
            let zero = digit <= UInt8(ascii: "9") ? UInt8(ascii: "0") : UInt8(ascii: "a") - 10
            return number * 36 + UInt32(digit - zero)
        }
    }
}
