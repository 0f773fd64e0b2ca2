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
        let found = record.key.bytes.withUnsafeBytes { test.store.slot(of: $0, hash) }
        let address = RecordAddress(slot: try #require(found).pointee)
        let hasSpace = tier.spill(address, hash, force: force, in: &test.store)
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

    @Test("a value that is no larger than its stub stays in memory")
    func smallValue() throws {
        let record = Record(key: "k", version: .at(1), value: [1])
        test.write([record])
        #expect(try !spill(record, force: true))
        #expect(tier.spilledValues == 0)
    }
}
