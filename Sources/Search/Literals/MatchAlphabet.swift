/// The bytes that can be part of a match. Any other byte bounds the text that the automata must
/// read around a prefilter's candidate, however long its line is.
struct MatchAlphabet: Sendable {
    /// All bytes outside ASCII are members, so that no bound lies within a scalar.
    private var members = ByteSet(0x80...0xff)

    /// With more members, the bounds would seldom be nearer than the ends of the line.
    private static let maxMembers = 128 + 80

    init?(_ syntax: RegexAST) {
        syntax.forEachSet { set in
            if let ascii = ByteSet.covering(set, length: 1) { members = members.union(ascii[0]) }
        }
        guard members.count <= Self.maxMembers, !members.contains(10) else { return nil }
    }

    /// Returns false if removing the JSON escapes of a line cannot change any of its matches,
    /// because no escape makes a candidate or touches the context of one.
    func hasEscape(near prefilter: Prefilter, in line: UnsafeRawBufferPointer) -> Bool {
        let backslash = UInt8(ascii: "\\")
        let quote = UInt8(ascii: "\"")
        let endsAtQuotes = !members.contains(backslash) && !members.contains(quote)
        var next = 0
        while let offset = unsafe prefilter.first(in: line, from: next, to: line.count) {
            let range = unsafe context(of: offset, in: line, 0..<line.count)
            // The context may begin with the last of an escape's six bytes.
            for index in max(0, range.lowerBound - 5)..<min(range.upperBound, line.count - 1)
            where unsafe line[index] == backslash {
                guard endsAtQuotes, unsafe line[index + 1] == quote else { return true }
            }
            next = range.upperBound
        }
        return unsafe prefilter.hasAcceptedEscape(line)
    }

    /// Returns the run of members around the one at `offset`, and the line's next byte on each
    /// side. Searched as a line, that range has the same non-empty matches as it has in place.
    func context(of offset: Int, in text: UnsafeRawBufferPointer, _ lines: Range<Int>) -> Range<Int>
    {
        var start = offset
        var end = offset + 1
        while start > lines.lowerBound, unsafe members.contains(text[start - 1]) { start -= 1 }
        while end < lines.upperBound, unsafe members.contains(text[end]) { end += 1 }
        if start > lines.lowerBound, unsafe text[start - 1] != 10 { start -= 1 }
        if end < lines.upperBound, unsafe text[end] != 10 { end += 1 }
        return start..<end
    }
}
