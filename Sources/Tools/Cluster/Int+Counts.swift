import GrepvineDistCore

extension Int {
    /// Adds a count that a node has reported. Decoding bounds each count, but not their number, so
    /// the sum saturates at the same bound.
    mutating func add(reported count: Int) { self = Swift.min(self + count, ByteReader.maxCount) }

    /// The number with thousands separators: 1,234,567.
    package var grouped: String {
        let digits = String(magnitude)
        var text = self < 0 ? "-" : ""
        for (index, digit) in digits.enumerated() {
            if index > 0, (digits.count - index) % 3 == 0 { text += "," }
            text.append(digit)
        }
        return text
    }
}
