import TestSupport
import Testing

@testable import GrepvineDistCore

/// A near cache with a bound of one second, on a clock that counts milliseconds.
private struct Fixture {
    var cache: NearCache
    var now = 0
    private var lastRequest: UInt64 = 0

    init(maxBytes: Int = 1 << 20) {
        cache = NearCache(maxBytes: maxBytes, maxStaleness: .seconds(1), seed: 7)
    }

    var instant: Instant { .start + .milliseconds(now) }

    mutating func begin(
        _ key: GrepvineKey, on connection: UInt64 = 1, atLeast: GrepvineVersion? = nil
    ) -> UInt64 {
        lastRequest += 1
        cache.beginFill(
            of: key, atLeast: atLeast, request: lastRequest, on: connection, at: instant)
        return lastRequest
    }

    mutating func end(_ key: GrepvineKey, _ request: UInt64, _ response: Response) {
        cache.endFill(
            of: key, request: request, response: response,
            clusterTime: GrepvineTime(milliseconds: 5000)
        )
    }

    mutating func fill(_ key: GrepvineKey, _ entry: StoredEntry?, on connection: UInt64 = 1) {
        let request = begin(key, on: connection)
        end(key, request, .tracked(entry))
    }

    mutating func invalidate(
        _ keys: [GrepvineKey] = [], all: Bool = false, on connection: UInt64 = 1
    ) {
        cache.apply(.init(keys: keys, dropsAll: all, currentAt: instant), from: connection)
    }

    mutating func lookup(_ key: GrepvineKey, atLeast: GrepvineVersion? = nil) -> StoredEntry?? {
        let bytes = key.bytes
        let hash = cache.hash(of: key)
        return cache.lookup(bytes.span.bytes, hash: hash, atLeast: atLeast, at: instant)
    }

    /// Returns the keys that hit.
    mutating func hits(_ keys: GrepvineKey...) -> [GrepvineKey] {
        keys.filter { lookup($0) != nil }
    }
}

private func makeVersion(_ number: UInt64) -> GrepvineVersion {
    GrepvineVersion(clock: HybridTimestamp(rawValue: number), origin: 0)
}

private func entry(_ number: UInt64, size: Int = 1, expiry: Int64? = nil) -> StoredEntry {
    StoredEntry(
        value: Array(repeating: 1, count: size), contentType: .bytes, version: makeVersion(number),
        expiry: expiry.map(GrepvineTime.init(milliseconds:)), mayBeStale: false)
}

@Suite("The decisions of a near cache (N1)")
struct NearCacheTests {
    @Test("a value and an absence are served until their connection invalidates them")
    func invalidation() {
        var near = Fixture()
        near.fill("a", entry(1))
        near.fill("absent", nil)
        near.fill("elsewhere", entry(1), on: 2)
        #expect(near.lookup("a") == entry(1))
        #expect(near.lookup("absent") == .some(nil))
        near.invalidate(["a", "elsewhere"])
        #expect(near.hits("a", "absent", "elsewhere") == ["absent", "elsewhere"])
        near.invalidate(all: true)
        #expect(near.hits("absent", "elsewhere") == ["elsewhere"])
        near.cache.disconnect(2)
        let statistics = near.cache.statistics
        #expect(statistics.invalidations == 3 && statistics.entries == 0 && statistics.bytes == 0)
        #expect(statistics.hits == 5 && statistics.misses == 2)
    }

    @Test("the bound counts from the sending of the read, and then from each confirmation")
    func bound() {
        var near = Fixture()
        let request = near.begin("k")
        near.now = 600
        near.invalidate()
        near.end("k", request, .tracked(entry(1)))
        near.now = 999
        #expect(near.hits("k") == ["k"])
        near.now = 1000
        near.invalidate(on: 2)
        #expect(near.hits("k") == [])
        near.invalidate()
        near.now = 1999
        #expect(near.hits("k") == ["k"])
        near.now = 2000
        #expect(near.hits("k") == [])
        #expect(near.cache.statistics.unconfirmedMisses == 2)
    }

