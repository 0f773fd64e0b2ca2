import GrepvineDistCore
import Testing

@testable import GrepvineStorage

@Suite("The compactor")
struct CompactorTests {
    private let test = TestStore(segmentSize: 64 << 10)
    private let records = (0..<300).map { Record.sample($0) }

    @Test("its steps move all live records of the victim, which is then freed")
    func steps() throws {
        test.write(records)
        let states = test.store.table.segments.states
        let victim = try #require(states.lastIndex { !$0.isFree && !$0.isOpen })
        test.store.beginCompaction(of: victim)
        var scanned = 0
        while test.store.compactionVictim != 0 {
            let bytes = test.store.compactGroup()
            scanned += try #require(bytes)
        }
        #expect(scanned == states[victim].tail)
        #expect(test.statistics.copiedBytes == UInt64(states[victim].liveBytes))
        #expect(test.store.table.segments.states[victim].serial != states[victim].serial)
        #expect(test.snapshot().records.byKey == records.byKey)
    }

    @Test("a victim that the table has freed stays ended when its number is used again")
    func reusedNumber() throws {
        let test = TestTable()
        let compactor = Compactor()
        test.write(records)
        let victim = try #require(
            test.table.segments.states.firstIndex { !$0.isFree && !$0.isOpen })
        compactor.begin(victim, in: test.table.segments)
        let begun = compactor.victim(in: test.table.segments)
        test.write((0..<300).map { Record.sample($0, generation: 2) })
        let remaining = compactor.victim(in: test.table.segments)
        let isReused = !test.table.segments.states[victim].isFree
        #expect(begun == victim)
        #expect(isReused)
        #expect(remaining == 0)
    }

    @Test("it works only while more bytes are dead than it is allowed to leave")
    func allowance() {
        test.write(records)
        for record in records.enumerated().filter({ $0.offset % 10 == 0 }).map(\.element) {
            #expect(test.remove(record.key, ifVersion: record.version))
        }
        let dead = test.store.table.segments.totals.sealedDeadBytes
        let idle = test.store.compact(1 << 20, allowance: dead)
        #expect(dead > 0)
        #expect(idle == 0)
        test.store.compact(1 << 20, allowance: 0)
        #expect(test.store.table.segments.totals.sealedDeadBytes == 0)
    }
}
