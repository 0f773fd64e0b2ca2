import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineStorage

@Suite("Stamps and tags in a store")
struct StampAndTagTests {
    private static let expiry = GrepvineTime(milliseconds: 1 << 44)
    private static let tag = Record(
        key: TagKey.named("t"), version: .at(1), expiry: expiry, contentType: .tag)

    @Test("compression keeps the stamps, which are part of a version's content")
    func compression() {
        let test = TestStore.compressing()
        var records = Record.documents(0..<200)
        records[1].expiry = Self.expiry
        for index in records.indices {
            records[index].stamp = UInt64(index)
            #expect(test.mergeCopy(records[index]) == .accepted)
        }
        test.compressAll()
        #expect(test.compression.values == 200)
        test.expectContents(records)
        #expect(test.mergeCopy(records[1]) == .identical)
        records[1].stamp = 7
        #expect(test.mergeCopy(records[1]) == .conflictingValue)
    }

    @Test("a value that overwrites a stamped one in place has no stamp")
    func overwrite() {
        let test = TestStore()
        let stamped = Record(key: "k", version: .at(1), value: [1], stamp: 7)
        let plain = Record(key: "k", version: .at(2), value: Array(repeating: 2, count: 9))
        #expect(test.mergeCopy(stamped) == .accepted && test.record("k") == stamped)
        #expect(test.merge(plain) == .accepted && test.record("k") == plain)
        #expect(test.statistics.deadBytes == 0)
    }

    @Test("a tag is no key and no system record, and is evicted", arguments: [false, true])
    func eviction(onlyExpiring: Bool) {
        var configuration = StoreConfiguration(
            firstSegmentSize: 4096, memoryLimit: 1 << 20, evicts: true, seed: 5)
        configuration.evictsOnlyExpiring = onlyExpiring
        let test = TestStore()
        test.store = RecordStore(configuration: configuration)
        test.store.setEvictionMode(.evicting)
        #expect(test.merge(Self.tag) == .accepted)
        let counts = [test.liveKeys, test.statistics.expiringKeys, test.store.expiringInternalKeys]
        #expect(counts == [0, 0, 0])
        // Like a lock, a tag starts as read, so it goes only when the main queue is under pressure.
        for (index, var record) in Record.documents(0..<5000).enumerated()
        where test.record(Self.tag.key)?.kind == .value {
            record.version = .at(UInt64(index + 2))
            record.expiry = Self.expiry
            #expect(test.merge(record) == .accepted)
            for _ in 0..<2 { _ = test.read(record.key) }
        }
        #expect(test.record(Self.tag.key)?.kind != .value)
    }

    @Test("the changes of a tag are recorded only while it is watched", arguments: [false, true])
    func changes(isWatched: Bool) {
        let test = TestStore()
        let key = Self.tag.key
        let hash = test.hash(key)
        test.store.keyChanges.setFilter(.all, for: .broadcastTracking)
        if isWatched { test.store.keyChanges.watch(hash) }
        var later = Self.tag
        later.version = .at(3)
        for record in [Self.tag, .tombstone(key, .at(2)), later] { test.merge(record) }
        #expect(test.evictRecord(of: key, upTo: .at(3)))
        let kinds: [KeyChange.Kind] = test.store.keyChanges.take().changes.map(\.kind)
        #expect(kinds == (isWatched ? [.written(.tag), .deleted, .written(.tag), .removed] : []))
    }
}
