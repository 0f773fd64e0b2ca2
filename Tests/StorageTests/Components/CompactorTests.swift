import GrepvineDistCore
import Testing

@testable import GrepvineStorage

@Suite("The compactor")
struct CompactorTests {
    private let test = TestStore(segmentSize: 64 << 10)
    private let records = (0..<300).map { Record.sample($0) }
    private var compactor: Compactor { test.store.compactor }

    @Test("its steps move all live records of the victim, which is then freed")
    func steps() throws {
        test.write(records)
        let states = test.store.segments.states
        let victim = try #require(states.lastIndex { !$0.isFree && !$0.isOpen })
        compactor.begin(victim, in: test.store)
        var scanned = 0
        while compactor.victim != 0 {
            let bytes = compactor.step(in: &test.store)
            scanned += try #require(bytes)
        }
        #expect(scanned == states[victim].tail)
        #expect(compactor.copiedBytes == UInt64(states[victim].liveBytes))
        #expect(test.store.segments.states[victim].serial != states[victim].serial)
        #expect(test.snapshot().records.byKey == records.byKey)
    }

    @Test("it works only while more bytes are dead than it is allowed to leave")
    func allowance() {
        test.write(records)
        for record in records.enumerated().filter({ $0.offset % 10 == 0 }).map(\.element) {
            #expect(test.remove(record.key, ifVersion: record.version))
        }
        let dead = test.store.segments.totals.sealedDeadBytes
        let idle = compactor.compact(1 << 20, allowance: dead, in: &test.store)
        #expect(dead > 0)
        #expect(idle == 0)
        compactor.compact(1 << 20, allowance: 0, in: &test.store)
        #expect(test.store.segments.totals.sealedDeadBytes == 0)
    }
}
