import GrepvineCompression
import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineStorage

@Suite("Value compression")
struct ValueCompressionTests {
    @Test("compression changes no value, version or digest")
    func transparent() {
        let test = TestStore.compressing()
        var records = Record.documents(0..<200)
        records[1].expiry = GrepvineTime(milliseconds: 5000)
        records[2].value = [1, 2, 3]
        records[3].value = Array(repeating: 7, count: 100_000)
        test.write(records)
        let digest = test.digest(of: Record.documentPartition)
        let bytes = test.statistics.liveBytes
        test.compressAll()
        #expect(test.compression.values == 199)
        #expect(test.statistics.storedBytes < bytes / 4)
        #expect(test.statistics.originalBytes == bytes)
        #expect(test.digest(of: Record.documentPartition) == digest)
        test.expectContents(records)

        #expect(test.merge(records[0]) == .identical)
        records[0].value[0] ^= 1
        #expect(test.merge(records[0]) == .conflictingValue)
    }

    enum Interference: CaseIterable { case overwrite, delete, compaction, flush }

    @Test("a stale result replaces no newer record", arguments: Interference.allCases)
    func staleResult(_ interference: Interference) throws {
        let test = TestStore.compressing()
        var records = Record.documents(0..<100)
        test.write(records)
        if let probe = test.store.nextCompressionJob() { test.store.apply(probe.run()) }
        let pending = test.store.nextCompressionJob()?.run()
        let result = try #require(pending)
        try #require(result.offsets.count > 1)
        switch interference {
        case .overwrite:
            // The size is the same, which would allow an overwrite in place.
            records[0] = Record.documents(0..<1, clock: 2)[0]
            test.write(records.prefix(1))
        case .delete:
            records[0] = .tombstone(records[0].key, .at(2))
            test.write(records.prefix(1))
        case .compaction:
            test.compressAll()
            test.store.compact(budget: .max, now: GrepvineTime(milliseconds: 0))
            let serials: [UInt64] = test.snapshot().map(\.serial)
            #expect(!serials.contains(result.job.segment.serial))
        case .flush:
            // The new records get the same segment number and offsets.
            test.store.removeAll()
            records = Record.documents(0..<100, clock: 2)
            test.write(records)
        }
        test.store.apply(result)
        test.expectContents(records)
    }

    @Test("auto waits until memory is scarce, and then spares the values that are being read")
    func automatic() {
        let test = TestStore.compressing(.whenScarce, limit: 2 << 20)
        let records = Record.documents(0..<1150)
        test.write(records[..<600])
        test.compressAll()
        #expect(test.compression == CompressionStatistics())
        test.write(records[600...])
        #expect(test.read(records[0].key) == records[0])
        for _ in 0..<2 {
            if let job = test.store.nextCompressionJob() { test.store.apply(job.run()) }
        }
        #expect(test.dictionaryID(of: records[0].key) == nil)
        #expect(test.dictionaryID(of: records[1].key) != nil)
        #expect(test.compression.inlineBytes == 0)
    }

    @Test("a bulk load of twice the limit is accepted without a worker")
    func bulkLoad() {
        let test = TestStore.compressing(.whenScarce, limit: 2 << 20)
        let records = Record.documents(0..<4000)
        test.write(records)
        #expect(test.compression.inlineBytes > 0)
        #expect(test.statistics.allocatedBytes <= 2 << 20)
        test.expectContents(records)
    }

    /// Returns a store without a worker that has rejected a document, and the documents before it.
    private func fullStore(noise: Int) -> (TestStore, count: Int) {
        let test = TestStore.compressing(.whenScarce, limit: 1 << 20)
        var generator = SeededGenerator(testSeed: 1)
        let accepted = Record.documents(0..<4000).prefix {
            test.merge($0.addingNoise(noise, &generator)) == .accepted
        }
        #expect(accepted.count < 4000 && test.store.isOutOfRoom)
        return (test, accepted.count)
    }

    @Test(
        "a full store accepts overwrites that do not lengthen its compressed values",
        arguments: [400, 800])
    func overwritesWhenFull(noise: Int) {
        let (test, count) = fullStore(noise: noise)
        var generator = SeededGenerator(testSeed: 2)
        let records = Record.documents(0..<count, clock: 2).map {
            $0.addingNoise(noise, &generator)
        }
        test.write(records)
        test.expectContents(records)
    }

