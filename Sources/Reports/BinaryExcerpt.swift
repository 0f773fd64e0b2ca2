import GrepvineDistCore

/// The printable form of a line with control characters or invalid UTF-8: the text around its
/// matches, with `\xNN` for each such byte and `…` for each omitted part.
package struct BinaryExcerpt {
    package private(set) var text: [UInt8] = []
    package private(set) var matches: [Range<Int>] = []

    /// The number of bytes shown on each side of a match, or at the start of a line without one.
    private static let margin = 60

    /// Returns nil if the line is ordinary text. `ranges` are the ascending matches in `line`.
    package init?(_ line: ArraySlice<UInt8>, around ranges: [Range<Int>]) {
        guard Self.endOfText(in: line) < line.endIndex else { return nil }
        var position = line.startIndex
        for range in ranges where !range.isEmpty {
            let match = range.clamped(to: position..<line.endIndex)
            append(
                line[position..<match.lowerBound], first: matches.isEmpty ? 0 : Self.margin,
                last: Self.margin)
            let start = text.count
            append(line[match])
            matches.append(start..<text.count)
            position = match.upperBound
        }
        append(line[position...], first: Self.margin, last: 0)
    }

    /// Returns all of `line`, with escapes unless it is ordinary text.
    package static func escaping(_ line: ArraySlice<UInt8>) -> String {
        let text = BinaryExcerpt(line, around: [line.indices])?.text ?? Array(line)
        return String(decoding: text, as: UTF8.self)
    }

    /// Appends the first and the last bytes of `gap`, without splitting a character.
    private mutating func append(_ gap: ArraySlice<UInt8>, first: Int, last: Int) {
        func boundary(_ index: Int) -> Int {
            gap[index...].prefix(3).prefix(while: UTF8.isContinuation).endIndex
        }
        guard gap.count > first + last + 3 else { return append(gap) }
        if first > 0 { append(gap[..<boundary(gap.startIndex + first)]) }
        text += "…".utf8
        append(gap[boundary(gap.endIndex - last)...])
    }

    private mutating func append(_ bytes: ArraySlice<UInt8>) {
        var rest = bytes
        while let byte = rest.first {
            let length = Self.printableLength(at: rest.startIndex, in: rest)
            if length == 0 {
                text += "\\x\([byte].hexadecimal)".utf8
            } else {
                text += rest.prefix(length)
            }
            rest = rest.dropFirst(max(1, length))
        }
    }

    /// Returns the index of the first byte that is neither printable nor white space, and does not
    /// begin a terminal's colour code.
    private static func endOfText(in line: ArraySlice<UInt8>) -> Int {
        var index = line.startIndex
        while true {
            index =
                line.startIndex + line.span.bytes.skipPrintableASCII(from: index - line.startIndex)
            guard index < line.endIndex else { break }
            let length = printableLength(at: index, in: line)
            guard length > 0 || (10...13).contains(line[index]) || startsWithColour(line[index...])
            else { break }
            index += max(1, length)
        }
        return index
    }

    private static func startsWithColour(_ bytes: ArraySlice<UInt8>) -> Bool {
        bytes.starts(with: "\u{1b}[".utf8)
            && bytes.dropFirst(2).first { !"0123456789;".utf8.contains($0) } == UInt8(ascii: "m")
    }

    /// Returns the length of the tab or printable character at `index`, or 0 if there is none.
    @inline(__always)
    private static func printableLength(at index: Int, in bytes: ArraySlice<UInt8>) -> Int {
        let byte = bytes[index]
        if byte < 0x80 { return (0x20..<0x7f).contains(byte) || byte == 9 ? 1 : 0 }
        var decoder = UTF8()
        var input = bytes[index...].makeIterator()
        guard case .scalarValue(let scalar) = decoder.decode(&input), scalar.value >= 0xa0
        else { return 0 }
        return UTF8.width(scalar)
    }
}
