import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@Suite("Eviction")
struct EvictionTests {
    private static let limit = 4 << 20

    private static func store(limit: Int = Self.limit, historySize: Int? = nil) -> TestStore {
        TestStore(memoryLimit: limit, evicts: true, historySize: historySize, pageLines: 32)
    }

    private static func record(
        _ number: Int, _ version: UInt64, _ length: Int = 200, expiry: GrepvineTime? = nil
    ) -> Record {
        Record(
            key: GrepvineKey("key-\(number)"), version: .at(version), expiry: expiry,
            value: Array(repeating: 5, count: length))
    }

    @Test("writes continue at the memory limit, which holds, and hot keys survive (E1)", .long)
    func filling() {
        let store = Self.store()
        let hot = 0..<100
        for number in 0..<60_000 {
            let version = UInt64(number + 1)
            #expect(store.merge(Self.record(number, version)) == .accepted)
            // The compactor may use one extra segment.
            #expect(store.statistics.allocatedBytes <= Self.limit + Self.limit / 64 + 4096)
            if number % 20 == 0 { for key in hot { _ = store.read(GrepvineKey("key-\(key)")) } }
        }
        #expect(hot.allSatisfy { store.record(GrepvineKey("key-\($0)")) != nil })
        let statistics = store.statistics
        #expect(statistics.liveBytes > Self.limit / 2)
        #expect(statistics.evictions.unread > 40_000)
        #expect(statistics.evictions.unread + UInt64(statistics.liveKeys) == 60_000)
        #expect(Partition.all.allSatisfy { store.isConsistent($0) })
    }

    @Test("a small value among large ones has time to be read, also as the last of its segment")
    func smallAmongLarge() {
        let store = Self.store()
        var lost = 0
        for number in stride(from: 1, to: 1200, by: 3) {
            let small = Self.record(number, UInt64(number), 800)
            #expect(store.merge(small) == .accepted)
            for large in number + 1...number + 2 {
                #expect(store.merge(Self.record(large, UInt64(large), 30_000)) == .accepted)
            }
            if number > 9, store.record(GrepvineKey("key-\(number - 9)")) == nil { lost += 1 }
        }
        #expect(store.statistics.evictions.unread > 500)
        #expect(lost == 0)
    }

    @Test(
        "keys that are read between bursts of writes stay, from the first fill on and after a refill",
        arguments: [
            (4000, 1, false), (4000, 1, true), (4000, 3, false), (80_000, 1, false),
            (80_000, 2, true),
        ], 1...4)
    func bursts(load: (length: Int, reads: Int, evictsInBackground: Bool), quarters: Int) {
        let store = Self.store()
        var last = 0
        func write(_ count: Int, of length: Int) -> [GrepvineKey] {
            (0..<count).map { _ in
                last += 1
                let record = Self.record(last, UInt64(last), length)
                #expect(store.merge(record) == .accepted)
                return record.key
            }
        }
        for rounds in [20, 10] {
            let popular = write(10, of: 800)
            var keys = popular
            for round in 0..<rounds {
                let lost = popular.count { store.read($0) == nil }
                guard lost == 0 else {
                    Issue.record("\(lost) popular keys are lost in round \(round) of \(rounds)")
                    return
                }
                // The first burst decides at which point of a later one the store is full.
                let bytes = Self.limit / 32 * (round == 0 ? quarters : 4)
                let burst = write(bytes / load.length, of: load.length)
                for key in burst { for _ in 0..<load.reads { _ = store.read(key) } }
                if load.evictsInBackground {
                    store.store.evict(budget: 8 * Self.limit, now: GrepvineTime(milliseconds: 1))
                }
                keys += burst
            }
            #expect(keys.count { store.record($0) == nil } > keys.count / 16)
            for key in keys { _ = store.evictRecord(of: key, upTo: .at(UInt64(last))) }
        }
    }

