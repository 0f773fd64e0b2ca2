import GrepvineDistCore

/// The replacements that one step of decoding has made in a text.
struct SourceMap {
    private var edits: [(source: Range<UInt32>, decoded: Range<UInt32>)] = []

    /// The number of bytes that the step has removed from the start.
    private let dropped: Int

    init(droppingFirst count: Int = 0) { dropped = count }

    init(unescaping text: UnsafeRawBufferPointer) {
        self.init()
        _ = unsafe JSONEscapes.unescaped(text) { replace($0, by: $1) }
    }

    /// Records a replacement, which must follow all earlier ones.
    mutating func replace(_ source: Range<Int>, by decoded: Range<Int>) {
        func narrowed(_ range: Range<Int>) -> Range<UInt32> {
            UInt32(clamping: range.lowerBound)..<UInt32(clamping: range.upperBound)
        }
        edits.append((narrowed(source), narrowed(decoded)))
    }

    /// Returns the range that encodes a decoded range. It includes each replacement as a whole.
    func source(of range: Range<Int>) -> Range<Int> {
        source(of: range.lowerBound, isEnd: false)..<source(of: range.upperBound, isEnd: true)
    }

    private func source(of offset: Int, isEnd: Bool) -> Int {
        let count = edits.indices.partitionPoint { edits[$0].decoded.lowerBound < offset }
        guard count > 0 else { return dropped + offset }
        let (source, decoded) = edits[count - 1]
        let distance = offset - Int(decoded.upperBound)
        return distance < 0 && !isEnd
            ? Int(source.lowerBound) : Int(source.upperBound) + max(0, distance)
    }
}
