import GrepvineDistCore

/// The hits of a followed grep, which the nodes find in the stored bytes.
extension GrepHit {
    /// Whether one of the lines has the start of a `TagHeader`.
    var showsHeader: Bool { lines.contains { $0.text.contains(TagHeader.marker) } }

    /// Returns the hit as it is in the value's own bytes, or nil if it has matched only the header.
    ///
    /// - Parameter storedBytes: The size of the value with its header.
    func withoutHeader(of found: CheckedEntry, storedBytes: Int) -> GrepHit? {
        guard let form = found.form, !lines.isEmpty, encodings.isEmpty else { return self }
        let value = found.entry.value
        let size = storedBytes - value.count
        let cuts: [Range<Int>] =
            switch form {
            case .member: [1..<1 + size]
            case .wrapper: [0..<size - 1, storedBytes - 1..<storedBytes]
            case .line: [value.count..<storedBytes]
            }
        func moved(_ offset: Int) -> Int {
            cuts.reduce(offset) { $0 - $1.clamped(to: 0..<offset).count }
        }
        var hit = self
        hit.lines = lines.compactMap { line in
            let start = moved(line.offset)
            guard start < value.count else { return nil }
            let end = min(moved(line.offset + line.bytes.count), value.count)
            var own = line
            own.offset = start
            own.bytes = Array(value[start..<end])
            own.hasLineFeed = line.hasLineFeed && end < value.count
            own.matches = line.matches.compactMap { match in
                let lower = moved(line.offset + match.lowerBound) - start
                let upper = moved(line.offset + match.upperBound) - start
                return lower < upper || match.isEmpty ? lower..<upper : nil
            }
            return line.isMatch && own.matches.isEmpty && !line.matches.isEmpty ? nil : own
        }
        let matching = hit.lines.filter(\.isMatch)
        hit.matchingLines = matching.count
        hit.matches = matching.reduce(0) { $0 + $1.matches.count }
        return matching.isEmpty ? nil : hit
    }
}
