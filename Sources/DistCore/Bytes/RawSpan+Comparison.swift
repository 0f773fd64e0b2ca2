/// Comparison of bytes several words at a time. The standard library compares arrays element by
/// element.
extension RawSpan {
    private static var blockSize: Int { 32 }

    /// Returns the number of leading bytes that are equal in both spans.
    func commonPrefixLength(with other: RawSpan) -> Int {
        let limit = min(byteCount, other.byteCount)
        let size = Self.blockSize
        var length = 0
        while length + size <= limit, hasEqualBlock(at: length, in: other, at: length) {
            length += size
        }
        while length < limit, self[length] == other[length] { length += 1 }
        return length
    }

    /// Returns whether both spans are equal. It is meant for keys, which are mostly short.
    @inline(__always)
    package func hasSameBytes(as other: RawSpan) -> Bool {
        guard byteCount == other.byteCount else { return false }
        guard byteCount >= 8 else { return commonPrefixLength(with: other) == byteCount }
        var offset = 0
        while offset < byteCount - 8 {
            guard loadUInt64(offset) == other.loadUInt64(offset) else { return false }
            offset += 8
        }
        return loadUInt64(byteCount - 8) == other.loadUInt64(byteCount - 8)
    }

    /// Returns the number of trailing bytes that are equal in both spans.
    func commonSuffixLength(with other: RawSpan) -> Int {
        let limit = min(byteCount, other.byteCount)
        let size = Self.blockSize
        var length = 0
        while length + size <= limit,
            hasEqualBlock(
                at: byteCount - length - size, in: other, at: other.byteCount - length - size)
        {
            length += size
        }
        while length < limit, self[byteCount - length - 1] == other[other.byteCount - length - 1] {
            length += 1
        }
        return length
    }

    @inline(__always)
    private func hasEqualBlock(at offset: Int, in other: RawSpan, at otherOffset: Int) -> Bool {
        let low = loadSIMD16(offset) ^ other.loadSIMD16(otherOffset)
        let high = loadSIMD16(offset + 16) ^ other.loadSIMD16(otherOffset + 16)
        let words = unsafe unsafeBitCast(low | high, to: SIMD2<UInt64>.self)
        return words.x | words.y == 0
    }
}

extension [UInt8] {
    package init(copying bytes: RawSpan) {
        self = unsafe bytes.withUnsafeBytes { unsafe Array($0) }
    }

    /// Calls `body` with the bytes. The modules of the client use this instead of `span`, which
    /// needs macOS 26.
    @inline(__always)
    package func withRawSpan<Result>(_ body: (RawSpan) -> Result) -> Result {
        unsafe withUnsafeBytes { unsafe body($0.bytes) }
    }

    /// Returns whether both arrays are equal. For long arrays it is much faster than `==`.
    package func hasSameBytes(as other: [UInt8]) -> Bool {
        guard count == other.count else { return false }
        return withRawSpan { one in
            other.withRawSpan {
                one.isIdentical(to: $0) || one.commonPrefixLength(with: $0) == count
            }
        }
    }

    /// Returns the number of leading bytes that are equal in both arrays, and the number of
    /// trailing ones among the others.
    package func commonEnds(with other: [UInt8]) -> (prefix: Int, suffix: Int) {
        withRawSpan { one in
            other.withRawSpan { two in
                let prefix = one.commonPrefixLength(with: two)
                let rest = one.extracting(prefix...)
                return (prefix, rest.commonSuffixLength(with: two.extracting(prefix...)))
            }
        }
    }
}
