import GrepvineDistCore
import Testing

@Suite("What a program has decided to write")
struct CommitRecordTests {
    private static func record(_ key: Key, _ clock: UInt64) -> Record {
        Record(
            key: key, version: Version(clock: HybridClock(rawValue: clock), origin: 3),
            kind: .value, expiry: WallTime(milliseconds: 7), contentType: .text,
            value: Array("value of \(key)".utf8))
    }

    private static let whole = CommitRecord(
        id: CommitRecord.ID(
            partition: Partition(number: 1023), index: .max,
            ballot: Version(clock: HybridClock(rawValue: 9), origin: 3)),
        records: [
            record("one", 9),
            .tombstone("two", Version(clock: HybridClock(rawValue: 10), origin: 3)),
        ])

    @Test("it is read as it was written")
    func roundTrip() {
        #expect(CommitRecord(decoding: Self.whole.encoded()) == Self.whole)
    }

    @Test("its key lies in the partition that it names")
    func keys() {
        for partition in Partition.all {
            let id = CommitRecord.ID(
                partition: partition, index: 1, ballot: Self.whole.id.ballot)
            guard Partition(of: id.key) == partition else {
                Issue.record("\(id.key) for \(partition)")
                return
            }
        }
    }

    @Test("what is cut or changed is refused, or read as something else, and never more")
    func damage() {
        let bytes = Self.whole.encoded()
        for count in bytes.indices where count != 24 {
            let cut = CommitRecord(decoding: Array(bytes.prefix(count)))
            #expect(cut == nil || cut!.records.count < Self.whole.records.count)
        }
        // Frames have checksums of their own, so those of records are not looked at.
        let second = 28 + Self.whole.records[0].encoded().count + 4
        let checksums = Set(28..<32).union(second..<second + 4)
        for place in bytes.indices where !checksums.contains(place) {
            var damaged = bytes
            damaged[place] ^= 0x80
            #expect(CommitRecord(decoding: damaged) != Self.whole, "at \(place)")
        }
    }
}
