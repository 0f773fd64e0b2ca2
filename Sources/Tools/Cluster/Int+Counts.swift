import GrepvineDistCore

extension Int {
    /// Adds a count that a node has reported. Decoding bounds each count, but not their number, so
    /// the sum saturates at the same bound.
    mutating func add(reported count: Int) { self = Swift.min(self + count, ByteReader.maxCount) }
}
