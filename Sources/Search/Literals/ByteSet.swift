/// A set of bytes stored as at most two ranges, so that SIMD can test 16 bytes at a time. A set
/// that needs more ranges is widened to include the gaps, which is safe because it is used only in
/// prefilters.
struct ByteSet: Hashable, Sendable {
    private(set) var low: UInt8
    private(set) var width: UInt8
    /// The start of the set's second byte range. If one range covers the set, the second is a copy
    /// of the first.
    private(set) var otherLow: UInt8
    private(set) var otherWidth: UInt8

    /// Creates the smallest two ranges that cover `bytes`. Returns nil if `bytes` is empty.
    init?(covering bytes: some Sequence<UInt8>) {
        let sorted = Set(bytes).sorted()
        guard let first = sorted.first, let last = sorted.last else { return nil }
        // Split the two ranges at the widest gap.
        let gap = zip(sorted, sorted.dropFirst()).max { $0.1 - $0.0 < $1.1 - $1.0 }
        let (end, start) = gap.flatMap { $0.1 - $0.0 > 1 ? $0 : nil } ?? (last, first)
        (low, width) = (first, end - first)
        (otherLow, otherWidth) = (start, last - start)
    }

    /// Returns one byte set for each byte position in the UTF-8 encodings of `set`. Returns nil if
    /// the encodings differ in length or the set is too large.
    static func covering(_ set: ScalarSet) -> [ByteSet]? {
        guard set.count <= maxScalars else { return nil }
        let scalars = set.ranges.flatMap { Array($0) }.compactMap(Unicode.Scalar.init)
        let encodings = scalars.map { Array(String($0).utf8) }
        guard let length = encodings.first?.count, encodings.allSatisfy({ $0.count == length })
        else { return nil }
        return (0..<length).compactMap { offset in ByteSet(covering: encodings.map { $0[offset] }) }
    }

    private static let maxScalars = 256

    /// Returns a set that covers both sets.
    func union(_ other: ByteSet) -> ByteSet {
        let bytes = (0...UInt8.max).filter { contains($0) || other.contains($0) }
        return ByteSet(covering: bytes) ?? self
    }

    /// Creates the set of one or two bytes.
    init(_ byte: UInt8, or other: UInt8) {
        (low, width) = (min(byte, other), 0)
        (otherLow, otherWidth) = (max(byte, other), 0)
    }

    var isOneRange: Bool { low == otherLow }

    func contains(_ byte: UInt8) -> Bool {
        byte &- low <= width || byte &- otherLow <= otherWidth
    }

    /// Returns the lanes whose bytes belong to the set.
    @inline(__always)
    func members(of vector: SIMD16<UInt8>) -> SIMDMask<SIMD16<Int8>> {
        (vector &- SIMD16(repeating: low) .<= SIMD16(repeating: width))
            .| (vector &- SIMD16(repeating: otherLow) .<= SIMD16(repeating: otherWidth))
    }

    /// The estimated fraction of all bytes that belong to this set.
    var frequency: Double {
        (low...otherLow + otherWidth).reduce(0) {
            $0 + (contains($1) ? ByteFrequency.frequency(of: $1) : 0)
        }
    }
}
