import GrepvineDistCore
import GrepvineStorage
import Testing

@Suite("Overwriting records in place")
struct OverwritingTests {
    private static let keys = (0..<300).map { GrepvineKey("key-\($0)") }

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

    @Test("an in-place overwrite allocates nothing and leaves no dead bytes or old state")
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
            #expect(store.isConsistent(partition))
        }
    }

    /// Counter-example: A search thread of A is reading a value from a snapshot. A `SET` overwrites
    /// that value in place. The thread sees the start of the old value and the end of the new one,
    /// and can report a line that neither has.
    @Test("a record is not overwritten in place while a snapshot holds its segment")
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

    @Test("the new value may overlap the bytes of the old one, even if they move")
    func overlapping() {
        let store = TestStore()
        let key = GrepvineKey("k")
        store.merge(Record(key: key, version: .at(1), value: Array(0..<40)))
        let hash = store.hash(key)
        key.bytes.withUnsafeBytes { bytes in
            guard let stored = store.store.find(bytes, hash) else { return }
            // The value shrinks by eight bytes and the expiry adds eight.
            _ = store.store.merge(
                key: bytes, hash: hash, version: .at(2), expiry: GrepvineTime(milliseconds: 7),
                value: UnsafeRawBufferPointer(rebasing: stored.value[..<32]))
        }
        #expect(store.record(key)?.value == Array(0..<32))
    }

    @Test("in-place overwrites postpone indexing and never touch indexed records")
    func index() throws {
        let store = TestStore()
        Self.fill(store, 1...1)
        for version in 2...40 as ClosedRange<UInt64> {
            Self.fill(store, version...version)
            store.store.tickIndexing()
        }
        #expect(store.store.nextToIndex() == nil, "the segments are never idle")
        for _ in 0..<11 { store.store.tickIndexing() }
        var indexed = 0
        while let job = store.store.nextToIndex() {
            let index = SerializedSearchIndex(parts: [[1]], covered: job.snapshot.tail)
            #expect(store.attach(try #require(index), to: job))
            indexed += job.snapshot.tail
        }
        #expect(indexed > 0 && store.statistics.deadBytes == 0)
        store.merge(Self.record(0, 50))
        #expect(store.statistics.deadBytes > 0)
        #expect(store.record(Self.keys[0])?.version == .at(50))
    }
}
