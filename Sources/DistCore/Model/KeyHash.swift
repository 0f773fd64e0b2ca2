/// A key's hash in one node's key index: the partition number in the top 10 bits, followed by 54
/// bits of a seeded hash. Keys of one partition are therefore adjacent in the index.
///
/// Each node has a secret seed, so clients cannot choose keys with equal hashes. Such keys would
/// flood an index page and share a Paxos promise. The hash is never sent over the network.
package struct KeyHash: Hashable, Comparable, Sendable {
    package let bits: UInt64

    package init(bits: UInt64) { self.bits = bits }

    package init(_ key: RawSpan, partition: Partition, seed: UInt64) {
        bits = UInt64(partition.number) << 54 | FastHash.hash(key, secret: seed) >> 10
    }

    package var partition: Partition { Partition(number: UInt16(bits >> 54)) }

    package static func < (left: KeyHash, right: KeyHash) -> Bool { left.bits < right.bits }
}

/// A fast, non-cryptographic 64-bit hash based on folded 64×64→128-bit multiplication, as in
/// wyhash. The result is the same on every platform.
package enum FastHash {
    private static let first: UInt64 = 0xa076_1d64_78bd_642f
    private static let second: UInt64 = 0xe703_7ed1_a0b4_28db
    private static let third: UInt64 = 0x8ebc_6af0_9c88_c6e3

    @inline(__always)
    package static func fold(_ left: UInt64, _ right: UInt64) -> UInt64 {
        let product = left.multipliedFullWidth(by: right)
        return product.high ^ product.low
    }

    /// Returns a hash whose collisions depend on the secret. It enters both factors of each
    /// product, in different forms, so that an input can neither zero a factor nor swap the two.
    /// Whoever knows the secret can compute collisions (docs/design/storage.md).
    package static func hash(_ bytes: RawSpan, secret: UInt64) -> UInt64 {
        let mask = second ^ fold(secret, third)
        let count = bytes.byteCount
        var state = secret ^ first
        var offset = 0
        while count - offset > 16 {
            state = fold(word(bytes, offset) ^ mask, word(bytes, offset + 8) ^ state)
            offset += 16
        }
        let (low, high) = tail(bytes, offset)
        return fold(second ^ UInt64(count), fold(low ^ mask, high ^ state ^ third))
    }

    /// Loads the last 0 to 16 bytes as two words, using overlapping loads instead of a loop.
    @inline(__always)
    private static func tail(_ bytes: RawSpan, _ offset: Int) -> (UInt64, UInt64) {
        let end = bytes.byteCount
        let remaining = end - offset
        if remaining >= 8 { return (word(bytes, offset), word(bytes, end - 8)) }
        if remaining >= 4 { return (half(bytes, offset), half(bytes, end - 4)) }
        guard remaining > 0 else { return (0, 0) }
        let ends = UInt64(bytes[offset]) << 8 | UInt64(bytes[end - 1])
        return (ends << 8 | UInt64(bytes[offset + remaining / 2]), 0)
    }

    @inline(__always)
    private static func word(_ bytes: RawSpan, _ offset: Int) -> UInt64 {
        UInt64(littleEndian: bytes.loadUInt64(offset))
    }

    @inline(__always)
    private static func half(_ bytes: RawSpan, _ offset: Int) -> UInt64 {
        UInt64(UInt32(littleEndian: bytes.loadUInt32(offset)))
    }
}
