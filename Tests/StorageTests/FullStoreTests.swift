import GrepvineDistCore
import Testing

@testable import GrepvineStorage

@Suite("A store that is always full")
struct FullStoreTests {
    /// A store of 4 MiB with a cache-aside client. It holds about 2,700 uncompressed values.
    private final class Cache {
        let test = TestStore()
        private var clock: UInt64 = 0
        let value: [UInt8]

        init(
            evicts: Bool = true, onlyExpiring: Bool = false, _ mode: CompressionMode = .off,
            length: Int = 1000
        ) {
            var configuration = StoreConfiguration(memoryLimit: 4 << 20, evicts: evicts, seed: 1)
            configuration.compression = mode
            configuration.reservesSearchIndexes = true
            configuration.evictsOnlyExpiring = onlyExpiring
            test.store = RecordStore(configuration: configuration)
            test.store.setEvictionMode(.evicting)
            value = (0..<length).map { UInt8(97 + $0 * $0 % 101 % 26) }
        }

        @discardableResult
        func write(_ number: Int, length: Int? = nil, expires: Bool = true) -> Bool {
            clock += 1
            let record = Record(
                key: GrepvineKey("key-\(number)"), version: .at(clock),
                expiry: expires ? GrepvineTime(milliseconds: 1 << 40) : nil,
                value: length.map { Array(repeating: 1, count: $0) } ?? value)
            return test.merge(record) == .accepted
        }

        /// Reads each key, writes it after a miss, and returns the number of misses.
        @discardableResult
        func use(_ numbers: Range<Int>) -> Int {
            numbers.count { number in
                if test.read(GrepvineKey("key-\(number)"))?.value == value { return false }
                #expect(write(number))
                return true
            }
        }

        /// Does the background work of 100 ms.
        func tick(isSearched: Bool) {
            let now = GrepvineTime(milliseconds: 0)
            test.store.tickEviction()
            test.store.evict(budget: 4 << 20, now: now)
            test.store.compact(budget: 1 << 20, now: now)
            test.store.tickIndexing(isSearched: isSearched)
        }

        func isCompressed(_ number: Int) -> Bool {
            test.dictionaryID(of: GrepvineKey("key-\(number)")) != nil
        }
    }

    @Test("new keys replace those that are no longer read", arguments: [false, true])
    func newPrefix(onlyExpiring: Bool) {
        let cache = Cache(onlyExpiring: onlyExpiring)
        for number in 0..<4000 { for _ in 0..<2 { cache.use(number..<number + 1) } }
        let misses = (0..<3).map { _ in cache.use(10_000..<10_700) }
        #expect(misses[0] == 700 && misses[2] < 20)
    }

    @Test("a series of unread values leaves the main queue alone", arguments: [false, true])
    func scanResistance(onlyExpiring: Bool) {
        let cache = Cache(onlyExpiring: onlyExpiring)
        for _ in 0..<2 { cache.use(0..<1000) }
        cache.use(1000..<8000)
        #expect(cache.use(0..<1000) == 0)
    }

    @Test("a write that needs several scans evicts the values that were read least")
    func urgentScan() {
        let cache = Cache()
        cache.use(0..<100)
        for _ in 0..<3 { cache.use(0..<100) }
        for _ in 0..<2 { cache.use(100..<2400) }
        #expect(cache.write(5000, length: 1 << 20))
        #expect(cache.test.statistics.evictions.unread > 100 && cache.use(0..<100) == 0)
    }

    @Test("the ghost queue has the last evictions, and forgets earlier ones")
    func ghosts() {
        let store = TestStore()
        var queue = GhostQueue()
        let hashes = (0..<5000).map { store.hash(GrepvineKey("key-\($0)")) }
        for hash in hashes { queue.insert(hash, fromMain: false, storedKeys: 1000) }
        #expect(hashes[3500...].allSatisfy(queue.contains))
        #expect(hashes[..<2900].count(where: queue.contains) < 90)
        for number in 0..<5000 {
            _ = queue.readmit(store.hash(GrepvineKey("new-\(number)")), storedKeys: 1000)
        }
        #expect(queue.smallQueueShare < 0.14)
        for hash in hashes[4990...] { _ = queue.readmit(hash, storedKeys: 1000) }
        #expect(queue.smallQueueShare > 0.2)
        queue.insert(hashes[0], fromMain: true, storedKeys: 1000)
        _ = queue.readmit(hashes[0], storedKeys: 1000)
        #expect(queue.smallQueueShare == 0.1)
    }

    @Test("searches evict nothing for an index that cannot fit beside the permanent keys")
    func unaffordableIndexes() {
        let cache = Cache(onlyExpiring: true)
        var number = 0
        while cache.test.store.usedBytes < cache.test.store.table.capacity / 100 * 93 {
            number += 1
            #expect(cache.write(number, expires: number <= 100))
        }
        let usedBytes = cache.test.store.usedBytes
        for _ in 0..<100 { cache.tick(isSearched: true) }
        #expect(cache.test.statistics.evictions.total == 0)
        #expect(cache.test.store.usedBytes == usedBytes)
    }

    @Test("only the worker compresses, and only values that stay", arguments: [600, 3000])
    func compression(length: Int) {
        let cache = Cache(.whenScarce, length: length)
        let unread = 100..<(10 << 20) / length
        for _ in 0..<2 { cache.use(0..<100) }
        cache.use(unread)
        #expect(cache.test.compression.values == 0 && cache.test.compression.inlineBytes == 0)
        // More values that were read seal the open segment of the main queue.
        for _ in 0..<2 { cache.use(-200..<0) }
        cache.use(unread.upperBound..<unread.upperBound + (4 << 20) / length)
        while let job = cache.test.store.nextCompressionJob() { cache.test.store.apply(job.run()) }
        #expect((0..<100).allSatisfy(cache.isCompressed))
        #expect(cache.test.compression.values <= 400)
        #expect(cache.use(0..<100) == 0)
        // After ten seconds of rest, the unread values stay too.
        for _ in 0..<100 { cache.test.store.tickEviction() }
        cache.test.compressAll()
        #expect(cache.test.compression.values > 400)
    }

