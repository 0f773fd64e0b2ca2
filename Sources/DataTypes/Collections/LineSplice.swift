/// The replacement of some lines of a collection's text by lines of another text, the source.
struct LineSplice {
    /// The bytes to replace. An empty range is the place of an insertion.
    let range: Range<Int>
    /// The bytes of the source that take their place.
    var lines: Range<Int> = 0..<0

    /// Orders by place. An insertion comes before the replacement of the line that follows it.
    static func precedes(_ left: LineSplice, _ right: LineSplice) -> Bool {
        (left.range.lowerBound, left.range.upperBound)
            < (right.range.lowerBound, right.range.upperBound)
    }

    /// Returns a text after splices that are in order.
    static func apply(_ splices: [LineSplice], to old: [UInt8], from source: [UInt8] = [])
        -> [UInt8]
    {
        var text: [UInt8] = []
        text.reserveCapacity(splices.reduce(old.count) { $0 + $1.lines.count })
        var copied: Int = 0
        for splice in splices {
            if copied < splice.range.lowerBound {
                text.append(copied..<splice.range.lowerBound, of: old)
            }
            if !splice.lines.isEmpty { text.append(splice.lines, of: source) }
            copied = max(copied, splice.range.upperBound)
        }
        text += old[copied...]
        return text
    }
}

extension [UInt8] {
    /// Appends a range of other bytes. A slice would count a reference, which makes the processor
    /// finish each copy before it loads the next line.
    @inline(__always)
    mutating func append(_ range: Range<Int>, of source: [UInt8]) {
        precondition(range.lowerBound >= 0 && range.upperBound <= source.count)
        unsafe source.withUnsafeBufferPointer {
            unsafe append(contentsOf: UnsafeBufferPointer(rebasing: $0[range]))
        }
    }
}
