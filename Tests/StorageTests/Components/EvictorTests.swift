import GrepvineDistCore
import Testing

@testable import GrepvineStorage

@Suite("The evictor")
struct EvictorTests {
    private let test = TestStore(memoryLimit: 4 << 20, evicts: true)
    private let records = (0..<1000).map { Record.sample($0) }
    private var evictor: Evictor { test.store.evictor }

    @Test("a store with room evicts only what is requested, and spares the values that were read")
    func request() {
        test.write(records)
        let idle = test.store.evict(1 << 20, for: 0)
        #expect(idle == 0)
        for record in records[..<10] { _ = test.read(record.key) }
        evictor.request(50_000)
        test.store.evict(1 << 20, for: 0)
        #expect(evictor.requestedBytes == 0)
        #expect((45...55).contains(evictor.counts.unread))
        #expect(records[..<10].allSatisfy { test.record($0.key) == $0 })
        #expect(test.record(records[10].key) == nil)
        #expect(evictor.isGhost(test.hash(records[10].key)))
    }

    @Test("it reports the step that moves a segment to the main queue")
    func promotion() throws {
        let test = TestTable()
        let evictor = Evictor(test.table.configuration)
        test.write(records)
        for partition in Partition.all {
            test.table.index.forEachSlot(in: partition) { $0.markAsRead() }
        }
        let chosen = evictor.chooseVictim(in: test.table)
        let victim = try #require(chosen)
        var reports: [Bool] = []
        while evictor.victim(in: test.table.segments) != 0 {
            reports.append(evictor.evictGroup(isUrgent: false, in: &test.table).hasPromoted)
        }
        let queue = test.table.segments.states[victim].queue
        #expect(reports.count > 1 && reports.firstIndex(of: true) == reports.count - 1)
        #expect(queue == .main)
    }

    @Test("a paused evictor scans nothing")
    func paused() {
        test.write(records)
        evictor.request(50_000)
        test.store.setEvictionMode(.paused)
        let scanned = test.store.evict(1 << 20, for: 0)
        #expect(evictor.mode == .paused)
        #expect(scanned == 0)
        #expect(test.liveKeys == records.count)
    }

    @Test("it evicts nothing in the partitions for which another owner decides")
    func deciding() {
        test.write(records)
        let own = Partition.all.filter { $0.number % 2 == 0 }
        evictor.decide(for: own)
        evictor.request(50_000)
        test.store.evict(1 << 20, for: 0)
        let evicted = records.filter { test.record($0.key) == nil }
        #expect(!evicted.isEmpty)
        #expect(evicted.allSatisfy { own.contains(Partition(of: $0.key)) })
    }
}