    @Test(
        "only a small value of an atomic command outlasts the small queue without a read",
        arguments: [(true, 36, true), (true, 200, false), (false, 36, false)])
    func lock(isAtomic: Bool, length: Int, stays: Bool) {
        let store = Self.store(limit: 1 << 20)
        func fill(_ numbers: Range<Int>) {
            for number in numbers {
                store.merge(Self.record(number, UInt64(number), 1000))
                _ = store.read(GrepvineKey("key-\(number)"))
            }
        }
        fill(1..<1500)
        var lock = Self.record(0, 1500, length)
        lock.version = GrepvineVersion(clock: lock.version.clock, origin: isAtomic ? 3 : 2)
        store.merge(lock)
        fill(1501..<1800)
        #expect((store.record(lock.key) != nil) == stays)
    }

    @Test("eviction frees enough memory for a value of a tenth of the limit")
    func large() {
        let store = Self.store()
        for number in 0..<20_000 { store.merge(Self.record(number, UInt64(number + 1))) }
        for number in 0..<50 {
            let record = Self.record(-number, UInt64(30_000 + number), Self.limit / 10)
            #expect(store.merge(record) == .accepted, "large value \(number)")
            #expect(store.statistics.allocatedBytes <= Self.limit + Self.limit / 64 + 4096)
        }
    }

    @Test("a small store makes room when each value leaves half of its pages empty")
    func partlyFilledPages() {
        let store = Self.store(limit: 1 << 20)
        let stored = (0..<500).count { number in
            let record = Self.record(number, UInt64(number + 1), 4200)
            return (0..<3).contains { _ in store.merge(record) == .accepted }
        }
        #expect(stored == 500 && store.statistics.liveKeys > 50)
    }

    @Test("tombstones are never evicted", .long)
    func deletes() {
        let store = Self.store()
        for number in 0..<500 {
            store.merge(.tombstone(GrepvineKey("gone-\(number)"), .at(UInt64(number + 1))))
        }
        for number in 0..<40_000 {
            store.merge(Self.record(number, UInt64(number + 1000)))
        }
        #expect(store.statistics.evictions.unread > 10_000)
        #expect(store.statistics.tombstones == 500)
    }

    @Test("expired values are evicted first, even if recently read")
    func expired() {
        let store = Self.store()
        let now = GrepvineTime(milliseconds: 10_000)
        for number in 0..<2000 {
            store.merge(Self.record(number, 1, expiry: GrepvineTime(milliseconds: 5000)))
            _ = store.read(GrepvineKey("key-\(number)"))
        }
        store.store.evict(budget: 0, now: now)
        var number = 2000
        while store.statistics.evictions.total < 500 {
            store.merge(Self.record(number, 2))
            number += 1
        }
        #expect(store.statistics.evictions.expired >= 500)
        #expect(store.statistics.evictions.unread == 0)
    }

    /// A record that arrives after its key was evicted, and the expected merge outcome.
    struct LateWriteCase: CustomTestStringConvertible, Sendable {
        let name: String
        let incoming: @Sendable (GrepvineKey) -> Record
        let outcome: MergeOutcome

        var testDescription: String { name }

        static let limit = HybridTimestamp(rawValue: 10)
        static let all = [
            LateWriteCase(
                name: "the evicted version", incoming: { value($0, .at(10, 1)) },
                outcome: .evicted(limit)),
            LateWriteCase(
                name: "an older version", incoming: { value($0, .at(3, 9)) },
                outcome: .evicted(limit)),
            LateWriteCase(
                name: "a newer version", incoming: { value($0, .at(11, 1)) }, outcome: .accepted),
            LateWriteCase(
                name: "an older tombstone", incoming: { .tombstone($0, .at(3, 1)) },
                outcome: .evicted(limit)),
        ]

        static func value(_ key: GrepvineKey, _ version: GrepvineVersion) -> Record {
            Record(key: key, version: version, value: [1])
        }
    }

