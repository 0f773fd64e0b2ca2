/// Decides which JSON escapes can change the matches of a pattern, and how far from an escape they
/// can. Lines without such an escape need not be unescaped.
struct SignificantEscapes: Sendable {
    /// The ASCII bytes that a match may contain. All others count as such, too.
    private var members = ByteSet(0x80...0xff)
    private var matchesLineFeedSymbol = false
    private var matchesOtherScalars = false
    private let hasWordAssertions: Bool
    private let isNullable: Bool
    private let maxMatchLength: Int

    private static let backslash = UInt8(ascii: "\\")
    private static let quote = UInt8(ascii: "\"")
    /// The length of the longest character or escape that an assertion may examine.
    private static let margin = 6

    init(_ syntax: RegexAST) {
        hasWordAssertions = syntax.hasWordAssertions
        isNullable = syntax.isNullable
        maxMatchLength = syntax.maxMatchLength ?? Int(Int32.max)
        syntax.forEachSet { set in
            if let ascii = ByteSet.covering(set, length: 1) { members = members.union(ascii[0]) }
            if set.contains(.lineFeedSymbol) { matchesLineFeedSymbol = true }
            if set.ranges.last?.upperBound ?? 0 >= 0x80 { matchesOtherScalars = true }
        }
    }

    /// Whether no escape in a value with the forms `quoted` is significant.
    var ignoresQuoted: Bool { !matches(0x22) && !matches(10) && !matches(13) && !hasWordAssertions }

    /// Returns whether a match may contain a part of an escape that ends in the byte `last`.
    func mayMatchSpelling(of last: UInt8) -> Bool {
        isNullable || members.contains(last) || members.contains(Self.backslash)
            || last != UInt8(ascii: "n") && last != UInt8(ascii: "r")
    }

    /// Returns whether an escape may hide a match, or be part of a second level of escapes.
    @inline(__always)
    func contains(_ escape: JSONEscapes.Escape, in text: UnsafeRawBufferPointer) -> Bool {
        // NUL may end a line.
        if matches(escape.scalar) || escape.scalar == 0x5c || escape.scalar == 0 { return true }
        // Word boundaries are wrong beside an escape that ends in a letter or digit.
        let last = unsafe text[escape.end - 1]
        guard hasWordAssertions, last != Self.quote, last != UInt8(ascii: "/") else { return false }
        return unsafe isNullable || text[escape.end - 2] != Self.backslash
            || escape.end < text.count && members.contains(text[escape.end])
    }

    @inline(__always)
    private func matches(_ scalar: UInt32) -> Bool {
        if scalar >= 0x80 { return matchesOtherScalars }
        return scalar == 10 ? matchesLineFeedSymbol : members.contains(UInt8(scalar))
    }

    /// Returns the next part of a line in which escapes may hide a match: a significant escape, the
    /// bytes that a match can reach from it, and a margin for assertions.
    ///
    /// - Parameter escapes: The part of the line in which escapes have not been examined.
    func context(in line: UnsafeRawBufferPointer, ofEscapesIn escapes: Range<Int>) -> Range<Int>? {
        let text = unsafe line.part(0..<escapes.upperBound)
        var context = Range<Int>?.none
        var next = escapes.lowerBound
        while let (index, escape) = unsafe JSONEscapes.find(in: text, from: next) {
            if let context, index >= context.upperBound { break }
            next = escape.end
            if unsafe contains(escape, in: line) {
                let start = unsafe context?.lowerBound ?? reach(before: index, in: line)
                context = unsafe start..<reach(after: next, in: line, escapesEnd: text.count)
            } else if let known = context, next > known.upperBound {
                context = known.lowerBound..<next
            }
        }
        return context
    }

    private func reach(before origin: Int, in line: UnsafeRawBufferPointer) -> Int {
        var start = origin
        while start > max(0, origin - maxMatchLength), unsafe members.contains(line[start - 1]) {
            start -= 1
        }
        return max(0, start - Self.margin)
    }

    /// The next escape ends the reach. It has its own, so that a line is read only once.
    private func reach(after origin: Int, in line: UnsafeRawBufferPointer, escapesEnd: Int) -> Int {
        var end = origin
        while end < min(line.count, origin + maxMatchLength), unsafe members.contains(line[end]),
            unsafe JSONEscapes.escape(in: line.part(0..<escapesEnd), at: end) == nil
        {
            end += 1
        }
        return min(line.count, end + Self.margin)
    }
}
