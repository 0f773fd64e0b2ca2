import GrepvineDistCore
import GrepvineScan
import GrepvineStorage
import Testing

@testable import NodeTestSupport

@Suite("Searching the slices of a spilled partition (G3)")
struct SpilledSliceTests {
    private struct Log: WriteAheadLogStorage {
        var isOutOfSpace: Bool { false }

        func begin(_ serial: UInt64, _ segment: MemorySegment) -> Bool { true }

        func spill(_ serial: UInt64, _ segment: MemorySegment) -> Bool { true }

        func patch(_ serial: UInt64, _ offset: Int, with bytes: [UInt8]) -> Bool { false }
    }

    @Test("each match is found once, and none in the neighbours of a spilled record")
    func matches() throws {
        var store = RecordStore(
            configuration: StoreConfiguration(
                firstSegmentSize: 4096, memoryLimit: 1 << 20, spills: true, seed: 5))
        store.persist(with: Log())
        let keys = (0..<600).map { GrepvineKey("{tag}\($0)") }
        for (number, key) in keys.enumerated() {
            let word = number.isMultiple(of: 3) ? "needle" : "hay"
            let clock = HybridTimestamp(rawValue: UInt64(number + 1))
            let record = Record(
                key: key, version: GrepvineVersion(clock: clock, origin: 1),
                value: Array("\(word)\n\(String(repeating: "x", count: 2000))\n\(word)".utf8))
            let hash = store.hash(of: key)
            let outcome = record.encoded().withUnsafeBytes {
                store.merge(RecordView(start: $0.baseAddress!), hash: hash)
            }
            try #require(outcome == .accepted)
            store.drainUnpersisted { _, _, _ in }
        }
        var found: [GrepvineKey] = []
        var coldRecords = 0
        var bucket = 0
        repeat {
            let next = store.slice(of: [Partition(of: keys[0])], from: bucket, maxBytes: 32 << 10)
            let slice = try #require(next)
            try #require(slice.copiedBytes > 0)
            coldRecords += slice.segments.filter(\.isCold).count
            found += try SearchFixture.run(GrepQuery("needle"), slice.segments).hits.map(\.key)
            bucket = slice.nextBucket
        } while bucket > 0
        let expected = stride(from: 0, to: keys.count, by: 3).map { keys[$0] }
        #expect(found.sorted() == expected.sorted() && coldRecords > 100)
    }
}
