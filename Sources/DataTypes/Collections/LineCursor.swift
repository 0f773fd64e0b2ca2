/// A position in sorted lines that moves forward to each of several ascending items. One item costs
/// a binary search, and many cost one pass.
struct LineCursor {
    private let lines: [UInt8]
    private var offset: Int = 0
    private var remaining: Int

    /// - Parameter count: The number of items to find.
    init(_ lines: [UInt8], count: Int) {
        self.lines = lines
        remaining = count
    }

    /// Moves to the first line for which `isBefore` is false, and returns its offset.
    mutating func advance(skipping isBefore: (ArraySlice<UInt8>) -> Bool) -> Int {
        let stride: Int = (lines.count - offset) / max(1, remaining)
        offset = CollectionTextCodec.firstLine(
            in: lines, from: offset, stride: stride, skipping: isBefore)
        remaining -= 1
        return offset
    }
}
