import GrepvineDistCore
import GrepvineStorage
import Testing

/// What tombstones may take of a store's memory.
@Suite("The room of tombstones")
struct TombstoneTests {
    private static let limit = 1 << 20

    private static func store(evicts: Bool = false) -> TestStore {
        TestStore(memoryLimit: limit, evicts: evicts, pageLines: 32)
    }

    private static func record(_ number: Int, _ length: Int = 200) -> Record {
        Record(
            key: Key("key-\(number)"), version: .at(1), value: Array(repeating: 5, count: length))
    }

    /// Deletes keys that never were until `isEnough`; returns how many.
    private static func delete(_ store: TestStore, until isEnough: (TestStore) -> Bool) -> Int {
        var number = 0
        while !isEnough(store), number < 100_000 {
            store.merge(.tombstone(Key("gone-\(number)"), .at(2)))
            number += 1
        }
        return number
    }

    @Test("they are counted in bytes as they come, go and are replaced")
    func bytes() {
        let store = Self.store()
        let empty = store.store.tombstoneBytes
        #expect(empty == 0)
        store.merge(.tombstone("a", .at(1)))
        store.merge(.tombstone("a", .at(2)))
        store.merge(
            Record(
                key: "b", version: .at(3), expiry: WallTime(milliseconds: 5), value: [1, 2, 3]))
        #expect(store.statistics.tombstoneBytes == 32)
        _ = store.store.expire(budget: 100, now: WallTime(milliseconds: 6))
        #expect(store.statistics.tombstones == 2 && store.statistics.tombstoneBytes == 72)
        store.merge(Record(key: "a", version: .at(4)))
        #expect(store.statistics.tombstoneBytes == 40)
        for partition in Partition.all { #expect(store.isRight(partition)) }
    }

    @Test("they are too many by bytes, sooner when live data needs the room")
    func crowding() {
        let idle = Self.store()
        let few = Self.delete(idle) { $0.store.tombstonePressure > .none }
        let many = few + Self.delete(idle) { $0.store.tombstonePressure == .critical }
        #expect(idle.store.tombstoneBytes > Self.limit / 16)
        #expect(many > few && few > 100)
        let full = Self.store()
        var number = 0
        while full.merge(Self.record(number)) == .accepted { number += 1 }
        #expect(Self.delete(full) { $0.store.tombstonePressure == .critical } < few)
    }

    @Test("an eviction makes room by itself, so that only their own bytes count there")
    func evicting() {
        let store = Self.store(evicts: true)
        for number in 0..<5000 { store.merge(Self.record(number)) }
        let few = Self.delete(store) { $0.store.tombstonePressure > .none }
        #expect(few * 60 > Self.limit / 32)
    }

    @Test("live data has the same room beside a thirty-second of the limit in tombstones")
    func room() {
        func fill(_ store: TestStore) -> Int {
            var number = 0
            while store.merge(Self.record(number)) == .accepted { number += 1 }
            return number
        }
        let (empty, littered) = (Self.store(), Self.store())
        _ = Self.delete(littered) { $0.statistics.tombstoneBytes > Self.limit / 32 }
        let most = fill(empty)
        #expect(fill(littered) >= most * 97 / 100)
    }

    @Test("all records are looked at for expired values while an eighth of the limit is written")
    func expiring() {
        let store = Self.store()
        let least = store.store.expiryBudget()
        var number = 0
        while store.statistics.liveBytes < Self.limit / 8 {
            store.merge(Self.record(number))
            number += 1
        }
        #expect(store.store.expiryBudget() >= least + number)
        #expect(store.store.expiryBudget() == least)
    }

    @Test("what a key costs is told of those that live, not of what is left of others")
    func cost() {
        let store = Self.store()
        for number in 0..<1000 { store.merge(Self.record(number)) }
        let cost = store.statistics.bytesPerKey
        #expect(cost > 200 && cost < 400)
        for number in 1..<1000 {
            store.merge(.tombstone(Key("key-\(number)"), .at(2)))
        }
        #expect(store.statistics.bytesPerKey <= cost)
        for partition in Partition.all {
            _ = store.purge(partition, behind: HybridClock(rawValue: .max))
        }
        #expect(store.liveKeys == 1 && store.statistics.bytesPerKey < 2 * cost)
    }
}