    @Test("overwrites with values that do not shrink stop below the memory limit")
    func incompressibleOverwrites() {
        let (test, count) = fullStore(noise: 400)
        var generator = SeededGenerator(testSeed: 2)
        let accepted = Record.documents(0..<count, clock: 2).count {
            let random = Record(key: $0.key, version: $0.version, value: [])
            return test.merge(random.addingNoise(1376, &generator)) == .accepted
        }
        #expect(accepted < count / 4)
        #expect(test.statistics.allocatedBytes <= 1 << 20)
    }

    @Test("random values stay as they are, and fill the store as they do without compression")
    func randomValues() {
        var generator = SeededGenerator(testSeed: 1)
        let records: [Record] = (0..<500).map {
            Record(key: GrepvineKey("k\($0)"), version: .at(1), value: []).addingNoise(
                2000, &generator)
        }
        let test = TestStore.compressing(limit: 1 << 20)
        let plain = TestStore.compressing(.off, limit: 1 << 20)
        let outcomes: [MergeOutcome] = records.map { test.merge($0) }
        let expected: [MergeOutcome] = records.map { plain.merge($0) }
        test.compressAll()
        #expect(outcomes == expected)
        #expect(outcomes.last == .overloaded)
        #expect(test.compression == CompressionStatistics())
    }

    @Test("new data gets a new dictionary, and a dictionary that few values use is freed")
    func dictionariesFollowData() throws {
        let test = TestStore.compressing()
        let old = Record.documents(0..<200)
        let new = Record.documents(200..<400, topic: 2)
        for records in [old, new] {
            test.write(records)
            test.compressAll()
        }
        let first = try #require(test.dictionaryID(of: old[0].key))
        let second = try #require(test.dictionaryID(of: new[199].key))
        #expect(first != second)

        let kept: [Record] = stride(from: 0, to: 200, by: 10).map { old[$0] }
        for number in old.indices where number % 10 != 0 {
            #expect(test.remove(old[number].key, ifVersion: old[number].version))
        }
        test.compressAll()
        let remaining: [UInt32] = test.store.table.dictionaries.all.map(\.id)
        #expect(!remaining.contains(first))
        test.expectContents(kept + new)

        for record in kept + new { #expect(test.remove(record.key, ifVersion: record.version)) }
        test.compressAll()
        #expect(test.compression == CompressionStatistics())
    }

    @Test("a retired dictionary is freed even if its last value shrinks with no other")
    func lastValue() {
        let test = TestStore.compressing()
        let records = Record.documents(0..<100)
        test.write(records)
        test.compressAll()
        for record in records[1...] { #expect(test.remove(record.key, ifVersion: record.version)) }
        test.compressAll()
        #expect(test.compression.dictionaries == 0)
        test.expectContents([records[0]])
    }

    @Test("the scrub removes a corrupt value, compressed or not", arguments: [false, true])
    func scrub(isCompressedFirst: Bool) throws {
        let test = TestStore.compressing()
        let records = Record.documents(0..<100)
        test.write(records)
        if isCompressedFirst { test.compressAll() }
        let found = test.store.find(records[0].key)
        let stored = try #require(found)
        #expect(stored.isCompressed == isCompressedFirst)
        let value = UnsafeMutableRawBufferPointer(mutating: stored.storedValue)
        value[value.count - 1] ^= 1
        test.compressAll()
        let outcome = test.store.scrub(Record.documentPartition)
        #expect(outcome.corrupt == 1)
        test.expectContents(Array(records[1...]))
    }

    @Test("a dictionary that is damaged in memory is restored, and no value is lost")
    func damagedInMemory() throws {
        let test = TestStore.compressing()
        let records = Record.documents(0..<1000)
        test.write(records)
        test.compressAll()
        let dictionaries = test.store.table.dictionaries.all
        let bytes = try #require(dictionaries.first).content.bytes
        UnsafeMutableRawBufferPointer(mutating: bytes).initializeMemory(
            as: UInt8.self, repeating: 0)
        let outcome = test.store.scrub(Record.documentPartition)
        #expect(outcome.corrupt == 0)
        test.expectContents(records)
    }

    @Test("a compressed record is valid in a segment, but not in a message")
    func fromNetwork() throws {
        let test = TestStore.compressing()
        test.write(Record.documents(0..<100))
        test.compressAll()
        let found = test.store.find(GrepvineKey("{doc}0"))
        let stored = try #require(found)
        let bytes = UnsafeRawBufferPointer(start: stored.start, count: stored.size)
        let validity: [Bool] = withExtendedLifetime(test) {
            [true, false].map {
                RecordView.validated(bytes, checkingCRC: true, isStored: $0) != nil
            }
        }
        #expect(validity == [true, false])
    }
}
