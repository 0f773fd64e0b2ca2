/// The match ranges of one line in the encoding of `HitLineCodec`. A line can have millions of
/// matches, and an array of ranges would be eight times as large.
package struct PackedMatches: Sendable {
    package private(set) var bytes: [UInt8] = []
    package private(set) var count = 0
    /// The end of the last match, or 0.
    package private(set) var end = 0

    package init() {}

    package init(_ matches: some Sequence<Range<Int>>) {
        for match in matches { append(match) }
    }

    /// Appends a match that starts at or after `end`.
    package mutating func append(_ match: Range<Int>) {
        bytes.append(varint: match.lowerBound - end)
        bytes.append(varint: match.count)
        count += 1
        end = match.upperBound
    }

    /// Removes all matches and keeps the capacity.
    package mutating func removeAll() {
        bytes.removeAll(keepingCapacity: true)
        count = 0
        end = 0
    }

    package func forEachRange(_ body: (Range<Int>) -> Void) {
        unsafe bytes.withUnsafeBytes { bytes in
            var reader = unsafe VarintReader(bytes)
            var offset = 0
            while let gap = reader.read(), let length = reader.read() {
                offset += gap + length
                body(offset - length..<offset)
            }
        }
    }
}
