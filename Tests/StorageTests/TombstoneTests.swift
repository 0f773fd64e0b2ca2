import GrepvineDistCore
import GrepvineStorage
import Testing

/// Tests how much of a store's memory tombstones may use.
@Suite("Memory used by tombstones")
struct TombstoneTests {
    private static let limit = 1 << 20

    private static func store(evicts: Bool = false) -> TestStore {
        TestStore(memoryLimit: limit, evicts: evicts, pageLines: 32)
    }

    /// The average bytes of a live key: its record and its share of the key index's pages.
    private static func bytesPerKey(in test: TestStore) -> Int {
        let statistics = test.statistics
        let pageBytes = statistics.indexBytes - store().statistics.indexBytes
        return (statistics.liveBytes - statistics.tombstoneBytes) / statistics.liveKeys
            + pageBytes / test.store.recordCount
    }

    private static func record(_ number: Int, _ length: Int = 200) -> Record {
        Record(
            key: GrepvineKey("key-\(number)"), version: .at(1),
            value: Array(repeating: 5, count: length))
    }

    /// Deletes nonexistent keys until `isEnough` returns true, and returns their number.
    private static func delete(_ store: TestStore, until isEnough: (TestStore) -> Bool) -> Int {
        var number = 0
        while !isEnough(store), number < 100_000 {
            store.merge(.tombstone(GrepvineKey("gone-\(number)"), .at(2)))
            number += 1
        }
        return number
    }

    @Test("tombstone bytes are tracked through deletes, expiry and overwrites")
    func bytes() {
        let store = Self.store()
        let empty = store.store.tombstoneBytes
        #expect(empty == 0)
        store.merge(.tombstone("a", .at(1)))
        store.merge(.tombstone("a", .at(2)))
        store.merge(
            Record(
                key: "b", version: .at(3), expiry: GrepvineTime(milliseconds: 5), value: [1, 2, 3]))
        #expect(store.statistics.tombstoneBytes == 32)
        _ = store.store.expire(budget: 100, now: GrepvineTime(milliseconds: 6))
        #expect(store.statistics.tombstones == 2 && store.statistics.tombstoneBytes == 72)
        store.merge(Record(key: "a", version: .at(4)))
        #expect(store.statistics.tombstoneBytes == 40)
        for partition in Partition.all { #expect(store.isConsistent(partition)) }
    }

    @Test("tombstone pressure depends on bytes and rises sooner in a full store")
    func pressure() {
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

    @Test("with eviction enabled, only tombstone bytes count towards tombstone pressure")
    func evicting() {
        let store = Self.store(evicts: true)
        for number in 0..<5000 { store.merge(Self.record(number)) }
        let few = Self.delete(store) { $0.store.tombstonePressure > .none }
        #expect(few * 60 > Self.limit / 32)
    }

    @Test("tombstones of 1/32 of the limit barely reduce the capacity for live data")
    func liveCapacity() {
        func fill(_ store: TestStore) -> Int {
            var number = 0
            while store.merge(Self.record(number)) == .accepted { number += 1 }
            return number
        }
        let empty = Self.store()
        let withTombstones = Self.store()
        _ = Self.delete(withTombstones) { $0.statistics.tombstoneBytes > Self.limit / 32 }
        let capacity = fill(empty)
        #expect(fill(withTombstones) >= capacity * 97 / 100)
    }

    @Test("the expiry budget covers all records once per 1/8 of the limit written")
    func expiring() {
        let store = Self.store()
        let baseBudget = store.store.expiryBudget()
        var number = 0
        while store.statistics.liveBytes < Self.limit / 8 {
            store.merge(Self.record(number))
            number += 1
        }
        #expect(store.store.expiryBudget() >= baseBudget + number)
        #expect(store.store.expiryBudget() == baseBudget)
    }

    @Test("the bytes-per-key statistic counts only live keys")
    func cost() {
        let store = Self.store()
        for number in 0..<1000 { store.merge(Self.record(number)) }
        let cost = Self.bytesPerKey(in: store)
        #expect(cost > 200 && cost < 400)
        for number in 1..<1000 {
            store.merge(.tombstone(GrepvineKey("key-\(number)"), .at(2)))
        }
        #expect(Self.bytesPerKey(in: store) <= cost)
        for partition in Partition.all {
            _ = store.purge(partition, behind: HybridTimestamp(rawValue: .max))
        }
        #expect(store.liveKeys == 1 && Self.bytesPerKey(in: store) < 2 * cost)
    }
}
