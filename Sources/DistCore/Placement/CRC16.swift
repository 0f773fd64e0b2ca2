/// CRC-16/XMODEM, the key hash of Redis Cluster: polynomial P = x¹⁶ + x¹² + x⁵ + 1, no reflection,
/// initial value 0.
///
/// For a message polynomial M, the checksum is M·x¹⁶ mod P. P and its squares are sparse: modulo P,
/// x¹⁶ = x¹² + x⁵ + 1, x³² = x²⁴ + x¹⁰ + 1 and x⁶⁴ = x⁴⁸ + x²⁰ + 1. High terms can therefore be
/// reduced with two shifts, eight bytes at a time and without a lookup table.
enum CRC16 {
    /// Returns the checksum and whether the input contains `{`, which may start a hash tag.
    @inline(__always)
    static func checksum(_ bytes: RawSpan) -> (crc: UInt16, hasBrace: Bool) {
        let count = bytes.byteCount
        // Leading zeroes do not change the CRC, so the first 8-byte word may be partly filled.
        var (state, offset) = head(bytes)
        var braces = state.bytes(equalTo: UInt8(ascii: "{"))
        while offset < count {
            let word = UInt64(bigEndian: bytes.loadUInt64(offset))
            braces |= word.bytes(equalTo: UInt8(ascii: "{"))
            state = timesX64(state) ^ word
            offset += 8
        }
        return (reduced(state), braces != 0)
    }

    /// Loads the first bytes (at most eight), so that a multiple of eight remains. Returns them and
    /// the offset of the remainder.
    @inline(__always)
    private static func head(_ bytes: RawSpan) -> (UInt64, Int) {
        let count = bytes.byteCount
        if count >= 8 {
            let odd = (count &- 1) & 7 &+ 1
            return (UInt64(bigEndian: bytes.loadUInt64(0)) &>> UInt64(64 - 8 * odd), odd)
        }
        if count >= 4 {
            let first = UInt64(UInt32(bigEndian: bytes.loadUInt32(0)))
            let last = UInt64(UInt32(bigEndian: bytes.loadUInt32(count - 4)))
            return (first &<< UInt64(8 * (count - 4)) | last, count)
        }
        var head: UInt64 = 0
        for offset in 0..<count { head = head &<< 8 | UInt64(bytes[offset]) }
        return (head, count)
    }

    /// Returns state·x⁶⁴, reduced modulo the CRC polynomial to 64 bits. Bits that overflow in the
    /// shifts are reduced again; `high` is the sum of those reductions, without cancelling terms.
    @inline(__always)
    private static func timesX64(_ state: UInt64) -> UInt64 {
        let high = state ^ state &>> 16 ^ (state &>> 32 ^ state &>> 44) ^ state &>> 48
        return high ^ high &<< 20 ^ high &<< 48
    }

    /// Returns state·x¹⁶ modulo the CRC polynomial, reducing first to 32 and then to 16 bits.
    @inline(__always)
    private static func reduced(_ state: UInt64) -> UInt16 {
        let top = UInt32(truncatingIfNeeded: state &>> 32)
        let high = top ^ top &>> 8 ^ (top &>> 16 ^ top &>> 22) ^ top &>> 24
        let word = UInt32(truncatingIfNeeded: state) ^ high ^ (high &<< 10 ^ high &<< 24)
        return timesX16(timesX16(UInt16(word &>> 16)) ^ UInt16(truncatingIfNeeded: word))
    }

    /// Returns state·x¹⁶ modulo the CRC polynomial, for a 16-bit state.
    @inline(__always)
    private static func timesX16(_ state: UInt16) -> UInt16 {
        let wide = UInt32(state)
        let high = wide ^ wide &>> 4 ^ (wide &>> 8 ^ wide &>> 11) ^ wide &>> 12
        return UInt16(truncatingIfNeeded: high ^ (high &<< 5 ^ high &<< 12))
    }
}
