extension RawSpan {
    /// The byte at `offset`, bounds checked.
    @inlinable @inline(__always)
    package subscript(offset: Int) -> UInt8 {
        precondition(
            offset >= 0 && offset < byteCount,
            "offset \(offset) is outside a span of \(byteCount) bytes")
        return unsafe unsafeLoad(fromUncheckedByteOffset: offset, as: UInt8.self)
    }

    /// Loads the eight bytes at `offset` in host byte order, with a bounds check.
    @inlinable @inline(__always)
    package func loadUInt64(_ offset: Int) -> UInt64 {
        precondition(
            offset >= 0 && offset <= byteCount - 8,
            "8-byte load at \(offset) exceeds a span of \(byteCount) bytes")
        return unsafe unsafeLoadUnaligned(fromUncheckedByteOffset: offset, as: UInt64.self)
    }

    /// Loads the sixteen bytes at `offset`, with a bounds check.
    @inlinable @inline(__always)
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

    /// Skips printable ASCII eight bytes at a time. The result may lie before the first other byte.
    package func skipPrintableASCII(from start: Int) -> Int {
        let ones: UInt64 = 0x0101_0101_0101_0101
        var index: Int = start
        while index + 8 <= byteCount {
            let word: UInt64 = loadUInt64(index)
            guard (word | (word &+ ones) | (word &- 0x20 * ones)) & (0x80 * ones) == 0 else {
                break
            }
            index += 8
        }
        return index
    }

    /// Returns the offset of the next line feed, or the end of the span if there is none.
    package func lineFeedOffset(from start: Int) -> Int {
        var index = start
        while index + 8 <= byteCount {
            let found = UInt64(littleEndian: loadUInt64(index)).bytes(equalTo: 0x0a)
            if found != 0 { return index + found.trailingZeroBitCount / 8 }
            index += 8
        }
        while index < byteCount, self[index] != 0x0a { index += 1 }
        return index
    }
}