    @Test("a store with nothing to evict compresses instead of rejecting writes")
    func nothingToEvict() {
        let cache = Cache(onlyExpiring: true, .whenScarce)
        #expect((0..<5000).allSatisfy { cache.write($0, expires: false) })
    }

    @Test("the copy of an incoming partition is compressed before anything is evicted")
    func transfer() {
        let cache = Cache(.whenScarce)
        let owned = Partition.all.filter { $0 != Partition(of: GrepvineKey("{in}")) }
        cache.test.store.configureEviction(owned: owned, deciding: owned, notifiesOwners: false)
        cache.use(0..<2000)
        for number in 0..<3000 {
            let copy = Record(
                key: GrepvineKey("{in}\(number)"), version: .at(1), value: cache.value)
            _ = cache.test.mergeCopy(copy)
        }
        #expect(cache.test.liveKeys == 5000)
    }

    @Test("eviction and a bulk load leave room for the search indexes", arguments: [false, true])
    func indexBudget(evicts: Bool) throws {
        let cache = Cache(evicts: evicts)
        for number in 0..<6000 { cache.write(number) }
        for _ in 0..<60 { cache.tick(isSearched: true) }
        let keys = cache.test.liveKeys
        let used = cache.test.store.usedBytes
        while let job = cache.test.store.nextToIndex() {
            let bytes = [UInt8](repeating: 1, count: try #require(job.maxBytes))
            let index = SerializedSearchIndex(parts: [bytes], covered: job.snapshot.tail)
            #expect(cache.test.attach(try #require(index), to: job))
        }
        let statistics = cache.test.statistics
        #expect(statistics.searchIndexedBytes > statistics.liveBytes / 10 * 9)
        #expect(statistics.searchIndexedBytes <= statistics.liveBytes)
        #expect(statistics.liveKeys == keys && statistics.allocatedBytes <= 4 << 20)
        let usedAfter = cache.test.store.usedBytes
        #expect(usedAfter == used)
    }

    @Test("a cache gives up values for indexes only while it is searched, and rejects no write")
    func earnedIndexes() throws {
        let cache = Cache()
        for number in 0..<6000 { cache.write(number) }
        for _ in 0..<200 { cache.tick(isSearched: false) }
        let unsearchedKeys = cache.test.liveKeys
        #expect(cache.test.store.nextToIndex() == nil)

        for number in 6000..<6030 {
            cache.test.store.tickIndexing(isSearched: true)
            #expect(cache.write(number))
        }
        for _ in 0..<100 { cache.tick(isSearched: true) }
        #expect(
            (unsearchedKeys * 85 / 100..<unsearchedKeys * 92 / 100).contains(cache.test.liveKeys))
        let job = try #require(cache.test.store.nextToIndex() as SegmentIndexingJob?)
        let index = try #require(SerializedSearchIndex(parts: [[1]], covered: job.snapshot.tail))
        #expect(cache.test.attach(index, to: job))

        for _ in 0..<2 { cache.tick(isSearched: false) }
        #expect(cache.test.statistics.searchIndexBytes == 0 && !cache.test.attach(index, to: job))
        for number in 7000..<8000 { cache.write(number) }
        #expect(cache.test.liveKeys > unsearchedKeys * 98 / 100)
    }

    @Test("background eviction makes room for the next writes")
    func headroom() {
        let cache = Cache()
        for number in 0..<6000 { cache.write(number) }
        cache.tick(isSearched: false)
        let evictions = cache.test.statistics.evictions.total
        for number in 6000..<6040 { cache.write(number) }
        #expect(cache.test.statistics.evictions.total == evictions)
    }

    @Test("a large value finds room among popular keys, and one that cannot fit evicts nothing")
    func largeValues() {
        let cache = Cache(onlyExpiring: true)
        for number in -1000..<0 { cache.write(number, expires: false) }
        for _ in 0..<4 { cache.use(0..<1500) }
        #expect(!cache.write(9000, length: 3 << 20))
        #expect(cache.test.liveKeys == 2500)
        #expect(cache.write(9000, length: 1 << 20))
        #expect(cache.use(-1000..<0) == 0)
    }

    @Test("the oldest value can be replaced by a larger one")
    func growingValue() {
        let cache = Cache()
        cache.write(-1, length: 400_000)
        cache.use(0..<2300)
        #expect(cache.test.record("key--1") != nil && cache.write(-1, length: 900_000))
    }

    @Test("an overwrite that cannot be allocated evicts nothing")
    func hopelessOverwrite() {
        let cache = Cache(onlyExpiring: true)
        #expect(cache.write(-1, length: 2_200_000, expires: false))
        cache.use(0..<500)
        #expect(!cache.write(-1, length: 2_200_008, expires: false))
        #expect(cache.test.liveKeys == 501)
    }

    @Test("repeated eviction requests from a peer free the memory only once")
    func requestedRoom() {
        let cache = Cache()
        cache.use(0..<2000)
        for _ in 0..<3 { cache.test.store.makeRoom(105_000) }
        cache.test.store.evict(budget: 4 << 20, now: GrepvineTime(milliseconds: 1))
        #expect((1890...1900).contains(cache.test.liveKeys))
    }
}
