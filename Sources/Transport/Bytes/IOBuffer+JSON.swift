package import GrepvineDistCore

/// Serialises the matches of grep hits as JSON directly into an output buffer.
extension IOBuffer {
    /// Appends match ranges as an array of pairs. An empty pattern matches at every offset, so
    /// these can be most of a record.
    package mutating func append(json matches: HitLineReader.Matches) {
        var matches = matches
        var separator = UInt8(ascii: "[")
        while let match = matches.next() {
            let start = writer(reserving: 44)
            start[0] = separator
            start[1] = UInt8(ascii: "[")
            var end = start + 2
            end += writeDigits(UInt64(truncatingIfNeeded: match.lowerBound), at: end)
            end[0] = UInt8(ascii: ",")
            end += 1 + writeDigits(UInt64(truncatingIfNeeded: match.upperBound), at: end + 1)
            end[0] = UInt8(ascii: "]")
            commit(end + 1 - start)
            separator = UInt8(ascii: ",")
        }
        if separator == UInt8(ascii: "[") { append(separator) }
        append(UInt8(ascii: "]"))
    }
}
