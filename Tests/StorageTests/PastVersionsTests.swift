import GrepvineDistCore
import GrepvineStorage
import Testing

@Suite("Versions that made room for newer ones")
struct PastVersionsTests {
    private static func version(_ clock: UInt64) -> Version {
        Version(clock: HybridClock(rawValue: clock), origin: 3)
    }

    private static func write(_ clock: UInt64, to store: inout RecordStore) {
        let record = Record(key: "k", version: version(clock), value: [1]).encoded()
        record.withUnsafeBytes { bytes in
            guard let view = RecordView.validated(bytes, checkingCRC: false) else { return }
            let hash = store.hash(of: view.key, partition: view.partition)
            #expect(store.merge(view, hash: hash) == .accepted)
        }
    }

    @Test("are known to have been there, until too many others have (W2)")
    func remembered() {
        var store = RecordStore(configuration: StoreConfiguration(seed: 5))
        Self.write(5, to: &store)
        #expect(store.wasStored(Self.version(5)) == nil, "nothing is remembered yet")
        store.enableVersionHistory(after: HybridClock(rawValue: 10))
        for clock: UInt64 in [11, 20, 30] { Self.write(clock, to: &store) }
        #expect(store.wasStored(Self.version(5)) == true, "it made room for the next one")
        #expect(store.wasStored(Self.version(6)) == nil, "an earlier life may have had it")
        #expect(
            store.wasStored(Self.version(6), isFromThisBoot: true) == false, "stamped in this life")
        #expect(store.wasStored(Self.version(11)) == true)
        #expect(store.wasStored(Self.version(12)) == false)
        #expect(store.wasStored(Self.version(30)) == false, "it is there, and not gone")
        for clock in 31..<130 as Range<UInt64> { Self.write(clock, to: &store) }
        #expect((31..<129).allSatisfy { store.wasStored(Self.version($0)) == true })
        for clock in 130..<300_000 as Range<UInt64> { Self.write(clock, to: &store) }
        #expect(store.wasStored(Self.version(299_998)) == true)
        #expect(store.wasStored(Self.version(20)) == nil, "forgotten, and it says so")
    }
}
