package import GrepvineDistCore

/// Encodes the lines of one document's grep hit as a single binary block. A document can have a
/// million matching lines, and in msgpack each would take seven values, several times the size of
/// its text.
///
/// Each line is a series of LEB128 varints followed by its text. The varints are the line number,
/// the byte offset, the text length, and the match count shifted left by two flag bits (bit 0: the
/// line matches; bit 1: a line feed follows). Then come, for each match, its distance from the end
/// of the previous match and its length.
package enum HitLineCodec {
    /// Returns the encoded size of `lines`, in bytes.
    package static func size(of lines: [DocumentHit.Line]) -> Int {
        lines.reduce(0) { sum, line in
            let numbers = [line.number, line.offset, line.text.count, line.matches.count << 2]
            var (size, end) = (line.text.count + numbers.reduce(0) { $0 + Self.size(of: $1) }, 0)
            for match in line.matches {
                size += Self.size(of: match.lowerBound - end) + Self.size(of: match.count)
                end = match.upperBound
            }
            return sum + size
        }
    }

    private static func size(of number: Int) -> Int {
        max(1, (Int.bitWidth - number.leadingZeroBitCount + 6) / 7)
    }

    package static func encode(_ lines: [DocumentHit.Line]) -> [UInt8] {
        var block: [UInt8] = []
        block.reserveCapacity(size(of: lines))
        for line in lines {
            append(line.number, to: &block)
            append(line.offset, to: &block)
            append(line.text.count, to: &block)
            let flags = (line.isMatch ? 1 : 0) | (line.hasLineFeed ? 2 : 0)
            append(line.matches.count << 2 | flags, to: &block)
            var end = 0
            for match in line.matches {
                append(match.lowerBound - end, to: &block)
                append(match.count, to: &block)
                end = match.upperBound
            }
            block += line.text
        }
        return block
    }

    private static func append(_ number: Int, to block: inout [UInt8]) {
        var rest = UInt(bitPattern: number)
        while rest > 0x7f {
            block.append(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        block.append(UInt8(truncatingIfNeeded: rest))
    }

    /// Decodes a block, or returns nil if it is malformed. Allocations are bounded by the size of
    /// the input.
    package static func decode(_ block: UnsafeRawBufferPointer) -> [DocumentHit.Line]? {
        var reader = HitLineReader(bytes: block)
        var lines: [DocumentHit.Line] = []
        while reader.remaining > 0 {
            guard let line = reader.readLine() else { return nil }
            lines.append(line)
        }
        return lines
    }
}

/// A cursor over a block encoded by `HitLineCodec`.
private struct HitLineReader {
    let bytes: UnsafeRawBufferPointer
    private var index = 0

    init(bytes: UnsafeRawBufferPointer) { self.bytes = bytes }

    var remaining: Int { bytes.count - index }

    /// Reads a varint. Returns nil unless the encoding is the shortest possible and fits in 63
    /// bits.
    private mutating func readVarint() -> Int? {
        var (number, shift) = (0, 0)
        while index < bytes.count, shift < 63 {
            let byte = bytes[index]
            index += 1
            number |= Int(byte & 0x7f) << shift
            if byte < 0x80 { return byte == 0 && shift > 0 ? nil : number }
            shift += 7
        }
        return nil
    }

    mutating func readLine() -> DocumentHit.Line? {
        guard let number = readVarint(), let offset = readVarint(), let length = readVarint(),
            let flags = readVarint(), let matches = readMatches(flags >> 2, in: length),
            length <= remaining
        else { return nil }
        defer { index += length }
        return DocumentHit.Line(
            number: number, offset: offset, text: Array(bytes[index..<index + length]),
            isMatch: flags & 1 != 0, matches: matches, hasLineFeed: flags & 2 != 0)
    }

    /// Reads `count` match ranges. They must be ascending, disjoint and within the text, so that
    /// slicing the text with them cannot trap.
    private mutating func readMatches(_ count: Int, in length: Int) -> [Range<Int>]? {
        guard count <= remaining / 2 else { return nil }
        var matches: [Range<Int>] = []
        matches.reserveCapacity(count)
        var end = 0
        for _ in 0..<count {
            guard let gap = readVarint(), gap <= length - end, let size = readVarint(),
                size <= length - end - gap
            else { return nil }
            matches.append(end + gap..<end + gap + size)
            end += gap + size
        }
        return matches
    }
}
