/// A non-owning view of one section of an index, in memory or in a mapped file. It is valid only as
/// long as the underlying bytes. An out-of-bounds read traps, so callers must first check offsets
/// against `count`.
@safe package struct IndexSection: @unchecked Sendable {
    // Sendable because an index is immutable.
    private let bytes: UnsafeRawBufferPointer

    package init(_ bytes: UnsafeRawBufferPointer) { unsafe self.bytes = bytes }

    package var count: Int { unsafe bytes.count }

    @inline(__always)
    subscript(index: Int) -> UInt8 {
        precondition(
            index >= 0 && index < count, "offset \(index) is outside a section of \(count) bytes")
        return unsafe bytes[index]
    }

    /// Returns the little-endian 32-bit integer at byte offset `index`.
    @inline(__always)
    func uint32(_ index: Int) -> UInt32 {
        precondition(
            index >= 0 && index <= count - 4,
            "32-bit read at offset \(index) is outside a section of \(count) bytes")
        return unsafe UInt32(
            littleEndian: bytes.loadUnaligned(fromByteOffset: index, as: UInt32.self))
    }

    /// Returns the little-endian 64-bit integer at byte offset `index`.
    @inline(__always)
    func uint64(_ index: Int) -> UInt64 {
        precondition(
            index >= 0 && index <= count - 8,
            "64-bit read at offset \(index) is outside a section of \(count) bytes")
        return unsafe UInt64(
            littleEndian: bytes.loadUnaligned(fromByteOffset: index, as: UInt64.self))
    }

    /// Decodes the varint at `index` and advances `index` past it. Returns nil if it does not end
    /// before `end` or overflows 32 bits.
    @inline(__always)
    func varint(at index: inout Int, before end: Int) -> UInt32? {
        var value: UInt32 = 0
        var shift: UInt32 = 0
        while index < end, shift < 32 {
            let byte = self[index]
            index += 1
            guard shift < 28 || byte < 16 else { return nil }
            value |= UInt32(byte & 0x7f) << shift
            if byte < 0x80 { return value }
            shift += 7
        }
        return nil
    }
}
