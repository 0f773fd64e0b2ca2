/// A 24-byte incremental hash of a partition's contents, which every write updates in O(1)
/// (rule A1).
///
/// The digest is a sum of record fingerprints, so it does not depend on the order of writes, and
/// removing a record is a subtraction. Different contents collide with probability 2⁻¹²⁸.
package struct PartitionDigest: Hashable, Sendable {
    /// Number of records in the digest.
    package private(set) var count: UInt64 = 0
    /// The low and high halves of the sum of all fingerprints, modulo 2¹²⁸.
    package private(set) var low: UInt64 = 0
    package private(set) var high: UInt64 = 0

    package static let empty = PartitionDigest()

    package mutating func add(key: RawSpan, version: GrepvineVersion) {
        add(Self.fingerprint(key: key, version: version))
    }

    /// Removes a record, which must have been added before.
    package mutating func remove(key: RawSpan, version: GrepvineVersion) {
        remove(Self.fingerprint(key: key, version: version))
    }

    /// Replaces one version of a key with another, hashing the key only once.
    package mutating func replace(key: RawSpan, old: GrepvineVersion, new: GrepvineVersion) {
        let hashes = Self.hashes(key)
        remove(Self.fingerprint(hashes, old))
        add(Self.fingerprint(hashes, new))
    }

    /// The 128-bit hash of a (key, version) pair. The seeds are fixed, so it is the same on every
    /// node.
    package static func fingerprint(key: RawSpan, version: GrepvineVersion) -> (
        low: UInt64, high: UInt64
    ) {
        fingerprint(hashes(key), version)
    }

    /// Adds another digest, giving the digest of the combined contents.
    package mutating func formSum(with other: PartitionDigest) {
        let total = count &+ other.count
        add((other.low, other.high))
        count = total
    }

    package mutating func add(_ fingerprint: (low: UInt64, high: UInt64)) {
        let (sum, carry) = low.addingReportingOverflow(fingerprint.low)
        low = sum
        high = high &+ fingerprint.high &+ (carry ? 1 : 0)
        count &+= 1
    }

    package mutating func remove(_ fingerprint: (low: UInt64, high: UInt64)) {
        let (difference, borrow) = low.subtractingReportingOverflow(fingerprint.low)
        low = difference
        high = high &- fingerprint.high &- (borrow ? 1 : 0)
        count &-= 1
    }

    @inline(__always)
    private static func hashes(_ key: RawSpan) -> (UInt64, UInt64) {
        (
            FastHash.hash(key, seed: 0x243f_6a88_85a3_08d3),
            FastHash.hash(key, seed: 0x1319_8a2e_0370_7344)
        )
    }

    @inline(__always)
    private static func fingerprint(
        _ hashes: (UInt64, UInt64), _ version: GrepvineVersion
    ) -> (low: UInt64, high: UInt64) {
        let clock = version.clock.rawValue
        let origin = version.origin
        return (
            FastHash.fold(
                hashes.0 ^ clock, FastHash.fold(origin ^ 0xa409_3822_299f_31d0, hashes.1)),
            FastHash.fold(hashes.1 ^ origin, FastHash.fold(clock ^ 0x082e_fa98_ec4e_6c89, hashes.0))
        )
    }
}
