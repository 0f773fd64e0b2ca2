import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineStorage

@Suite("Purging records behind the purge horizon")
struct PurgingTests {
    private static let keys = (0..<1200).map { GrepvineKey("{tag}key-\($0)") }
    private static let partition = Partition(of: keys[0])

    /// Returns the timestamp for a wall time in milliseconds.
    private static func at(_ milliseconds: Int64) -> HybridTimestamp {
        HybridTimestamp(GrepvineTime(milliseconds: milliseconds))
    }

    /// Returns a store in which key `number` has timestamp `number`. A quarter of the records are
    /// tombstones, and another quarter expire 500 ms after their timestamp.
    private static func store(pageLines: Int = 2) -> TestStore {
        let store = TestStore(seed: 5, pageLines: pageLines)
        for (number, key) in keys.enumerated() {
            let version = GrepvineVersion(clock: at(Int64(number)), origin: 1)
            store.merge(
                number % 4 == 0
                    ? .tombstone(key, version)
                    : Record(
                        key: key, version: version,
                        expiry: number % 4 == 1
                            ? GrepvineTime(milliseconds: Int64(number) + 500) : nil,
                        value: Array("v\(number)".utf8)))
        }
        return store
    }

    @Test(
        "a purge removes only tombstones and expired values, and updates the digest (T4)",
        arguments: [0, 1, 3, 500, 501, 777, 1198, 1199, 5000])
    func purges(_ milliseconds: Int64) {
        let store = Self.store()
        let stable = Self.at(milliseconds)
        let remaining = Self.keys.indices.filter { number in
            guard Int64(number) <= milliseconds else { return true }
            return number % 4 == 1 ? Int64(number) + 500 > milliseconds : number % 4 != 0
        }
        let purged = store.purge(Self.partition, behind: stable)
        #expect(purged == Self.keys.count - remaining.count)
        let found = Self.keys.indices.filter { store.record(Self.keys[$0]) != nil }
        #expect(found == remaining)
        let fresh = TestStore(seed: 5)
        for number in remaining {
            if let record = store.record(Self.keys[number]) { fresh.merge(record) }
        }
        #expect(store.digest(of: Self.partition) == fresh.digest(of: Self.partition))
        #expect(store.keys(in: Self.partition) == remaining.count)
        #expect(store.isConsistent(Self.partition))
        #expect(store.purge(Self.partition, behind: stable) == 0)
    }

    @Test(
        "an expired value is purged at the same time whether or not it is a tombstone (A3)")
    func expiredTombstones() {
        let eager = Self.store()
        let lazy = Self.store()
        while eager.store.expire(budget: 4096, now: GrepvineTime(milliseconds: 9999)) > 0 {}
        #expect(eager.statistics.tombstones > lazy.statistics.tombstones)
        #expect(eager.digest(of: Self.partition) == lazy.digest(of: Self.partition))
        for milliseconds in stride(from: Int64(0), through: 2000, by: 100) {
            let stable = Self.at(milliseconds)
            let purged = eager.purge(Self.partition, behind: stable)
            #expect(purged == lazy.purge(Self.partition, behind: stable))
            #expect(eager.digest(of: Self.partition) == lazy.digest(of: Self.partition))
        }
        #expect(eager.statistics.tombstones == 0)
        #expect(eager.liveKeys == 600)
    }

    @Test("the store reports the earliest horizon at which a record can be purged")
    func earliest() {
        let store = Self.store()
        #expect(store.earliestPurge(in: Self.partition) == Self.at(0))
        _ = store.purge(Self.partition, behind: Self.at(10))
        #expect(store.earliestPurge(in: Self.partition) == Self.at(12))
        _ = store.purge(Self.partition, behind: Self.at(5000))
        #expect(store.earliestPurge(in: Self.partition) == nil)
        let other = Partition(number: (Self.partition.number + 1) % 1024)
        #expect(store.earliestPurge(in: other) == nil)
    }

    @Test("a digest up to a timestamp covers exactly the records that a discard removes")
    func discards() {
        let store = Self.store()
        let sum = store.digest(of: Self.partition, upTo: Self.at(700))
        let early = TestStore(seed: 5)
        for key in Self.keys[...700] { if let record = store.record(key) { early.merge(record) } }
        #expect(sum == early.digest(of: Self.partition))
        #expect(store.discard(Self.partition, upTo: Self.at(700)) == 701)
        #expect(store.digest(of: Self.partition, upTo: Self.at(700)) == .empty)
        #expect(store.keys(in: Self.partition) == 499)
        #expect(store.isConsistent(Self.partition))
    }

    @Test("the key index shrinks after a purge and still finds the remaining keys")
    func index() {
        let store = Self.store(pageLines: 32)
        let full = store.statistics.indexBytes
        for (number, key) in Self.keys.enumerated() where number >= 20 {
            store.merge(
                .tombstone(key, GrepvineVersion(clock: Self.at(2000 + Int64(number)), origin: 1)))
        }
        #expect(store.statistics.indexBytes == full)
        let cursor = store.store.scan(in: Self.partition, limit: 100) { _ in true }
        _ = store.purge(Self.partition, behind: Self.at(5000))
        #expect(store.statistics.indexBytes < full - 1200 * 7)
        let left = Self.keys.filter { store.record($0) != nil }
        #expect(left == [2, 3, 6, 7, 10, 11, 14, 15, 18, 19].map { Self.keys[$0] })
        // A scan that began before the purge sees each remaining key at most once.
        var seen: [GrepvineKey] = []
        _ = store.store.scan(from: cursor ?? 0, in: Self.partition) { record in
            seen.append(GrepvineKey(Array(record.key)))
            return true
        }
        #expect(Set(seen).count == seen.count && Set(seen).isSubset(of: left))
        for key in Self.keys { store.merge(Record(key: key, version: .at(1 << 40))) }
        #expect(store.liveKeys == Self.keys.count && store.isConsistent(Self.partition))
    }

    @Test("the memory of purged records is reused", .long)
    func memory() {
        let store = TestStore(seed: 5)
        for round in 0..<60 {
            for (number, key) in Self.keys.enumerated() {
                let version = GrepvineVersion(
                    clock: Self.at(Int64(round * 2000 + number)), origin: 1)
                store.merge(.tombstone(key, version))
            }
            _ = store.purge(Self.partition, behind: Self.at(Int64(round * 2000 + 1999)))
            _ = store.store.compact(budget: 1 << 20, now: GrepvineTime(milliseconds: 0))
        }
        #expect(store.statistics.tombstones == 0 && store.liveKeys == 0)
        #expect(store.statistics.allocatedBytes < 1 << 20)
    }
}
