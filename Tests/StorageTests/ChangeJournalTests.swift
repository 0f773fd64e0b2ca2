import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@Suite("Change journal")
struct ChangeJournalTests {
    private struct Change: Equatable {
        var kind: ChangeJournal.Kind
        var key: [UInt8]
        var version: GrepvineVersion
        var time = GrepvineTime(milliseconds: 0)
    }

    private static func changes(of journal: ChangeJournal) -> [Change] {
        (journal.oldest..<journal.head).map { journal[$0] }.map {
            Change(kind: $0.kind, key: Array($0.key), version: $0.version, time: $0.time)
        }
    }

    /// A hash with many collisions.
    private static func hash(_ key: [UInt8]) -> KeyHash { KeyHash(bits: UInt64(key[0] % 13)) }

    private static func store(journalSize: Int = 1 << 20) -> (TestStore, ChangeJournal) {
        let store = TestStore()
        let journal = ChangeJournal(memoryLimit: journalSize, now: GrepvineTime(milliseconds: 0))
        store.store.keyChanges.journal = journal
        return (store, journal)
    }

    @Test(
        "the entries and the index agree with a model while blocks are reused",
        arguments: [256, 4096, 30_000])
    func model(limit: Int) {
        var generator = SeededGenerator(testSeed: UInt64(limit))
        let journal = ChangeJournal(memoryLimit: limit, now: GrepvineTime(milliseconds: 0))
        var model: [Change] = []
        let keys = (0..<40).map { [UInt8](repeating: $0, count: $0 == 7 ? 2500 : 1 + Int($0)) }
        for number in 1...3000 {
            let key = keys[Int(generator.next() % (number % 3 == 0 ? 2 : 40))]
            let kind = [ChangeJournal.Kind.set, .set, .delete, .expire][Int(generator.next() % 4)]
            journal.now = GrepvineTime(milliseconds: Int64(number))
            model.append(
                Change(kind: kind, key: key, version: .at(UInt64(number)), time: journal.now))
            key.withUnsafeBytes { journal.append(kind, $0, Self.hash(key), .at(UInt64(number))) }
            #expect(journal.bytes <= limit || journal.head - journal.oldest == 1)
            if number % 7 == 0 { journal.updateIndex(leaving: 3) }
            guard generator.next() % 50 == 0 else { continue }
            let kept = model.indices.dropFirst(Int(journal.oldest))
            #expect(Self.changes(of: journal) == Array(model[kept]))
            #expect(journal.oldestTime.milliseconds == journal.oldest)
            for key in keys {
                let own = kept.filter { model[$0].key == key }
                let write = own.last { model[$0].kind != .expire }
                let expiry = own.last.flatMap { model[$0].kind == .expire ? $0 : nil }
                let found = key.withUnsafeBytes { journal.latestEntries(of: $0, Self.hash(key)) }
                #expect(found.write.map { Int($0.offset) } == write)
                #expect(found.expiry.map { Int($0.offset) } == expiry)
            }
        }
        #expect(journal.head == 3000 && journal.oldest > 2000)
    }

    @Test("memory is allocated as the journal grows, and most of the limit holds entries")
    func memory() {
        let journal = ChangeJournal(memoryLimit: 1 << 20, now: GrepvineTime(milliseconds: 0))
        #expect(journal.bytes == 0)
        [UInt8](repeating: 1, count: 16).withUnsafeBytes { key in
            for _ in 0..<30_000 { journal.append(.set, key, KeyHash(bits: 1), .at(1)) }
        }
        #expect(journal.head - journal.oldest > 12_000 && journal.bytes <= 1 << 20)
    }

