extension RawSpan {
    /// The byte at `offset`, bounds checked.
    @inline(__always)
    package subscript(offset: Int) -> UInt8 {
        precondition(
            offset >= 0 && offset < byteCount,
            "offset \(offset) is outside a span of \(byteCount) bytes")
        return unsafe unsafeLoad(fromUncheckedByteOffset: offset, as: UInt8.self)
    }

    /// Loads the eight bytes at `offset` in host byte order, with a bounds check.
    @inline(__always)
    package func loadUInt64(_ offset: Int) -> UInt64 {
        precondition(
            offset >= 0 && offset <= byteCount - 8,
            "8-byte load at \(offset) exceeds a span of \(byteCount) bytes")
        return unsafe unsafeLoadUnaligned(fromUncheckedByteOffset: offset, as: UInt64.self)
    }

    /// Loads the sixteen bytes at `offset`, with a bounds check.
    @inline(__always)
    package func loadSIMD16(_ offset: Int) -> SIMD16<UInt8> {
        precondition(
            offset >= 0 && offset <= byteCount - 16,
            "16-byte load at \(offset) exceeds a span of \(byteCount) bytes")
        return unsafe unsafeLoadUnaligned(fromUncheckedByteOffset: offset, as: SIMD16<UInt8>.self)
    }

    /// Loads the four bytes at `offset` in host byte order, with a bounds check.
    @inline(__always)
    func loadUInt32(_ offset: Int) -> UInt32 {
        precondition(
            offset >= 0 && offset <= byteCount - 4,
            "4-byte load at \(offset) exceeds a span of \(byteCount) bytes")
        return unsafe unsafeLoadUnaligned(fromUncheckedByteOffset: offset, as: UInt32.self)
    }
}
