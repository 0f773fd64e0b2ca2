/// Some bytes of the values that a query is about to search. A matcher uses them to choose the
/// bytes that it scans for; they never affect what matches.
package struct ByteSample: Sendable {
    /// The maximum size of a sample.
    package static let capacity = 8 << 10
    /// The maximum number of bytes taken from one value.
    private static let maxExcerpt = 512

    private(set) var bytes: [UInt8] = []

    package init() {}

    /// Whether `add` ignores further values.
    package var isFull: Bool { bytes.count >= Self.capacity }

    /// Adds a short value, or the middle of a long one, whose start is often an untypical header.
    package mutating func add(_ value: UnsafeRawBufferPointer) {
        let count = min(value.count, Self.maxExcerpt, Self.capacity - bytes.count)
        let start = (value.count - count) / 2
        unsafe bytes += UnsafeRawBufferPointer(rebasing: value[start..<start + count])
    }
}
