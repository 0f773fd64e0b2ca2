import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@Suite("History of overwritten versions")
struct SupersededVersionsTests {
    private static func version(_ clock: UInt64) -> GrepvineVersion {
        GrepvineVersion(clock: HybridTimestamp(rawValue: clock), origin: 3)
    }

    private static func write(_ clock: UInt64, to store: inout RecordStore) {
        merge(Record(key: "k", version: version(clock), value: [1]), into: &store)
    }

    private static func merge(_ record: Record, into store: inout RecordStore) {
        record.encoded().withUnsafeBytes { bytes in
            guard let view = RecordView.validated(bytes, checkingCRC: false) else { return }
            let hash = store.hash(of: view.key, partition: view.partition)
            #expect(store.merge(view, hash: hash) == .accepted)
        }
    }

    @Test(
        "a deleted chunk is no evidence that its root was stored (C1)",
        arguments: [GrepvineContentType.chunk, .chunkByName])
    func deletedChunk(type: GrepvineContentType) {
        var store = RecordStore(configuration: StoreConfiguration(seed: 5))
        store.enableVersionHistory(after: HybridTimestamp(rawValue: 10))
        let key = InternalKey.chunk(Array("a.0".utf8), of: "k")
        let chunk = Record(key: key, version: Self.version(20), contentType: type, value: [10])
        Self.merge(chunk, into: &store)
        Self.merge(.tombstone(key, Self.version(30)), into: &store)
        #expect(store.wasStored(Self.version(20)) == false)
    }

    @Test("the versions of a burst of fences do not displace each other (C6)")
    func burst() {
        var store = RecordStore(configuration: StoreConfiguration(seed: 5))
        store.enableVersionHistory(after: HybridTimestamp(rawValue: 10))
        var random = SeededGenerator(testSeed: 1)
        let versions = (0..<2000).map { _ in Self.version(random.next()) }
        for version in versions { store.recordSuperseded(version) }
        #expect(versions.count { store.wasStored($0) != true } == 0)
    }

    @Test("overwritten versions are remembered until the history overflows (W2)", .long)
    func remembered() {
        var store = RecordStore(configuration: StoreConfiguration(seed: 5))
        Self.write(5, to: &store)
        #expect(store.wasStored(Self.version(5)) == nil, "the history is not enabled yet")
        store.enableVersionHistory(after: HybridTimestamp(rawValue: 10))
        for clock: UInt64 in [11, 20, 30] { Self.write(clock, to: &store) }
        #expect(store.wasStored(Self.version(5)) == true, "the version was overwritten")
        #expect(store.wasStored(Self.version(6)) == nil, "a previous boot may have stored it")
        #expect(
            store.wasStored(Self.version(6), isFromThisBoot: true) == false,
            "the version is from this boot")
        #expect(store.wasStored(Self.version(11)) == true)
        #expect(store.wasStored(Self.version(12)) == false)
        #expect(
            store.wasStored(Self.version(30)) == false, "the version is current, not overwritten")
        for clock in 31..<130 as Range<UInt64> { Self.write(clock, to: &store) }
        #expect((31..<129).allSatisfy { store.wasStored(Self.version($0)) == true })
        for clock in 130..<300_000 as Range<UInt64> { Self.write(clock, to: &store) }
        #expect(store.wasStored(Self.version(299_998)) == true)
        #expect(
            store.wasStored(Self.version(20)) == nil, "a forgotten version is reported as unknown")
    }
}
