import GrepvineDistCore
import TestSupport
import Testing

@Suite("Partition digests")
struct PartitionDigestTests {
    private static let records: [(GrepvineKey, GrepvineVersion)] = (0..<64).map { index in
        let clock = HybridTimestamp(rawValue: UInt64(index % 7) << 16)
        return (
            GrepvineKey("key-\(index / 2)"), GrepvineVersion(clock: clock, origin: UInt64(index))
        )
    }

    private static func digest(_ records: some Sequence<(GrepvineKey, GrepvineVersion)>)
        -> PartitionDigest
    {
        var digest = PartitionDigest.empty
        for (key, version) in records {
            digest.add(key: key.bytes.span.bytes, version: version, secret: .zero)
        }
        return digest
    }

    @Test("a digest does not depend on insertion order", arguments: 0..<8 as Range<UInt64>)
    func orderIndependence(seed: UInt64) {
        var generator = SeededGenerator(testSeed: seed)
        let shuffled = Self.records.shuffled(using: &generator)
        #expect(Self.digest(shuffled) == Self.digest(Self.records))
    }

    @Test("removing a record restores the previous digest, including carries")
    func removal() {
        var digest = PartitionDigest.empty
        var history: [PartitionDigest] = []
        for (key, version) in Self.records {
            history.append(digest)
            digest.add(key: key.bytes.span.bytes, version: version, secret: .zero)
        }
        for (key, version) in Self.records.reversed() {
            digest.remove(key: key.bytes.span.bytes, version: version, secret: .zero)
            #expect(digest == history.popLast())
        }
        #expect(digest == .empty)
    }

    @Test("replacing a version equals removing the old one and adding the new one")
    func replacement() {
        let (key, old) = Self.records[3]
        let new = GrepvineVersion(clock: HybridTimestamp(rawValue: 99), origin: 5)
        var replaced = Self.digest(Self.records)
        replaced.replace(key: key.bytes.span.bytes, old: old, new: new, secret: .zero)
        var other = Self.records
        other[3] = (key, new)
        #expect(replaced == Self.digest(other))
    }

    @Test("flipping one bit of key, clock or origin changes both halves of the fingerprint")
    func sensitivity() {
        let key: [UInt8] = Array("a key of some length, beyond sixteen".utf8)
        let version = GrepvineVersion(clock: HybridTimestamp(rawValue: 0x1234_5678), origin: 42)
        let base = PartitionDigest.fingerprint(key: key.span.bytes, version: version, secret: .zero)
        func differs(_ other: (low: UInt64, high: UInt64)) -> Bool {
            other.low != base.low && other.high != base.high
        }
        for bit in 0..<key.count * 8 {
            var changed = key
            changed[bit / 8] ^= 1 << (bit % 8)
            #expect(
                differs(
                    PartitionDigest.fingerprint(
                        key: changed.span.bytes, version: version, secret: .zero)))
        }
        for bit in 0..<64 as Range<UInt64> {
            let clock = HybridTimestamp(rawValue: version.clock.rawValue ^ 1 << bit)
            let later = GrepvineVersion(clock: clock, origin: version.origin)
            let other = GrepvineVersion(clock: version.clock, origin: version.origin ^ 1 << bit)
            #expect(
                differs(
                    PartitionDigest.fingerprint(key: key.span.bytes, version: later, secret: .zero))
            )
            #expect(
                differs(
                    PartitionDigest.fingerprint(key: key.span.bytes, version: other, secret: .zero))
            )
        }
    }

    @Test("a fingerprint depends on the cluster's secret")
    func secret() {
        let (key, version) = Self.records[0]
        let fingerprints = [SipHash.Key.zero, SipHash.Key(low: 1, high: 0)].map {
            PartitionDigest.fingerprint(key: key.bytes.span.bytes, version: version, secret: $0)
        }
        #expect(fingerprints[0] != fingerprints[1])
    }

    @Test("a fingerprint is the same on every machine and in every release")
    func golden() {
        let version = GrepvineVersion(
            clock: HybridTimestamp(rawValue: 0x0102_0304_0506_0708), origin: 9)
        let fingerprint = PartitionDigest.fingerprint(
            key: Array("grepvine".utf8).span.bytes, version: version, secret: .zero)
        #expect(fingerprint.low == 0x0cfe_cdfc_1d2e_6145)
        #expect(fingerprint.high == 0xe5ab_f2cd_647d_54fe)
    }
}
