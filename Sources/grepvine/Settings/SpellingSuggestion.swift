/// Finds "did you mean" suggestions for a misspelled command, flag or setting.
enum SpellingSuggestion {
    /// Returns the candidate with the smallest edit distance, if that is at most a third of the
    /// longer name. Otherwise returns the only candidate that begins with `name`, if that has at
    /// least three bytes, or nil.
    static func nearest(to name: String, among candidates: some Sequence<String>) -> String? {
        let target = Array(name.lowercased().utf8)
        let close = candidates.compactMap { candidate -> (distance: Int, name: String)? in
            let bytes = Array(candidate.lowercased().utf8)
            let limit = max(1, max(target.count, bytes.count) / 3)
            let distance = editDistance(target, bytes)
            return distance <= limit ? (distance, candidate) : nil
        }
        if let best = close.min(by: { $0 < $1 }) { return best.name }
        let longer = candidates.filter { $0.hasPrefix(name) }
        return name.utf8.count >= 3 && longer.count == 1 ? longer[0] : nil
    }

    /// Returns `; did you mean NAME?`, or an empty string if no candidate is close.
    static func hint(
        for name: String, among candidates: some Sequence<String>,
        format: (String) -> String = { $0 }
    ) -> String {
        nearest(to: name, among: candidates).map { "; did you mean \(format($0))?" } ?? ""
    }

    /// Returns the number of insertions, deletions, substitutions and adjacent transpositions
    /// between two strings (optimal string alignment distance).
    static func editDistance(_ left: [UInt8], _ right: [UInt8]) -> Int {
        guard !left.isEmpty, !right.isEmpty else { return max(left.count, right.count) }
        var beforeLast: [Int] = []
        var last = Array(0...right.count)
        for row in 1...left.count {
            var current = [row] + Array(repeating: 0, count: right.count)
            for column in 1...right.count {
                let cost = left[row - 1] == right[column - 1] ? 0 : 1
                current[column] = min(
                    last[column] + 1, current[column - 1] + 1, last[column - 1] + cost)
                if row > 1, column > 1, left[row - 1] == right[column - 2],
                    left[row - 2] == right[column - 1]
                {
                    current[column] = min(current[column], beforeLast[column - 2] + 1)
                }
            }
            beforeLast = last
            last = current
        }
        return last[right.count]
    }
}
