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

    package mutating func add(key: RawSpan, version: GrepvineVersion, secret: SipHash.Key) {
        add(Self.fingerprint(key: key, version: version, secret: secret))
    }

    /// Removes a record, which must have been added before.
    package mutating func remove(key: RawSpan, version: GrepvineVersion, secret: SipHash.Key) {
        remove(Self.fingerprint(key: key, version: version, secret: secret))
    }

    /// Replaces one version of a key with another, hashing the key only once.
    package mutating func replace(
        key: RawSpan, old: GrepvineVersion, new: GrepvineVersion, secret: SipHash.Key
    ) {
        let state = SipHash13(key, secret, isWide: true)
        remove(Self.fingerprint(state, old))
        add(Self.fingerprint(state, new))
    }

    /// The 128-bit hash of a (key, version) pair. All members use their cluster's secret, so a
    /// client cannot choose records whose fingerprints cancel each other.
    package static func fingerprint(key: RawSpan, version: GrepvineVersion, secret: SipHash.Key)
        -> (low: UInt64, high: UInt64)
    {
        fingerprint(SipHash13(key, secret, isWide: true), version)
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
    private static func fingerprint(_ key: SipHash13, _ version: GrepvineVersion)
        -> (low: UInt64, high: UInt64)
    {
        var state = key
        state.compress(version.clock.rawValue)
        state.compress(version.origin)
        return state.finalizedWide()
    }
}
