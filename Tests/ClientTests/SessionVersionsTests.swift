import Testing

@testable import Grepvine

@Suite("Session version tracking (R4)")
struct SessionVersionsTests {
    private static func version(_ clock: UInt64) -> GrepvineVersion {
        GrepvineVersion(clock: HybridTimestamp(rawValue: clock), origin: 1)
    }

    @Test("a session keeps the newest version of a key in any order of arrival")
    func newest() {
        var seen = SessionVersions(capacity: 4)
        #expect(seen.minVersion(of: "a") == .none)
        for clock: UInt64 in [3, 5, 4] { seen.record(Self.version(clock), of: "a") }
        #expect(seen.minVersion(of: "a") == .version(Self.version(5)))
        #expect(seen.minVersion(of: "b") == .none)
    }

    private static func atLeastKeys(
        _ seen: SessionVersions, _ change: (inout GrepQuery) -> Void = { _ in }
    )
        -> [GrepvineKey]
    {
        var query = GrepQuery("x")
        change(&query)
        seen.add(to: &query)
        return query.atLeast.map(\.key)
    }

    @Test("a grep includes the tracked keys that match its prefix, most recent first (G4)")
    func greps() {
        var seen = SessionVersions(capacity: 3)
        #expect(Self.atLeastKeys(seen) == [])
        for key: GrepvineKey in ["a/1", "a/2"] { seen.record(Self.version(1), of: key) }
        #expect(Self.atLeastKeys(seen) == ["a/2", "a/1"])
        for key: GrepvineKey in ["b/1", "b/2"] { seen.record(Self.version(2), of: key) }
        #expect(Self.atLeastKeys(seen) == ["b/2", "b/1", "a/2"])
        #expect(Self.atLeastKeys(seen) { $0.keyPrefix = Array("a/".utf8) } == ["a/2"])
        let own = GrepQuery.KeyVersion("own", Self.version(9))
        #expect(Self.atLeastKeys(seen) { $0.atLeast = [own] } == ["own", "b/2", "b/1", "a/2"])
    }

    @Test("a grep's atLeast list is limited by count and by bytes (G4)")
    func bounds() throws {
        var seen = SessionVersions(capacity: 20_000)
        for number in 0..<15_000 { seen.record(Self.version(1), of: GrepvineKey("\(number)")) }
        let many = Self.atLeastKeys(seen)
        #expect(many.count == GrepQuery.maxKeyVersions && many.first == "14999")
        var long = SessionVersions(capacity: 100)
        for number in 0..<40 {
            long.record(
                Self.version(1), of: GrepvineKey([UInt8](repeating: UInt8(number), count: 60_000)))
        }
        #expect(Self.atLeastKeys(long).count == GrepQuery.maxKeyVersionBytes / 60_000)
    }

    @Test("recordWithoutEvicting never evicts a tracked key")
    func recordWithoutEvicting() {
        var seen = SessionVersions(capacity: 2)
        seen.record(Self.version(1), of: "a")
        seen.recordWithoutEvicting(Self.version(1), of: "b")
        #expect(!seen.hasUntrackedKeys)
        seen.recordWithoutEvicting(Self.version(1), of: "c")
        seen.recordWithoutEvicting(Self.version(2), of: "b")
        #expect(seen.hasUntrackedKeys && seen.minVersion(of: "c") == .unknown)
        #expect(seen.minVersion(of: "a") == .version(Self.version(1)))
        #expect(seen.minVersion(of: "b") == .version(Self.version(2)))
    }

    @Test("keys are evicted in FIFO order, after which untracked keys have an unknown version")
    func bounded() {
        var seen = SessionVersions(capacity: 3)
        for key: GrepvineKey in ["a", "b", "c", "a", "d"] { seen.record(Self.version(1), of: key) }
        #expect(seen.minVersion(of: "a") == .unknown)
        #expect(seen.minVersion(of: "z") == .unknown)
        for key: GrepvineKey in ["b", "c", "d"] {
            #expect(seen.minVersion(of: key) == .version(Self.version(1)))
        }
        for number in 0..<100 { seen.record(Self.version(2), of: GrepvineKey("k\(number)")) }
        #expect(seen.minVersion(of: "k96") == .unknown)
        #expect(seen.minVersion(of: "k97") == .version(Self.version(2)))
    }
}
