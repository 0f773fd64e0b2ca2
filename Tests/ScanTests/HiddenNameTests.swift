import GrepvineDistCore
import GrepvineScan
import GrepvineSearch
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineServices
@testable import NodeTestSupport

@Suite("The names of tags and leases")
struct HiddenNameTests {
    private let node: SecureTestNode

    init() throws {
        node = try SecureTestNode()
        let acquire = AtomicCommand(lock: .acquire(holder: 1, ttl: .seconds(60)))
        for name in ["team/ada@x", "other/ada@x", "team/bob@x"] {
            _ = try node.admin.call(.atomic(TagKey.named(name), AtomicCommand(.createTag)))
            _ = try node.admin.call(.atomic(GrepvineKey(name), acquire))
        }
        let redis = TestRedisClient(node.test)
        #expect(redis.complete(["AUTH", try node.token(Role.admin.rules())]) == "+OK\r\n")
        let elements = (0..<100).map { "\($0)" + String(repeating: "x", count: 1000) }
        #expect(redis.complete(["RPUSH", "cart/ada@x"] + elements) == ":100\r\n")
    }

    /// Returns the names that a search finds, after it has checked their order and the index.
    private func names(_ pattern: String, _ change: (inout GrepQuery) -> Void = { _ in }) throws
        -> [String]
    {
        var query = GrepQuery(pattern)
        query.target = .keys
        query.output = .keys
        change(&query)
        let fixture = SearchFixture(segmentSize: 1 << 20)
        for segment in node.test.node.store.snapshot() {
            segment.forEachRecord {
                _ = fixture.store.merge($0, hash: fixture.store.hash(of: $0))
                return true
            }
        }
        fixture.indexEverySegment(blockSize: 512)
        let keys = try SearchFixture.run(query, fixture.snapshot(withIndex: false)).hits.map(\.key)
        let snapshot = fixture.snapshot(withIndex: true)
        #expect(try SearchFixture.run(query, snapshot).hits.map(\.key) == keys.sorted())
        for (index, key) in keys.enumerated() {
            let rest = try SearchFixture.run(query, snapshot, after: key).hits.map(\.key)
            #expect(rest == Array(keys[(index + 1)...]))
        }
        return keys.map { HiddenName(hitKey: $0)?.description ?? "\($0)" }.sorted()
    }

    @Test("a search of key names finds them, with its pattern and globs applied to the name")
    func found() throws {
        #expect(
            try names("ada@") == [
                "cart/ada@x", "lease other/ada@x", "lease team/ada@x", "tag other/ada@x",
                "tag team/ada@x",
            ])
        let own = ["lease team/ada@x", "tag team/ada@x"]
        #expect(try names("^team/ada@x$") == own)
        #expect(try names("ada@") { $0.filter.globs = ["team/*"] } == own)
        #expect(try names("grepvine|lock").isEmpty)
    }

    @Test("no search of values, of a prefix or of all other keys finds them")
    func notFound() throws {
        #expect(try names("ada@") { $0.target = .values }.isEmpty)
        #expect(try names("ada@") { $0.keyPrefix = Array("team/".utf8) }.isEmpty)
        #expect(try names("/a$") { $0.options.inverted = true } == ["cart/ada@x"])
        #expect(try names("") { $0.filter.excluded = ["/a$"] } == ["cart/ada@x"])
    }

    @Test("a user finds only the tags whose names it may read")
    func scope() throws {
        let restriction = GrepRestriction(scope: .matching("team/*"), user: "team")
        #expect(try names("ada@") { $0.restriction = restriction } == ["tag team/ada@x"])
    }

    @Test("a compaction removes them once they have ended, and a tag's version does not return")
    func compaction() throws {
        let tag = TagKey.named("team/ada@x")
        func create() throws -> GrepvineVersion? {
            let response = try node.admin.call(.atomic(tag, AtomicCommand(.createTag)))
            guard case .atomic(_, let version) = response else { return nil }
            return version
        }
        func copies() -> Int {
            let spellings = ["team/ada@", Array("team/ada@".utf8).hexadecimal]
            return node.test.node.store.snapshot().reduce(0) { count, segment in
                spellings.reduce(count) { $0 + segment.bytes.ranges(of: $1.utf8).count }
            }
        }
        let first = try #require(try create())
        _ = try node.admin.call(.atomic(tag, AtomicCommand(.invalidateTag)))
        _ = try node.admin.call(.atomic("team/ada@x", AtomicCommand(lock: .release(holder: 1))))
        #expect(copies() >= 2)
        _ = try node.admin.call(.job(.create(.compact([]), id: "c")))
        for _ in 0..<1000 where node.test.node.jobs.isActive {
            node.test.advance(.milliseconds(10))
        }
        #expect(!node.test.node.jobs.isActive && copies() == 0)
        #expect(try #require(try create()) > first)
    }
}
