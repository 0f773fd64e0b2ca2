import GrepvineDistCore
import GrepvineStorage
import Testing

@Suite("Chunks of an older data directory")
struct ChunkMigrationTests {
    private static func legacyChunk(_ number: Int) -> Record {
        Record(
            key: Key("list#\(number)"), version: .at(1), contentType: .chunk,
            value: Array(repeating: 120, count: 2000))
    }

    @Test("chunks move to internal keys although the previous boot evicted newer values")
    func afterEvictions() {
        let test = TestStore(memoryLimit: 4 << 20, evicts: true)
        #expect(test.merge(Self.legacyChunk(0)) == .accepted)
        test.store.raiseEvictionFloors(upTo: Version.at(2).clock)
        test.store.migrateLegacyChunks()
        #expect(test.store.chunkNames(of: "list") == [Array("0".utf8)])
        #expect(test.store.chunks == 1)
    }

    @Test("chunks move to internal keys in a store that is full")
    func fullStore() {
        let test = TestStore(memoryLimit: 4 << 20)
        var count = 0
        while test.merge(Self.legacyChunk(count)) == .accepted { count += 1 }
        test.store.migrateLegacyChunks()
        #expect(test.store.chunkNames(of: "list").count == count)
        #expect(test.store.chunks == count)
    }
}