    @Test(
        "after an eviction, only a newer version of the key is accepted",
        arguments: LateWriteCase.all, [0, 1000])
    func lateWrite(_ case: LateWriteCase, others: Int) {
        // With many other keys the eight-entry history overflows, and only the partition's floor
        // remains.
        let store = Self.store(historySize: 8)
        let key = GrepvineKey("{a}k")
        store.merge(LateWriteCase.value(key, .at(10, 1)))
        #expect(store.evictRecord(of: key, upTo: .at(10, 1)))
        for other in 0..<others {
            _ = store.evictRecord(of: GrepvineKey("{a}\(other)"), upTo: .at(10, 1))
        }
        #expect(store.record(key) == nil)
        #expect(store.merge(`case`.incoming(key)) == `case`.outcome)
    }

    @Test("an older tombstone copied from a replica does not readmit evicted versions")
    func olderDelete() {
        let store = Self.store()
        #expect(!store.evictRecord(of: "k", upTo: .at(10)))
        #expect(store.mergeCopy(.tombstone("k", .at(3))) == .accepted)
        #expect(store.merge(LateWriteCase.value("k", .at(5))) == .evicted(LateWriteCase.limit))
        #expect(store.mergeCopy(LateWriteCase.value("k", .at(5))) == .evicted(LateWriteCase.limit))
        #expect(store.evictionLimit(of: "k") == LateWriteCase.limit)
    }

    @Test("a peer's eviction applies unless the local record is newer or a tombstone")
    func evictedByPeer() {
        let store = Self.store()
        store.merge(Self.record(1, 5))
        #expect(!store.evictRecord(of: "key-1", upTo: .at(4)))
        #expect(store.record("key-1") != nil && store.evictionLimit(of: "key-1") == nil)
        #expect(store.evictRecord(of: "key-1", upTo: .at(6)))
        #expect(store.record("key-1") == nil)
        store.merge(.tombstone("key-2", .at(5)))
        #expect(!store.evictRecord(of: "key-2", upTo: .at(6)))
        #expect(store.record("key-2")?.kind == .tombstone)
        #expect(store.merge(Self.record(2, 6)) == .evicted(HybridTimestamp(rawValue: 6)))
        #expect(store.statistics.evictions.byPeer == 1)
        #expect(store.digest(of: Partition(of: "key-1")) == .empty)
    }

    @Test("a node evicts only where it decides, and notifies the other owners", .long)
    func leading() {
        let store = Self.store()
        store.store.configureEviction(
            owned: Array(Partition.all), deciding: Partition.all.filter { $0.number % 2 == 0 },
            notifiesOwners: true)
        var notified: [GrepvineKey] = []
        var written = 0
        while notified.count < 100, written < 20_000 {
            written += 1
            store.merge(Self.record(written, UInt64(written)))
            notified += store.takeEvictionNotices()
        }
        #expect(notified.count >= 100)
        #expect(notified.allSatisfy { Partition(of: $0).number % 2 == 0 })
        #expect(notified.allSatisfy { store.record($0) == nil })
        for number in written + 1..<40_000 {
            store.merge(Self.record(number, UInt64(number + 1)))
            notified += store.takeEvictionNotices()
        }
        #expect(notified.allSatisfy { Partition(of: $0).number % 2 == 0 })
        #expect(store.merge(Self.record(-1, 50_000, 20_000)) == .overloaded)
        store.store.configureEviction(
            owned: Array(Partition.all), deciding: Array(Partition.all), notifiesOwners: true)
        #expect(store.merge(Self.record(-1, 50_000, 20_000)) == .accepted)
    }

    @Test("uncollected eviction notices use bounded memory", .long)
    func untaken() {
        let store = Self.store()
        store.store.configureEviction(
            owned: Array(Partition.all), deciding: Array(Partition.all), notifiesOwners: true)
        for number in 0..<60_000 { store.merge(Self.record(number, UInt64(number + 1))) }
        #expect(store.evictionNoticeBytes <= 256 << 10 + 16 << 10)
    }

