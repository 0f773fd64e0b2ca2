import GrepvineDistCore
import Testing

@testable import GrepvineStorage

@Suite("The record table")
struct RecordTableTests {
    private let test = TestTable(memoryLimit: 4 << 20)
    private let records = (0..<200).map { Record.sample($0) }
    private let relaxed = MemoryPressure(
        evictionMode: .paused, evictionTableBytes: 0, orphanedBytes: 0)

    @Test("a superseded record is dead, and the table compacts nothing by itself")
    func superseding() {
        test.write(records)
        let newer = (0..<200).filter { $0 % 4 != 0 }.map { Record.sample($0, generation: 2) }
        test.write(newer)
        #expect(newer.allSatisfy { test.record($0.key) == $0 })
        #expect(test.liveBytes == RecordStore.size(ofBatch: records))
        #expect(test.deadBytes == RecordStore.size(ofBatch: newer))
        #expect(test.copiedBytes == 0)
    }

    @Test("a move keeps the record and the digest, and counts the copy")
    func moving() throws {
        test.write(records)
        let record = records[0]
        let hash = test.table.hash(of: record.key)
        let found = record.key.bytes.withUnsafeBytes { test.table.slot(of: $0, hash) }
        let slot = try #require(found)
        let before = test.table.counters[hash.partition].digest
        let hasMoved = test.table.move(test.table.record(in: slot), slot, to: .main, under: relaxed)
        let after = test.table.counters[hash.partition].digest
        let isInMainQueue = test.table.isInMainQueue(slot)
        #expect(hasMoved && isInMainQueue)
        #expect(after == before)
        #expect(test.record(record.key) == record)
        #expect(test.copiedBytes == record.encodedSize)
        #expect(test.deadBytes == record.encodedSize)
    }

    @Test("the pressure adds the memory of eviction, and spilling lowers the thresholds")
    func pressure() {
        test.write(records)
        let spilling = MemoryPressure(
            evictionMode: .spilling, evictionTableBytes: 1000, orphanedBytes: 0)
        let used = [relaxed, spilling].map { test.table.usedBytes(under: $0) }
        let allocated = [relaxed, spilling].map { test.table.allocatedBytes(under: $0) }
        let thresholds = [relaxed, spilling].map { test.table.evictionThresholds(under: $0) }
        #expect(used[1] - used[0] == 1000)
        #expect(allocated[1] - allocated[0] == 1000)
        #expect(thresholds[1].hard < thresholds[0].soft)
    }
}
