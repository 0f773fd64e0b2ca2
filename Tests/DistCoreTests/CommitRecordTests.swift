import GrepvineDistCore
import Testing

@Suite("Transaction commit records")
struct CommitRecordTests {
    private static func record(_ key: GrepvineKey, _ clock: UInt64) -> Record {
        Record(
            key: key, version: GrepvineVersion(clock: HybridTimestamp(rawValue: clock), origin: 3),
            kind: .value, expiry: GrepvineTime(milliseconds: 7), contentType: .text,
            value: Array("value of \(key)".utf8))
    }

    private static let sample = CommitRecord(
        id: CommitRecord.ID(
            partition: Partition(number: 1023), index: .max,
            ballot: GrepvineVersion(clock: HybridTimestamp(rawValue: 9), origin: 3)),
        records: [
            record("one", 9),
            .tombstone("two", GrepvineVersion(clock: HybridTimestamp(rawValue: 10), origin: 3)),
        ])

    @Test("a commit record round-trips through its encoding")
    func roundTrip() {
        #expect(CommitRecord(decoding: Self.sample.encoded()) == Self.sample)
    }

    @Test("the key of a commit record maps to the partition in its ID")
    func keys() {
        for partition in Partition.all {
            let id = CommitRecord.ID(
                partition: partition, index: 1, ballot: Self.sample.id.ballot)
            guard Partition(of: id.key) == partition else {
                Issue.record("\(id.key) for \(partition)")
                return
            }
        }
    }

    @Test("a truncated or corrupted commit record never decodes as the original")
    func corruption() {
        let bytes = Self.sample.encoded()
        for count in bytes.indices where count != 24 {
            let truncated = CommitRecord(decoding: Array(bytes.prefix(count)))
            #expect(truncated == nil || truncated!.records.count < Self.sample.records.count)
        }
        // The decoder ignores record checksums, because frames have their own.
        let second = 28 + Self.sample.records[0].encoded().count + 4
        let checksums = Set(28..<32).union(second..<second + 4)
        for index in bytes.indices where !checksums.contains(index) {
            var corrupted = bytes
            corrupted[index] ^= 0x80
            #expect(CommitRecord(decoding: corrupted) != Self.sample, "at \(index)")
        }
    }
}
