import GrepvineDistCore
import GrepvineStorage
import Testing

@Suite("Records that are written over the old ones")
struct OverwritingTests {
    private static let keys = (0..<300).map { Key("key-\($0)") }

    private static func record(_ key: Int, _ version: UInt64, length: Int = 20) -> Record {
        Record(
            key: keys[key], version: .at(version),
            value: Array(repeating: UInt8(truncatingIfNeeded: version), count: length))
    }

    private static func fill(_ store: TestStore, _ versions: ClosedRange<UInt64>) {
        for version in versions {
            for key in keys.indices { store.merge(record(key, version)) }
        }
    }

    @Test("take no room, leave nothing dead, and are what a store has that never knew the old ones")
    func inPlace() {
        let store = TestStore()
        Self.fill(store, 1...1)
        let before = store.statistics
        Self.fill(store, 2...9)
        #expect(store.statistics.deadBytes == 0 && store.statistics.liveBytes == before.liveBytes)
        #expect(store.statistics.allocatedBytes == before.allocatedBytes)
        let fresh = TestStore()
        Self.fill(fresh, 9...9)
        #expect(store.scanned().byKey == fresh.scanned().byKey)
        for key in Self.keys {
            let partition = Partition(of: key)
            #expect(store.digest(of: partition) == fresh.digest(of: partition))
            #expect(store.isRight(partition))
        }
    }

    @Test("wait until no reader has the segment")
    func snapshot() {
        let store = TestStore()
        Self.fill(store, 1...1)
        var reader: [SegmentSnapshot]? = store.snapshot()
        Self.fill(store, 2...2)
        #expect(reader?.records.allSatisfy { $0.version == .at(1) && Set($0.value) == [1] } == true)
        let dead = store.statistics.deadBytes + Int(store.statistics.copiedBytes)
        #expect(dead > 0)
        reader = nil
        let allocated = store.statistics.allocatedBytes
        Self.fill(store, 3...9)
        #expect(store.statistics.allocatedBytes <= allocated)
        #expect(store.scanned().allSatisfy { $0.version == .at(9) })
    }

    @Test("may be made of the bytes of the old one, also where those move")
    func overlapping() {
        let store = TestStore()
        let key = Key("k")
        store.merge(Record(key: key, version: .at(1), value: Array(0..<40)))
        let hash = store.hash(key)
        key.bytes.withUnsafeBytes { bytes in
            guard let stored = store.store.find(bytes, hash) else { return }
            // The expiry takes the eight bytes that the value is shorter.
            _ = store.store.merge(
                key: bytes, hash: hash, version: .at(2), expiry: WallTime(milliseconds: 7),
                value: UnsafeRawBufferPointer(rebasing: stored.value[..<32]))
        }
        #expect(store.record(key)?.value == Array(0..<32))
    }

    @Test("stay out of what an index for searches covers, and keep one from being made")
    func index() throws {
        let store = TestStore()
        Self.fill(store, 1...1)
        for version in 2...40 as ClosedRange<UInt64> {
            Self.fill(store, version...version)
            store.store.tickIndexing()
        }
        #expect(store.store.nextToIndex() == nil, "it changes all the time")
        for _ in 0..<11 { store.store.tickIndexing() }
        var indexed = 0
        while let order = store.store.nextToIndex() {
            let index = SearchIndex(parts: [[1]], covered: order.snapshot.tail)
            #expect(store.attach(try #require(index), to: order))
            indexed += order.snapshot.tail
        }
        #expect(indexed > 0 && store.statistics.deadBytes == 0)
        store.merge(Self.record(0, 50))
        #expect(store.statistics.deadBytes > 0)
        #expect(store.record(Self.keys[0])?.version == .at(50))
    }
}
