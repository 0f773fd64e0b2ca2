import GrepvineDistCore
import Testing

@testable import GrepvineStorage

@Suite("The disk tier")
struct DiskTierTests {
    private let test = TestStore.compressing(.off, limit: 4 << 20, log: InMemorySegmentLog())
    private var tier: DiskTier { test.store.diskTier }

    /// Offers a record to the tier, and returns whether it is a stub afterwards.
    private func spill(_ record: Record, force: Bool) throws -> Bool {
        let hash = test.hash(record.key)
        let found = record.key.bytes.withUnsafeBytes { test.store.table.slot(of: $0, hash) }
        let address = RecordAddress(slot: try #require(found).pointee)
        let hasSpace = tier.spill(
            address, hash, force: force, in: &test.store.table, under: test.store.pressure)
        #expect(hasSpace)
        return test.store.find(record.key)?.isStub == true
    }

    @Test(
        "a value becomes a stub that still reads, unless it was read and memory is not short (D3)",
        arguments: [false, true], [false, true])
    func spilling(wasRead: Bool, force: Bool) throws {
        let record = Record.sample(1)
        test.write([record])
        if wasRead { _ = test.read(record.key) }
        let isStub = try spill(record, force: force)
        #expect(isStub == (force || !wasRead))
        #expect(tier.spilledValues == (isStub ? 1 : 0))
        #expect(test.record(record.key) == record)
    }

    @Test(
        "slices include a value with a stub while its segment is still in memory (G2)",
        arguments: [1 << 20, 256])
    func partlySpilledSegment(maxBytes: Int) throws {
        let records = (0..<8).map {
            Record(
                key: GrepvineKey("{a}\($0)"), version: .at(1),
                value: Array(repeating: 7, count: 500))
        }
        test.write(records)
        for record in records.prefix(4) { try #require(try spill(record, force: true)) }
        var keys: [[UInt8]] = []
        var bucket = 0
        repeat {
            let next = test.store.slice(
                of: [Partition(of: records[0].key)], from: bucket, maxBytes: maxBytes)
            let slice = try #require(next)
            #expect(slice.copiedBytes > 0)
            for segment in slice.segments {
                segment.forEachRecord { record in
                    #expect(!record.isStub)
                    keys.append(Array(record.key))
                    return true
                }
            }
            bucket = slice.nextBucket
        } while bucket != 0
        #expect(keys.sorted { $0.lexicographicallyPrecedes($1) } == records.map(\.key.bytes))
    }

    @Test("a value that is no larger than its stub stays in memory")
    func smallValue() throws {
        let record = Record(key: "k", version: .at(1), value: [1])
        test.write([record])
        #expect(try !spill(record, force: true))
        #expect(tier.spilledValues == 0)
    }
}
