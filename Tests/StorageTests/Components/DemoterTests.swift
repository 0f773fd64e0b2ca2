import GrepvineDistCore
import Testing

@testable import GrepvineStorage

@Suite("The demoter")
struct DemoterTests {
    private let test = TestStore(memoryLimit: 4 << 20, evicts: true)
    private let records = (0..<1000).map { Record.sample($0) }
    private var demoter: Demoter { test.store.demoter }

    /// Returns the numbers of the records that are witnesses after a complete pass.
    private func demoteAll() -> [Int] {
        while demoter.step(in: &test.store) != nil {}
        return records.indices.filter {
            test.store.hasWitness(of: records[$0].key, records[$0].version)
        }
    }

    @Test("it demotes the values up to its mark, and no later ones (E6)")
    func mark() {
        test.write(records)
        let mark = DemotionMark(seals: .max, clock: records[299].version.clock)
        demoter.allow(in: PartitionSet(Partition.all), upTo: mark, in: &test.store)
        #expect(demoteAll() == Array(0..<300))
    }

    @Test("a partition that is allowed later gets a pass of its own")
    func laterPartition() {
        test.write(records)
        let mark = DemotionMark(seals: .max, clock: records[299].version.clock)
        let even = Partition.all.filter { $0.number % 2 == 0 }
        demoter.allow(in: PartitionSet(even), upTo: mark, in: &test.store)
        #expect(demoteAll() == (0..<300).filter { even.contains(Partition(of: records[$0].key)) })
        demoter.allow(in: PartitionSet(Partition.all), upTo: mark, in: &test.store)
        #expect(demoteAll() == Array(0..<300))
    }
}
