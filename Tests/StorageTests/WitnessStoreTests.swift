import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@Suite("Witnesses in the store")
struct WitnessStoreTests {
    private static let limit = 2 << 20

    private static func record(
        _ number: Int, length: Int = 2000, _ type: GrepvineContentType = .bytes
    ) -> Record {
        Record(
            key: GrepvineKey("key-\(number)"), version: .at(UInt64(number + 1)),
            expiry: GrepvineTime(milliseconds: 1 << 40), contentType: type,
            value: Array(repeating: UInt8(truncatingIfNeeded: number), count: length))
    }

    private static func store(demoting partitions: [Partition] = Partition.all) -> TestStore {
        let store = TestStore(memoryLimit: limit, evicts: true, pageLines: 32)
        Self.allowDemotion(of: partitions, in: store)
        return store
    }

    /// Configures a store whose holders answer at once.
    private static func allowDemotion(of partitions: [Partition], in store: TestStore) {
        let end = DemotionMark(seals: .max, clock: HybridTimestamp(rawValue: .max))
        store.store.allowDemotion(in: PartitionSet(partitions), upTo: end)
    }

    private static func isWitness(_ number: Int, in store: TestStore) -> Bool {
        store.store.hasWitness(of: record(number).key, record(number).version)
    }

    private static func restore(_ record: Record, in store: TestStore) -> Bool {
        let hash = store.hash(record.key)
        return record.encoded().withUnsafeBytes {
            store.store.restore(RecordView(start: $0.baseAddress!), hash: hash)
        }
    }

    @Test("a store with room keeps all values")
    func room() {
        let store = Self.store()
        for number in 0..<600 { store.merge(Self.record(number)) }
        #expect(store.statistics.witnesses == 0)
    }

    @Test("a full store gives up values before keys, and its digests do not change (E3)")
    func full() {
        let store = Self.store()
        let roomy = TestStore()
        for number in 0..<3000 {
            #expect(store.merge(Self.record(number)) == .accepted)
            roomy.merge(Self.record(number))
        }
        let statistics = store.statistics
        #expect(statistics.liveKeys == 3000 && statistics.evictions.total == 0)
        #expect(statistics.witnesses > 2000)
        #expect(statistics.witnessedBytes == 2000 * statistics.witnesses)
        #expect(statistics.allocatedBytes <= Self.limit + Self.limit / 64 + 4096)
        #expect(Partition.all.allSatisfy { store.digest(of: $0) == roomy.digest(of: $0) })
        #expect(Partition.all.allSatisfy { store.isConsistent($0) })
    }

    @Test(
        "a newer witness replaces a value only if it stands for other bytes (E6)",
        arguments: [true, false])
    func rewrite(isSameValue: Bool) throws {
        let store = Self.store()
        store.merge(Self.record(1))
        let value = Self.record(isSameValue ? 1 : 2).value
        let rewrite = Record(
            key: Self.record(1).key, version: .at(9), witness: value.withRawSpan(Witness.init(of:)))
        let outcome = rewrite.encoded().withUnsafeBytes {
            store.store.merge(RecordView(start: $0.baseAddress!), hash: store.hash(rewrite.key))
        }
        let stored = try #require(store.store.find(rewrite.key)?.record)
        #expect(outcome == .accepted && stored.version == .at(9))
        #expect(stored.value == (isSameValue ? value : rewrite.value))
    }

    @Test("popular values, small ones, collections and those of held partitions stay")
    func exceptions() {
        let kept = [
            Self.record(0), Self.record(1, length: 255), Self.record(2, .list), Self.record(3),
        ]
        let store = Self.store(demoting: Partition.all.filter { $0 != Partition(of: kept[3].key) })
        for record in kept { store.merge(record) }
        for _ in 0..<7 { _ = store.read(kept[0].key) }
        for number in 4..<2000 {
            store.merge(Self.record(number))
            if number == 4 { for _ in 0..<6 { _ = store.read(Self.record(4).key) } }
        }
        #expect(Self.isWitness(4, in: store))
        for record in kept { #expect(store.record(record.key) == record) }
    }

    @Test("a store demotes only the values that it had before its holders answered (E6)")
    func mark() {
        let store = TestStore(memoryLimit: Self.limit, evicts: true, pageLines: 32)
        for number in 0..<400 { store.merge(Self.record(number)) }
        let mark = DemotionMark(seals: store.store.sealCount, clock: Self.record(399).version.clock)
        store.store.allowDemotion(in: PartitionSet(Partition.all), upTo: mark)
        var overwritten = Self.record(0)
        overwritten.version = .at(9999)
        store.merge(overwritten)
        for number in 400..<1100 { store.merge(Self.record(number)) }
        #expect(store.record(overwritten.key) == overwritten && Self.isWitness(1, in: store))
        for number in 1100..<3000 { store.merge(Self.record(number)) }
        #expect(!(400..<3000).contains { Self.isWitness($0, in: store) })
    }

    @Test("a partition that becomes demotable is scanned again")
    func laterPartitions() {
        let first = Partition(of: Self.record(0).key)
        let store = Self.store(demoting: Partition.all.filter { $0 != first })
        for number in 0..<1500 { store.merge(Self.record(number)) }
        #expect(!Self.isWitness(0, in: store))
        Self.allowDemotion(of: Partition.all, in: store)
        for number in 1500..<3000 { store.merge(Self.record(number)) }
        #expect(Self.isWitness(0, in: store))
    }

    @Test("only the value of its version restores a witness, and a repeated write is identical")
    func restoring() {
        let store = Self.store()
        let record = Self.record(0)
        for number in 0..<1500 { store.merge(Self.record(number)) }
        #expect(store.merge(record) == .identical)
        var other = record
        other.version = .at(9999)
        #expect(Self.restore(other, in: store))
        #expect(Self.isWitness(0, in: store))
        #expect(Self.restore(record, in: store))
        #expect(store.record(record.key) == record)
        #expect(store.isConsistent(Partition(of: record.key)))
    }

    @Test("a new holder compresses the values that it restores, and evicts no key for them")
    func restoringInBulk() {
        let store = TestStore(
            memoryLimit: Self.limit, evicts: true, pageLines: 32, compression: .whenScarce)
        Self.allowDemotion(of: Partition.all, in: store)
        for number in 0..<3000 { store.merge(Self.record(number)) }
        #expect(store.statistics.witnessedBytes > Self.limit)
        store.store.restrictDemotion(to: PartitionSet())
        for number in 0..<3000 { #expect(Self.restore(Self.record(number), in: store)) }
        #expect(store.statistics.witnesses == 0 && store.liveKeys == 3000)
    }

    @Test("a witness is valid only as a copy, and does not replace its value")
    func copies() throws {
        let source = Self.store()
        let receiver = Self.store()
        let record = Self.record(0)
        source.merge(record)
        var bytes: [UInt8] = []
        let stored = source.store.find(record.key)
        let isAppended = source.store.appendWitness(of: try #require(stored), to: &bytes)
        #expect(isAppended)
        let outcomes = bytes.withUnsafeBytes { bytes -> [MergeOutcome] in
            #expect(RecordView.validated(bytes, checkingCRC: true) == nil)
            guard let copy = RecordView.validated(bytes, checkingCRC: true, isCopy: true) else {
                return []
            }
            return [source, receiver].map {
                $0.store.merge(copy, hash: $0.hash(record.key), isCopy: true)
            }
        }
        #expect(outcomes == [.identical, .accepted])
        #expect(source.record(record.key) == record)
        #expect(Self.isWitness(0, in: receiver))
        #expect(receiver.statistics.witnessedBytes == 2000)
    }
}