    @Test("a value expires by the cluster's clock, counted from the sending of its read")
    func expiry() {
        var near = Fixture()
        let request = near.begin("k")
        near.now = 100
        near.end("k", request, .tracked(entry(1, expiry: 5300)))
        near.fill("expired", entry(1, expiry: 5000))
        near.now = 299
        #expect(near.hits("k", "expired") == ["k"])
        near.now = 300
        #expect(near.hits("k") == [])
    }

    enum Race: CaseIterable {
        case invalidation, dropOfAll, disconnect, ownWrite, ownFlush, newerRead, absence, newerFill
    }

    @Test("a result is not stored if it may be outdated on arrival", arguments: Race.allCases)
    func overtaken(by race: Race) {
        var near = Fixture()
        let request = near.begin("k")
        switch race {
        case .invalidation: near.invalidate(["k"])
        case .dropOfAll: near.invalidate(all: true)
        case .disconnect: near.cache.disconnect(1)
        case .ownWrite: near.cache.complete(.writes("k"), response: nil)
        case .ownFlush: near.cache.complete(.writesAnyKey, response: nil)
        case .newerRead: near.cache.complete(.reads("k"), response: .entry(entry(3)))
        case .absence: near.cache.complete(.reads("k"), response: .entry(nil))
        case .newerFill: _ = near.begin("k", on: 2)
        }
        near.end("k", request, .tracked(entry(2)))
        #expect(near.hits("k") == [])
        near.fill("k", entry(3))
        #expect(near.lookup("k") == entry(3))
    }

    @Test("concurrent reads of the same version do not keep a key out of the cache")
    func concurrentReads() {
        var near = Fixture()
        let request = near.begin("k")
        #expect(!near.cache.wantsFill(of: "k", at: near.instant))
        #expect(near.cache.wantsFill(of: "k", at: near.instant + NearCache.fillTimeout))
        near.cache.complete(.reads("k"), response: .entry(entry(2)))
        near.end("k", request, .tracked(entry(2)))
        #expect(near.lookup("k") == entry(2))
    }

    @Test(
        "another read drops a key only if it finds it changed",
        arguments: [
            (2, 1, true), (2, 2, true), (2, 3, false), (2, nil, false), (nil, nil, true),
            (nil, 1, false),
        ] as [(UInt64?, UInt64?, Bool)])
    func observed(cached: UInt64?, read: UInt64?, isKept: Bool) {
        var near = Fixture()
        near.fill("k", cached.map { entry($0) })
        near.cache.complete(.reads("k"), response: .entry(read.map { entry($0) }))
        #expect(near.hits("k").isEmpty != isKept)
    }

    @Test("a minimum version is honoured for values and for absent keys")
    func atLeast() {
        var near = Fixture()
        near.fill("k", entry(2))
        let request = near.begin("deleted", atLeast: makeVersion(2))
        near.end("deleted", request, .tracked(nil))
        for key in ["k", "deleted"] as [GrepvineKey] {
            let isHit = [2, 3].map { near.lookup(key, atLeast: makeVersion($0)) != nil }
            #expect(isHit == [true, false])
        }
    }

    @Test("untracked results, roots of chunked collections and large values are not stored")
    func uncacheable() {
        var near = Fixture(maxBytes: 8000)
        let request = near.begin("untracked")
        near.end("untracked", request, .entry(entry(1)))
        var root = entry(1)
        root.contentType = .chunkedList
        near.fill("root", root)
        near.fill("large", entry(1, size: 2000))
        #expect(near.hits("untracked", "root", "large") == [])
    }

