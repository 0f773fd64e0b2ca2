/// SipHash-2-4 with 128-bit output (Aumasson and Bernstein, 2012): a keyed hash that an attacker
/// cannot forge without the key.
package struct SipHash {
    /// A 128-bit secret key.
    package struct Key: Hashable, Sendable {
        package let low: UInt64
        package let high: UInt64

        package static let zero = Key(low: 0, high: 0)

        package init(low: UInt64, high: UInt64) {
            self.low = low
            self.high = high
        }

        /// Returns an independent key for one purpose, which reveals nothing about this one.
        package func derived(for purpose: String) -> Key {
            let hash = SipHash.hash(Array(purpose.utf8), self)
            return Key(low: hash.low, high: hash.high)
        }
    }

    fileprivate var v0: UInt64
    fileprivate var v1: UInt64
    fileprivate var v2: UInt64
    fileprivate var v3: UInt64

    /// - Parameter isWide: Whether the output has 128 bits instead of 64.
    @inline(__always)
    fileprivate init(_ key: Key, isWide: Bool = true) {
        v0 = key.low ^ 0x736f_6d65_7073_6575
        v1 = key.high ^ 0x646f_7261_6e64_6f6d ^ (isWide ? 0xee : 0)
        v2 = key.low ^ 0x6c79_6765_6e65_7261
        v3 = key.high ^ 0x7465_6462_7974_6573
    }

    /// Returns the 128-bit hash as two words. Its byte form is `low` then `high`, each
    /// little-endian.
    package static func hash(_ bytes: [UInt8], _ key: Key) -> (low: UInt64, high: UInt64) {
        var state = SipHash(key)
        var word: UInt64 = 0
        for (index, byte) in bytes.enumerated() {
            word |= UInt64(byte) << UInt64(index % 8 * 8)
            if index % 8 == 7 {
                state.compress(word)
                word = 0
            }
        }
        state.compress(word | UInt64(truncatingIfNeeded: bytes.count) << 56)
        state.v2 ^= 0xee
        let low = state.finalize()
        state.v1 ^= 0xdd
        return (low, state.finalize())
    }

    private mutating func compress(_ word: UInt64) {
        v3 ^= word
        round()
        round()
        v0 ^= word
    }

    private mutating func finalize() -> UInt64 {
        for _ in 0..<4 { round() }
        return v0 ^ v1 ^ v2 ^ v3
    }

    @inline(__always)
    fileprivate mutating func round() {
        v0 &+= v1
        v1 = Self.rotated(v1, 13) ^ v0
        v0 = Self.rotated(v0, 32)
        v2 &+= v3
        v3 = Self.rotated(v3, 16) ^ v2
        v0 &+= v3
        v3 = Self.rotated(v3, 21) ^ v0
        v2 &+= v1
        v1 = Self.rotated(v1, 17) ^ v2
        v2 = Self.rotated(v2, 32)
    }

    private static func rotated(_ word: UInt64, _ count: UInt64) -> UInt64 {
        word << count | word >> (64 - count)
    }
}

extension SipHash.Key: WireStruct {
    package static let layout = WireLayout(Self.init, \.low, \.high)
}

/// SipHash-1-3, the variant with fewer rounds that Swift, Rust and Python use for their tables. It
/// serves where every write needs a hash.
package struct SipHash13 {
    private var state: SipHash

    /// Absorbs a whole message, including the last word with its length.
    ///
    /// - Parameter isWide: Whether the result is taken with `finalizedWide`.
    @inline(__always)
    package init(_ bytes: RawSpan, _ key: SipHash.Key, isWide: Bool = false) {
        state = SipHash(key, isWide: isWide)
        let count = bytes.byteCount
        var offset = 0
        while count - offset >= 8 {
            compress(UInt64(littleEndian: bytes.loadUInt64(offset)))
            offset += 8
        }
        var last = UInt64(truncatingIfNeeded: count) << 56
        if count < 8 {
            for index in 0..<count { last |= UInt64(bytes[index]) &<< UInt64(8 * index) }
        } else if offset < count {
            let overlap = 8 - (count - offset)
            last |= UInt64(littleEndian: bytes.loadUInt64(count - 8)) &>> UInt64(8 * overlap)
        }
        compress(last)
    }

    /// Absorbs one word. All hashes under one key must add equally many after the message.
    @inline(__always)
    package mutating func compress(_ word: UInt64) {
        state.v3 ^= word
        state.round()
        state.v0 ^= word
    }

    @inline(__always)
    package func finalized() -> UInt64 {
        var copy = self
        copy.state.v2 ^= 0xff
        return copy.squeeze()
    }

    @inline(__always)
    package func finalizedWide() -> (low: UInt64, high: UInt64) {
        var copy = self
        copy.state.v2 ^= 0xee
        let low = copy.squeeze()
        copy.state.v1 ^= 0xdd
        return (low, copy.squeeze())
    }

    @inline(__always)
    private mutating func squeeze() -> UInt64 {
        state.round()
        state.round()
        state.round()
        return state.v0 ^ state.v1 ^ state.v2 ^ state.v3
    }
}
