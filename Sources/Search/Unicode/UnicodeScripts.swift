/// Looks up the scalars of a Unicode script, such as Greek or Han, in `UnicodeScriptTable`.
enum UnicodeScripts {
    /// The scripts by their long and short names, in lower case without underscores.
    static let sets: [String: ScalarSet] = {
        var sets: [String: ScalarSet] = [:]
        for entry in UnicodeScriptTable.text.split(separator: " ") {
            let parts = entry.split(separator: ":")
            let set = ScalarSet(ranges(in: parts[2]))
            sets[String(parts[0])] = set
            sets[String(parts[1])] = set
        }
        return sets
    }()

    private static func ranges(in text: Substring) -> [ClosedRange<UInt32>] {
        var ranges: [ClosedRange<UInt32>] = []
        var end: UInt32 = 0
        for part in text.split(separator: ",") {
            let numbers = part.split(separator: ".").compactMap { UInt32($0, radix: 36) }
            let low = end + numbers[0]
            end = low + (numbers.count > 1 ? numbers[1] : 0)
            ranges.append(low...end)
        }
        return ranges
    }
}