    @Test("memory stays within the limit, and every hit is the value last stored")
    func limit() {
        var near = Fixture(maxBytes: 40_000)
        var random = SeededGenerator(testSeed: 1)
        var stored: [GrepvineKey: StoredEntry] = [:]
        var largest = 0
        var wrong = 0
        for step in 0..<4000 {
            let key = GrepvineKey("a-longer-key-\(Int.random(in: 0..<300, using: &random))")
            if let hit = near.lookup(key), hit != stored[key] { wrong += 1 }
            // Phases of absent keys and of large values make the table grow and shrink.
            stored[key] = step / 500 % 2 == 0 ? nil : entry(UInt64(step), size: 3000)
            near.fill(key, stored[key])
            largest = max(largest, near.cache.statistics.bytes)
        }
        #expect(wrong == 0 && (39_000...40_000).contains(largest))
        #expect(near.cache.statistics.evictions > 1000 && near.cache.statistics.entries >= 10)
    }

    @Test("a scan does not evict the keys that are read repeatedly")
    func scan() {
        var near = Fixture(maxBytes: 33_000)
        let hot = (0..<20).map { GrepvineKey("hot\($0)") }
        for key in hot { near.fill(key, nil) }
        var misses = 0
        for number in 0..<2000 {
            // More keys than the cache holds are scanned between two rounds of reads.
            if number % 120 == 0 {
                for key in hot + hot where near.lookup(key) == nil { misses += 1 }
            }
            near.fill(GrepvineKey("scanned\(number)"), nil)
        }
        #expect(misses == 0 && near.cache.statistics.entries < 120)
    }

    @Test("a poll dates a batch from its own sending, and drops all after a gap or a failure")
    func poll() {
        var poll = InvalidationPoll()
        func exchange(_ response: Response) -> (Request, InvalidationPoll.Update) {
            let request = poll.begin(request: 1, at: .start + .seconds(10))
            return (request, poll.end(response, at: .start + .seconds(20)))
        }
        let first = exchange(.invalidations(.init(sequence: 1, currentAt: .seconds(1))))
        #expect(first.1 == .init(keys: [], dropsAll: false, currentAt: .start + .seconds(11)))
        let gap = exchange(.invalidations(.init(sequence: 3, currentAt: .seconds(99))))
        #expect(gap.0 == .invalidations(after: 1))
        #expect(gap.1 == .init(keys: [], dropsAll: true, currentAt: .start + .seconds(20)))
        let failed = exchange(.failure(GrepvineError.notApplied(.permissionDenied, "no")))
        #expect(failed.0 == .invalidations(after: 3) && failed.1.dropsAll)
    }

    @Test("every request that can change a key has an effect on the cache")
    func effects() {
        let writes: [Request] = [
            .set("k", value: [], .bytes, .never, nil), .delete("k", nil), .expire("k", .never, nil),
            .atomic("k", AtomicCommand("incr")),
        ]
        #expect(writes.allSatisfy { NearCacheEffect($0) == .writes("k") })
        #expect(NearCacheEffect(.flush) == .writesAnyKey)
        #expect(NearCacheEffect(.topology) == nil)
    }

    @Test("a connection's poll gets up to three hits of each of its values, once (E2)")
    func reportedHits() {
        var fixture = Fixture()
        fixture.fill("hot", entry(1))
        fixture.fill("idle", entry(1))
        fixture.fill("absent", nil)
        fixture.fill("elsewhere", entry(1), on: 2)
        for _ in 0..<5 { _ = fixture.hits("hot", "absent", "elsewhere") }
        #expect(fixture.cache.takeHits(on: 1) == ["hot", "hot", "hot"])
        #expect(fixture.cache.takeHits(on: 1).isEmpty)
        _ = fixture.hits("hot")
        #expect(fixture.cache.takeHits(on: 1) == ["hot"])
    }

    @Test(
        "the hits for a poll are bounded in number and in bytes",
        arguments: [(4, NearCache.maxHits), (1024, 4)])
    func boundedHits(keyLength: Int, count: Int) {
        var fixture = Fixture()
        for number in 0..<200 {
            let key = GrepvineKey(Array(repeating: UInt8(number), count: keyLength))
            fixture.fill(key, entry(1))
            _ = fixture.hits(key)
        }
        #expect(fixture.cache.takeHits(on: 1).count == count)
    }
}
