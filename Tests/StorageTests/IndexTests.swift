import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@Suite("Key index")
struct IndexTests {
    /// A hash mask that forces collisions, and a key prefix that selects one partition or many.
    struct HashDistribution: CustomTestStringConvertible {
        var description: String
        var hashMask: UInt64
        var prefix: String

        var testDescription: String { description }

        static let all = [
            HashDistribution(description: "good hashes", hashMask: .max, prefix: ""),
            HashDistribution(description: "one partition", hashMask: .max, prefix: "{tag}"),
            HashDistribution(description: "sixteen hashes", hashMask: 0xf, prefix: "{tag}"),
            HashDistribution(description: "no directory bits", hashMask: 0xffff, prefix: "{tag}"),
            HashDistribution(description: "low bits only", hashMask: 0xfff << 20, prefix: ""),
            HashDistribution(description: "all hashes equal", hashMask: 0, prefix: "{tag}"),
        ]
    }

    @Test(
        "lookups find exactly the stored keys as pages grow, split and empty", .long,
        arguments: HashDistribution.all,
        [0, 40_000])
    func growth(distribution: HashDistribution, reserved: Int) {
        let store = TestStore(pageLines: 2, hashMask: distribution.hashMask)
        store.store.reserve(reserved)
        let count = 1500
        let keys = (0..<count).map { GrepvineKey("\(distribution.prefix)\($0)") }
        for (number, key) in keys.enumerated() {
            #expect(store.record(key) == nil)
            #expect(store.merge(Record(key: key, version: .at(1), value: [1])) == .accepted)
            // Periodically check all earlier keys, including those that have just moved.
            if number % 193 == 0 {
                #expect(keys[...number].allSatisfy { store.record($0) != nil })
            }
        }
        var generator = SeededGenerator(testSeed: 3)
        let order = keys.shuffled(using: &generator)
        for (number, key) in order.enumerated() {
            #expect(store.remove(key, ifVersion: .at(1)))
            if number % 193 == 0 || number > count - 20 {
                #expect(order[...number].allSatisfy { store.record($0) == nil })
                #expect(order[(number + 1)...].allSatisfy { store.record($0) != nil })
            }
        }
        for key in keys { #expect(store.merge(Record(key: key, version: .at(2))) == .accepted) }
        #expect(store.scanned().count == count)
    }

    @Test(
        "the index uses a bounded number of bytes per key, even with colliding hashes", .long,
        arguments: HashDistribution.all)
    func size(distribution: HashDistribution) {
        let store = TestStore(segmentSize: 1 << 20, pageLines: 32, hashMask: distribution.hashMask)
        let empty = store.statistics.indexBytes
        let count = 4000
        for number in 0..<count {
            store.merge(
                Record(key: GrepvineKey("\(distribution.prefix)\(number)"), version: .at(1)))
        }
        // Many partitions with few keys each leave pages half empty.
        let maxBytesPerKey = distribution.prefix.isEmpty ? 64 : 16
        #expect((store.statistics.indexBytes - empty) / count <= maxBytesPerKey)
    }

    @Test("lookups are correct when records move or are removed after a prefetch")
    func stalePrefetch() {
        let store = TestStore()
        let keys = (0..<100).map { GrepvineKey("{one}\($0)") }
        func prefetchAll() {
            let batch = keys.map { RecordStore.Prefetch(store.hash($0), for: .write) }
            batch.withUnsafeBufferPointer { store.store.prefetch($0) }
        }
        for (number, key) in keys.enumerated() {
            // Pages grow and split; a write through a slot of a freed page would be lost.
            prefetchAll()
            store.merge(Record(key: key, version: .at(1)))
            let longer = Record(
                key: keys[0], version: .at(UInt64(number + 2)),
                value: Array(repeating: 1, count: 8 * number))
            store.merge(longer)
            prefetchAll()
            #expect(store.record(keys[0]) == longer)
        }
        for key in keys[1..<50] {
            prefetchAll()
            #expect(store.remove(key, ifVersion: .at(1)))
            #expect(store.record(key) == nil)
        }
        prefetchAll()
        store.store.removeAll()
        #expect(keys.allSatisfy { store.record($0) == nil })
    }

    @Test(
        "keys that differ in any single byte compare unequal",
        arguments: [1, 7, 8, 9, 17, 25, 32, 33])
    func comparesWholeKeys(length: Int) {
        let key = [UInt8](repeating: 7, count: length)
        Record(key: GrepvineKey(key), version: .at(1)).encoded().withUnsafeBytes { bytes in
            let record = RecordView(start: bytes.baseAddress!)
            #expect(key.withUnsafeBytes { record.hasKey($0) })
            for offset in key.indices {
                var other = key
                other[offset] = 8
                #expect(other.withUnsafeBytes { !record.hasKey($0) }, "byte \(offset)")
            }
        }
    }

    @Test("prefetching has no visible effect, whether or not the key exists")
    func prefetch() {
        let store = TestStore()
        for number in 0..<100 {
            let key = GrepvineKey("key-\(number)")
            let hash = store.hash(key)
            let batch = [
                RecordStore.Prefetch(hash, for: .write),
                RecordStore.Prefetch(hash, for: .value),
            ]
            batch.withUnsafeBufferPointer { store.store.prefetch($0) }
            if number % 2 == 0 { store.merge(Record(key: key, version: .at(1))) }
            batch.withUnsafeBufferPointer { store.store.prefetch($0) }
            #expect((store.record(key) != nil) == (number % 2 == 0))
        }
    }
}
