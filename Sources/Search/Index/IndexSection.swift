/// A non-owning view of one section of an index, in memory or in a mapped file. It is valid only as
/// long as the underlying bytes. An out-of-bounds read traps, so callers must first check offsets
/// against `count`.
@safe package struct IndexSection: @unchecked Sendable {
    // Sendable because an index is immutable.
    let bytes: UnsafeRawBufferPointer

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
}