    @Test("a peer's eviction history removes and rejects older versions")
    func mergedHistory() {
        let source = Self.store()
        let copy = Self.store()
        let partition = Partition(of: "{a}")
        for number in 0..<20 {
            source.merge(
                Record(key: GrepvineKey("{a}\(number)"), version: .at(10), value: [1]))
            copy.merge(Record(key: GrepvineKey("{a}\(number)"), version: .at(4), value: [0]))
        }
        for number in 0..<10 {
            _ = source.evictRecord(of: GrepvineKey("{a}\(number)"), upTo: .at(10))
        }
        for number in 10..<20 {
            copy.merge(Record(key: GrepvineKey("{a}\(number)"), version: .at(10), value: [1]))
        }
        copy.mergeEvictionHistory(from: source, partition)
        #expect((0..<10).allSatisfy { copy.record(GrepvineKey("{a}\($0)")) == nil })
        #expect((10..<20).allSatisfy { copy.record(GrepvineKey("{a}\($0)")) != nil })
        #expect(copy.digest(of: partition) == source.digest(of: partition))
        let late = Record(key: "{a}3", version: .at(9), value: [0])
        #expect(copy.merge(late) == .evicted(HybridTimestamp(rawValue: 10)))
    }

    @Test("the hit ratio beats LRU and FIFO on a Zipf trace (E1)", .long)
    func hitRatio() {
        let trace = ZipfTrace(keys: 100_000, length: 1_000_000, seed: 7)
        let store = Self.store()
        var hits = 0
        var version: UInt64 = 0
        for number in trace.keys {
            let key = GrepvineKey("key-\(number)")
            if store.read(key) != nil {
                hits += 1
            } else {
                version += 1
                store.merge(Self.record(number, version))
            }
        }
        let held = store.liveKeys
        let ratio = Double(hits) / Double(trace.keys.count)
        let fifo = trace.hitRatio(held, isLRU: false)
        let lru = trace.hitRatio(held, isLRU: true)
        print("hit ratio at \(held) of 100000 keys: \(ratio), FIFO \(fifo), LRU \(lru)")
        #expect(ratio > fifo + 0.04)
        #expect(ratio > lru + 0.02)
    }
}

/// A sequence of key accesses in which the probability of the k-th key is proportional to 1/k.
struct ZipfTrace {
    let keys: [Int]

    init(keys count: Int, length: Int, seed: UInt64) {
        var sums: [Double] = []
        var sum = 0.0
        for rank in 1...count {
            sum += 1 / Double(rank)
            sums.append(sum)
        }
        var generator = SeededGenerator(testSeed: seed)
        keys = (0..<length).map { _ in
            let point = Double.random(in: 0..<sum, using: &generator)
            var low = 0
            var high = count - 1
            while low < high {
                let middle = (low + high) / 2
                if sums[middle] > point { high = middle } else { low = middle + 1 }
            }
            return low
        }
    }

    /// Returns the hit ratio of an LRU or FIFO cache that holds `capacity` keys.
    func hitRatio(_ capacity: Int, isLRU: Bool) -> Double {
        var timestamps: [Int: Int] = [:]
        var order: [(key: Int, stamp: Int)] = []
        var head = 0
        var hits = 0
        for (time, key) in keys.enumerated() {
            if timestamps[key] != nil {
                hits += 1
                guard isLRU else { continue }
            }
            while timestamps[key] == nil, timestamps.count >= capacity {
                let oldest = order[head]
                head += 1
                if timestamps[oldest.key] == oldest.stamp { timestamps[oldest.key] = nil }
            }
            timestamps[key] = time
            order.append((key, time))
        }
        return Double(hits) / Double(keys.count)
    }
}
