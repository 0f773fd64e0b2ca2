import GrepvineDistCore
import Testing

@testable import GrepvineStorage

@Suite("Anti-entropy entries and scrubbing")
struct AntiEntropyEntryTests {
    private static func store() -> TestStore {
        let store = TestStore(seed: 3)
        for number in 0..<3000 {
            let key = GrepvineKey("key-\(number % 900)")
            let version = GrepvineVersion.at(UInt64(number + 1))
            store.merge(
                number % 7 == 0
                    ? .tombstone(key, version)
                    : Record(key: key, version: version, value: Array("v\(number)".utf8)))
        }
        return store
    }

    @Test("entries list a partition's records up to a timestamp and sum to its digest (A1)")
    func entries() {
        let store = Self.store()
        var names: Set<UInt64> = []
        var count = 0
        for partition in Partition.all {
            var entries: [AntiEntropyEntry] = []
            let sum = store.store.entries(
                of: partition, upTo: HybridTimestamp(rawValue: .max), salt: 5, into: &entries)
            #expect(sum == store.digest(of: partition))
            #expect(entries.count == store.store.keys(in: partition))
            names.formUnion(entries.map(\.name))
            count += entries.count
            for entry in entries {
                let record = store.store.find(entry, salt: 5)
                #expect(record?.clock == entry.clock)
                #expect(record?.partition == partition)
                #expect(store.store.find(entry, salt: 6) == nil)
            }
            var early: [AntiEntropyEntry] = []
            let limit = GrepvineVersion.at(1500).clock
            _ = store.store.entries(of: partition, upTo: limit, salt: 5, into: &early)
            #expect(Set(early) == Set(entries.filter { $0.clock <= limit }))
        }
        #expect(count == 900 && names.count == 900)
    }

    @Test("an entry whose record was replaced is not found")
    func replaced() throws {
        let store = TestStore()
        store.merge(Record(key: "k", version: .at(1), value: [1]))
        var entries: [AntiEntropyEntry] = []
        let partition = Partition(of: "k")
        _ = store.store.entries(
            of: partition, upTo: HybridTimestamp(rawValue: .max), salt: 1, into: &entries)
        let entry = try #require(entries.first)
        #expect(store.store.find(entry, salt: 1)?.value.first == 1)
        store.merge(Record(key: "k", version: .at(2), value: [2]))
        #expect(store.store.find(entry, salt: 1) == nil)
    }

    @Test("a scrub of a valid store checks every record and finds no error")
    func validStore() {
        let store = Self.store()
        var records = 0
        for partition in Partition.all {
            let outcome = store.store.scrub(partition)
            #expect(!outcome.isMiscounted && outcome.corrupt == 0)
            records += outcome.records
        }
        #expect(records == 900)
    }

    @Test("a scrub corrects a wrong digest and removes a corrupt record (A3)")
    func corruptStore() throws {
        let store = Self.store()
        let partition = Partition(of: "key-5")
        let correct = store.digest(of: partition)
        let found = store.store.find("key-5")
        let record = try #require(found)
        let version = record.version
        var broken: [String] = []
        // The record keeps a valid checksum, so only a bug could do this.
        for origin in [version.origin + 2, version.origin] {
            var source = RecordWriter.Source(record)
            source.version = GrepvineVersion(clock: version.clock, origin: origin)
            withUnsafeTemporaryAllocation(byteCount: source.size, alignment: 8) { copy in
                RecordWriter.write(source, at: copy.baseAddress!)
                UnsafeMutableRawPointer(mutating: record.start).copyMemory(
                    from: copy.baseAddress!, byteCount: source.size)
            }
            let outcome = Invariants.observing(
                { broken.append($0) }, during: { store.store.scrub(partition) })
            #expect(outcome.isMiscounted && outcome.corrupt == 0)
            #expect((store.digest(of: partition) == correct) == (origin == version.origin))
        }
        #expect(broken.count { $0.hasPrefix("rule A3") } == (Invariants.checksAll ? 2 : 0))

        let keys = store.liveKeys
        var entries: [AntiEntropyEntry] = []
        _ = store.store.entries(
            of: partition, upTo: HybridTimestamp(rawValue: .max), salt: 1, into: &entries)
        let victim = try #require(
            entries.compactMap { store.store.find($0, salt: 1) }.first { $0.value.count > 1 })
        let key = GrepvineKey(Array(victim.key))
        UnsafeMutableRawPointer(mutating: try #require(victim.value.baseAddress))
            .storeBytes(of: 255, as: UInt8.self)
        let outcome = store.store.scrub(partition)
        #expect(outcome.corrupt == 1)
        #expect(store.record(key) == nil)
        #expect(store.liveKeys == keys - 1)
        #expect(!store.store.scrub(partition).isMiscounted)
    }
}