    @Test("a lower limit trims the oldest entries at once, and holds until it is raised")
    func lowerLimit() {
        let journal = ChangeJournal(memoryLimit: 1 << 20, now: GrepvineTime(milliseconds: 0))
        func fill() {
            [UInt8](repeating: 1, count: 16).withUnsafeBytes { key in
                for _ in 0..<30_000 { journal.append(.set, key, KeyHash(bits: 1), .at(1)) }
            }
        }
        fill()
        journal.limitEntries(to: 128 << 10)
        #expect(journal.bytes == 128 << 10)
        #expect(journal.oldest > 28_000 && journal[journal.oldest].key.count == 16)
        fill()
        #expect(journal.bytes == 128 << 10)
        journal.limitEntries(to: .max)
        fill()
        #expect(journal.bytes > 512 << 10)
    }

    @Test("the index takes no memory until a lookup or a backlog needs it")
    func lazyIndex() {
        let journal = ChangeJournal(memoryLimit: 1 << 20, now: GrepvineTime(milliseconds: 0))
        [UInt8](repeating: 1, count: 16).withUnsafeBytes { key in
            #expect(journal.latestEntries(of: key, KeyHash(bits: 1)).write?.offset == nil)
            for _ in 0..<10 { journal.append(.set, key, KeyHash(bits: 1), .at(1)) }
        }
        journal.updateIndex(leaving: 10)
        #expect(journal.bytes == 64 << 10)
        journal.updateIndex(leaving: 9)
        #expect(journal.bytes == 128 << 10)
    }

    @Test("every merge that changes a key is journaled, and no other")
    func merges() {
        let (store, journal) = Self.store()
        store.merge(Record(key: "a", version: .at(2), value: [1]))
        store.merge(Record(key: "a", version: .at(2), value: [1]))
        store.merge(Record(key: "a", version: .at(1), value: [1]))
        store.merge(Record(key: "a", version: .at(3), value: [2]))
        store.merge(.tombstone("absent", .at(4)))
        store.merge(
            Record(key: InternalKey.chunk([1], of: "a"), version: .at(5), contentType: .chunk))
        store.merge(Record(key: TagKey.named("t"), version: .at(4), contentType: .tag))
        store.merge(.tombstone(TagKey.named("t"), .at(5)))
        _ = store.store.merge(batch: [Record(key: "b", version: .at(6)), .tombstone("a", .at(6))])
        #expect(store.remove("b", ifVersion: .at(6)))
        journal.isPaused = true
        store.merge(Record(key: "copied", version: .at(7)))
        #expect(
            Self.changes(of: journal) == [
                Change(kind: .set, key: GrepvineKey("a").bytes, version: .at(2)),
                Change(kind: .set, key: GrepvineKey("a").bytes, version: .at(3)),
                Change(kind: .delete, key: GrepvineKey("absent").bytes, version: .at(4)),
                Change(kind: .set, key: GrepvineKey("b").bytes, version: .at(6)),
                Change(kind: .delete, key: GrepvineKey("a").bytes, version: .at(6)),
            ])
    }

    @Test("a batch beyond the limits of the other listeners is journaled in full")
    func largeBatch() {
        let (store, journal) = Self.store()
        store.store.keyChanges.setFilter(.all, for: .broadcastTracking)
        _ = store.store.merge(
            batch: (0..<10_500).map { Record(key: GrepvineKey("\($0)"), version: .at(1)) })
        let dropped = store.store.keyChanges.take().droppedCount
        #expect(dropped == 500 && journal.head == 10_500 && journal.oldest == 0)
    }

    @Test(
        "an expiry is journaled once, whether the scan or a purge finds it",
        arguments: [true, false])
    func expiry(isScanned: Bool) {
        let (store, journal) = Self.store()
        let now = GrepvineTime(milliseconds: 20)
        store.merge(Record(key: "a", version: .at(1), expiry: GrepvineTime(milliseconds: 10)))
        journal.now = now
        if isScanned { store.store.expire(budget: 1000, now: now) }
        #expect(store.purge(Partition(of: GrepvineKey("a")), behind: HybridTimestamp(now)) == 1)
        #expect(Self.changes(of: journal).map(\.kind) == [.set, .expire])
    }
}
