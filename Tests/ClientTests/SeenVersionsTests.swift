import Testing

@testable import GrepvineClient

@Suite("The versions that a session has seen (R4)")
struct SeenVersionsTests {
    private static func version(_ clock: UInt64) -> Version {
        Version(clock: HybridClock(rawValue: clock), origin: 1)
    }

    @Test("the newest version of a key counts, in whatever order they were seen")
    func newest() {
        var seen = SessionVersions(capacity: 4)
        #expect(seen.minVersion(of: "a") == .none)
        for clock: UInt64 in [3, 5, 4] { seen.record(Self.version(clock), of: "a") }
        #expect(seen.minVersion(of: "a") == .version(Self.version(5)))
        #expect(seen.minVersion(of: "b") == .none)
    }

    private static func named(
        _ seen: SessionVersions, _ change: (inout GrepQuery) -> Void = { _ in }
    )
        -> [Key]
    {
        var query = GrepQuery("x")
        change(&query)
        seen.add(to: &query)
        return query.atLeast.map(\.key)
    }

    @Test("a grep names what is remembered of its keys, the latest first (G4)")
    func greps() {
        var seen = SessionVersions(capacity: 3)
        #expect(Self.named(seen) == [])
        for key: Key in ["a/1", "a/2"] { seen.record(Self.version(1), of: key) }
        #expect(Self.named(seen) == ["a/2", "a/1"])
        for key: Key in ["b/1", "b/2"] { seen.record(Self.version(2), of: key) }
        #expect(Self.named(seen) == ["b/2", "b/1", "a/2"])
        #expect(Self.named(seen) { $0.keyPrefix = Array("a/".utf8) } == ["a/2"])
        let own = GrepQuery.KeyVersion("own", Self.version(9))
        #expect(Self.named(seen) { $0.atLeast = [own] } == ["own", "b/2", "b/1", "a/2"])
    }

    @Test("a grep names no more than it may (G4)")
    func bounds() throws {
        var seen = SessionVersions(capacity: 20_000)
        for number in 0..<15_000 { seen.record(Self.version(1), of: Key("\(number)")) }
        let many = Self.named(seen)
        #expect(many.count == GrepQuery.maxKeyVersions && many.first == "14999")
        var long = SessionVersions(capacity: 100)
        for number in 0..<40 {
            long.record(Self.version(1), of: Key([UInt8](repeating: UInt8(number), count: 60_000)))
        }
        #expect(Self.named(long).count == GrepQuery.maxKeyVersionBytes / 60_000)
    }

    @Test("what is seen in passing pushes nothing out")
    func passing() {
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

    @Test("the keys that were seen first are forgotten first, and then no key is known to be new")
    func bounded() {
        var seen = SessionVersions(capacity: 3)
        for key: Key in ["a", "b", "c", "a", "d"] { seen.record(Self.version(1), of: key) }
        #expect(seen.minVersion(of: "a") == .unknown)
        #expect(seen.minVersion(of: "z") == .unknown)
        for key: Key in ["b", "c", "d"] {
            #expect(seen.minVersion(of: key) == .version(Self.version(1)))
        }
        for number in 0..<100 { seen.record(Self.version(2), of: Key("k\(number)")) }
        #expect(seen.minVersion(of: "k96") == .unknown)
        #expect(seen.minVersion(of: "k97") == .version(Self.version(2)))
    }
}
