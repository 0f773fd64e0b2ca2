/// Encodes little-endian integers and length-prefixed byte strings into a buffer. The methods are
/// not generic, because a generic call across modules costs tens of nanoseconds.
package struct ByteWriter: Sendable {
    package private(set) var bytes: [UInt8]

    package init(capacity: Int = 0) {
        bytes = []
        bytes.reserveCapacity(capacity)
    }

    /// Empties the buffer and keeps its storage.
    package mutating func removeAll() { bytes.removeAll(keepingCapacity: true) }

    package mutating func write(_ number: UInt8) { bytes.append(number) }

    package mutating func write(_ number: UInt16) {
        bytes.append(UInt8(truncatingIfNeeded: number))
        bytes.append(UInt8(truncatingIfNeeded: number >> 8))
    }

    package mutating func write(_ number: UInt32) { append(number.littleEndian) }

    package mutating func write(_ number: UInt64) { append(number.littleEndian) }

    package mutating func write(varint number: Int) { bytes.append(varint: number) }

    /// Writes two numbers with one append.
    package mutating func write(_ first: UInt64, _ second: UInt64) {
        unsafe withUnsafeBytes(of: (first.littleEndian, second.littleEndian)) {
            unsafe bytes.append(contentsOf: $0)
        }
    }

    package mutating func write(_ node: NodeID) { write(node.high, node.low) }

    package mutating func write(_ version: GrepvineVersion) {
        write(version.clock.rawValue, version.origin)
    }

    /// Writes a record in its stored form.
    mutating func write(_ record: Record) {
        let start = bytes.count
        write(zeroes: record.encodedSize)
        // Safe: the buffer ends with as many bytes as `encode` writes.
        unsafe bytes.withUnsafeMutableBytes {
            unsafe record.encode(to: UnsafeMutableRawBufferPointer(rebasing: $0[start...]))
        }
    }

    package mutating func write(raw blob: [UInt8]) { bytes.append(contentsOf: blob) }

    package mutating func write(raw blob: ArraySlice<UInt8>) { bytes.append(contentsOf: blob) }

    package mutating func write(raw blob: UnsafeRawBufferPointer) {
        unsafe bytes.append(contentsOf: blob)
    }

    package mutating func write(zeroes count: Int) {
        bytes.append(contentsOf: repeatElement(0, count: count))
    }

    /// Writes a one-byte length followed by the bytes (at most 255).
    package mutating func write(uint8Prefixed blob: [UInt8]) {
        precondition(blob.count <= 255, "field is \(blob.count) bytes, the limit is 255")
        write(UInt8(blob.count))
        write(raw: blob)
    }

    /// Writes a two-byte length followed by the bytes (at most 65,535).
    package mutating func write(uint16Prefixed blob: [UInt8]) {
        precondition(blob.count <= 65_535, "field is \(blob.count) bytes, the limit is 65535")
        write(UInt16(blob.count))
        write(raw: blob)
    }

    @inline(__always)
    private mutating func append<Number: FixedWidthInteger>(_ number: Number) {
        unsafe withUnsafeBytes(of: number) { unsafe bytes.append(contentsOf: $0) }
    }
}
