import GrepvineDistCore
import Testing

@testable import GrepvineStorage

@Suite("Room: the capacity less the bytes that cannot be evicted")
struct RoomTests {
    private let test = TestStore(memoryLimit: 1 << 20, evicts: true)

    /// The stored values that each policy may take, counted by their size.
    private var candidates: [Int] {
        let candidates = test.store.table.counters.candidates
        return [candidates.bytes, candidates.expiringBytes].map { ($0 + 5000) / 10_000 }
    }

    private func put(
        _ key: GrepvineKey, _ type: GrepvineContentType, expires: Bool,
        _ version: GrepvineVersion = .at(1)
    ) {
        let record = Record(
            key: key, version: version, expiry: expires ? GrepvineTime(milliseconds: 5000) : nil,
            contentType: type, value: Array(repeating: 7, count: 10_000))
        #expect(test.merge(record) == .accepted)
    }

    @Test("a reduced reserve holds what transactions may write, and little more")
    func reducedReserve() {
        var configuration = StoreConfiguration(memoryLimit: 4 << 20, seed: 1)
        configuration.maxExcess = 256 << 10
        test.store = RecordStore(configuration: configuration)
        var number = 0
        func fill(_ admission: WriteAdmission) {
            let value = [UInt8](repeating: 7, count: 1000)
            var outcome = MergeOutcome.accepted
            while outcome == .accepted {
                number += 1
                let record = Record(key: GrepvineKey("k\(number)"), version: .at(1), value: value)
                outcome = test.store.merge(batch: [record], admission: admission)
            }
        }
        fill(.ordinary)
        let full = test.store.usedBytes
        let promised = test.store.maxTransactionBytes
        fill(.reserved)
        let used = test.store.usedBytes
        let bound = (4 << 20) + (300 << 10)
        #expect(promised > 0 && promised <= used - full)
        #expect(used <= bound)
    }

    @Test("only the keys that the policy may take count as room", arguments: [false, true])
    func policies(onlyExpiring: Bool) {
        test.store.setEvictionPolicy(evicts: true, onlyExpiring: onlyExpiring)
        test.store.setEvictionMode(.evicting)
        let empty = test.store.room
        put("cached", .bytes, expires: true)
        #expect(test.store.room == empty)
        put("kept", .bytes, expires: false)
        put("pinned", .system, expires: true)
        let room = test.store.room
        #expect((empty - room) / 10_000 == (onlyExpiring ? 2 : 1))
        let refusals = [room, room + 1].map { test.store.refuses(growth: $0) }
        #expect(refusals == [false, true])
        test.store.setEvictionMode(.paused)
        #expect(test.store.room == test.store.table.capacity - test.store.usedBytes)
    }

    @Test("chunks follow the expiry of their root, whichever is stored first")
    func chunks() {
        let chunks = [1, 2].map { InternalKey.chunk(Array("\($0)".utf8), of: "{a}:list") }
        put(chunks[0], .chunk, expires: false)
        #expect(candidates == [1, 0])
        put("{a}:list", .chunkedList, expires: true)
        put(chunks[1], .chunk, expires: false)
        #expect(candidates == [3, 3])
        put("{a}:list", .chunkedList, expires: false, .at(2))
        #expect(candidates == [3, 0])
        put("{a}:list", .chunkedList, expires: true, .at(3))
        test.merge(.tombstone(chunks[0], .at(4)))
        #expect(candidates == [2, 2])
        test.merge(.tombstone("{a}:list", .at(4)))
        #expect(candidates == [1, 0])
    }

    @Test("s3fifo may take the tombstone of an expired value, but not that of a delete")
    func tombstones() {
        put("a", .bytes, expires: true)
        test.merge(.tombstone("b", .at(1)))
        test.store.expire(budget: 100, now: GrepvineTime(milliseconds: 6000))
        let candidates = test.store.table.counters.candidates
        #expect(candidates.bytes == 40 && candidates.expiringBytes == 0)
    }

    @Test("a compressed value counts with its stored size")
    func compression() {
        var configuration = test.store.configuration
        configuration.evicts = false
        configuration.compression = .always
        test.store = RecordStore(configuration: configuration)
        for number in 0..<8 { put(GrepvineKey("\(number)"), .bytes, expires: true) }
        for _ in 0..<8 { test.store.tickCompression() }
        while let job = test.store.nextCompressionJob() { test.store.apply(job.run()) }
        let counted = test.store.table.counters.candidates.expiringBytes
        #expect(counted == test.statistics.liveBytes && counted < 80_000)
    }
}
