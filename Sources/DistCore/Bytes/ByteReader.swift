/// Decodes the little-endian format of `ByteWriter`. Safe on untrusted input: every read returns a
/// value or nil, and a length field never causes an allocation larger than the input.
package struct ByteReader: Sendable {
    private let bytes: ArraySlice<UInt8>
    private var offset: Int

    package init(_ bytes: ArraySlice<UInt8>) {
        self.bytes = bytes
        offset = bytes.startIndex
    }

    package init(_ bytes: [UInt8]) { self.init(bytes[...]) }

    package var remaining: Int { bytes.endIndex - offset }

    package mutating func readUInt8() -> UInt8? { read() }
    package mutating func readUInt16() -> UInt16? { read() }
    package mutating func readUInt32() -> UInt32? { read() }
    package mutating func readUInt64() -> UInt64? { read() }

    /// The upper bound of a decoded count: larger than any real count, yet small enough that sums
    /// of counts do not overflow.
    package static var maxCount: Int { 1 << 48 }

    package mutating func readNodeID() -> NodeID? {
        guard let high = readUInt64(), let low = readUInt64() else { return nil }
        return NodeID(high: high, low: low)
    }

    package mutating func readVersion() -> GrepvineVersion? {
        guard let clock = readUInt64(), let origin = readUInt64() else { return nil }
        return GrepvineVersion(clock: HybridTimestamp(rawValue: clock), origin: origin)
    }

    package mutating func read(count: Int) -> ArraySlice<UInt8>? {
        guard count >= 0, remaining >= count else { return nil }
        defer { offset += count }
        return bytes[offset..<offset + count]
    }

    package mutating func readUInt8Prefixed() -> ArraySlice<UInt8>? {
        guard let count = readUInt8() else { return nil }
        return read(count: Int(count))
    }

    @inline(__always)
    private mutating func read<Number: FixedWidthInteger>() -> Number? {
        let size = Number.bitWidth / 8
        guard remaining >= size else { return nil }
        var number: Number = 0
        for index in 0..<size {
            number |= Number(truncatingIfNeeded: bytes[offset + index]) << (index * 8)
        }
        offset += size
        return number
    }
}
