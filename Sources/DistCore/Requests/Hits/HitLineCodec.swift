/// Encodes the lines of one document's grep hit as a single binary block. A document can have a
/// million matching lines, and in msgpack each would take seven values, several times the size of
/// its text.
///
/// Each line is a series of LEB128 varints followed by its text. The varints are the line number,
/// the byte offset, the text length, and the match count shifted left by two flag bits (bit 0: the
/// line matches; bit 1: a line feed follows). Then come, for each match, its distance from the end
/// of the previous match and its length.
package enum HitLineCodec {
    package static func encode(_ lines: [GrepHit.Line]) -> [UInt8] {
        var block: [UInt8] = []
        for line in lines {
            unsafe line.bytes.withUnsafeBytes {
                unsafe append(
                    number: line.number, offset: line.offset, text: $0, isMatch: line.isMatch,
                    matches: PackedMatches(line.matches), hasLineFeed: line.hasLineFeed, to: &block)
            }
        }
        return block
    }

    package static func append(
        number: Int, offset: Int, text: UnsafeRawBufferPointer, isMatch: Bool,
        matches: PackedMatches, hasLineFeed: Bool, to block: inout [UInt8]
    ) {
        block.append(varint: number)
        block.append(varint: offset)
        block.append(varint: text.count)
        block.append(varint: matches.count << 2 | (isMatch ? 1 : 0) | (hasLineFeed ? 2 : 0))
        block.append(contentsOf: matches.bytes)
        unsafe block.append(raw: text)
    }

    /// Decodes a block, or returns nil if it is malformed. Allocations are bounded by the size of
    /// the input.
    package static func decode(_ block: UnsafeRawBufferPointer) -> [GrepHit.Line]? {
        var reader = unsafe HitLineReader(block)
        var lines: [GrepHit.Line] = []
        while let line = reader.next() {
            lines.append(
                GrepHit.Line(
                    number: line.number, offset: line.offset, text: unsafe Array(line.text),
                    isMatch: line.isMatch, matches: Array(line.matches),
                    hasLineFeed: line.hasLineFeed))
        }
        return reader.isAtEnd ? lines : nil
    }
}

extension [UInt8] {
    @inline(__always)
    mutating func append(varint number: Int) {
        var rest = UInt(bitPattern: number)
        while rest > 0x7f {
            append(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        append(UInt8(truncatingIfNeeded: rest))
    }

    /// Appends bytes with one block copy.
    @inline(__always)
    package mutating func append(raw bytes: UnsafeRawBufferPointer) {
        unsafe append(contentsOf: bytes.assumingMemoryBound(to: UInt8.self))
    }
}
