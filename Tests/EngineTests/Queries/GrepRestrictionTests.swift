import GrepvineDistCore
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineQueries
@testable import NodeTestSupport

@Suite("Greps of restricted users")
struct GrepRestrictionTests {
    private static let scope = KeyScope.matching("team/*", in: DatabaseSet(database: 0))
    private static let own = (0..<6).map { GrepvineKey("team/\($0)") }
    private static let others: [GrepvineKey] = ["a", "team", "teams/1", "z", "@db1/team/1"]

    /// Three nodes, of which the coordinator is an owner only if `owners` is 3.
    private static func cluster(_ keys: [GrepvineKey], owners: Int = 2) -> ThreeNodeCluster {
        let cluster = ThreeNodeCluster(owners: owners)
        for key in keys { cluster.store(key, on: Array([1, 2, 0].prefix(owners))) }
        guard let topology = cluster.nodes[0].topology else { return cluster }
        var draft = TopologyDraft(topology)
        draft.settings.version = 1
        draft.settings.accounts["ann"] = Account(name: "ann").encoded
        let withUser = draft.build()
        for test in cluster.nodes { test.change { $0.adopt(withUser) } }
        _ = cluster.exchange()
        return cluster
    }

    /// Runs a grep on the first node to its end.
    private static func run(_ query: GrepQuery, on cluster: ThreeNodeCluster) throws
        -> (hits: [GrepHit], summary: GrepSummary)
    {
        let id = RequestID(session: 1, number: 1)
        let coordinator = cluster.nodes[0]
        coordinator.node.handle(.request(.grep(query), id, deadline: nil), at: coordinator.now)
        var hits: [GrepHit] = []
        var summary: GrepSummary? = nil
        for _ in 0..<100 where summary == nil {
            if cluster.exchange().isEmpty { cluster.advance(.milliseconds(100)) }
            for test in cluster.nodes {
                let effects = test.node.effects
                test.node.effects = []
                for effect in effects {
                    _ = test.search(effect)
                    guard case .reply(.hits(let batch), id) = effect else { continue }
                    hits += batch.hits
                    summary = batch.summary
                    guard summary == nil else { continue }
                    let next = Request.grepNext(stream: batch.stream)
                    test.node.handle(.request(next, id, deadline: nil), at: test.now)
                }
            }
        }
        return (hits, try #require(summary))
    }

    @Test(
        "hits, summaries and cursors are the same with and without other keys", .long,
        arguments: [2, 3])
    func differential(owners: Int) throws {
        let alone = Self.cluster(Self.own, owners: owners)
        let shared = Self.cluster(Self.own + Self.others, owners: owners)
        var query = GrepQuery("v").restricted(to: Self.scope)
        query.limit = 3
        for page in [Self.own[..<3], Self.own[3...]] {
            let expected = try Self.run(query, on: alone)
            let found = try Self.run(query, on: shared)
            #expect(found.hits.map(\.key) == Array(page))
            #expect(found.hits == expected.hits)
            #expect(found.summary == expected.summary)
            #expect(found.summary.isComplete && found.summary.nodeStats.isEmpty)
            query.cursor = found.summary.cursor
        }
        #expect(query.cursor == nil)
    }

    @Test("a user with a limit and no scope sees all keys and the statistics")
    func noScope() throws {
        let query = GrepQuery("v").restricted(to: nil, maxConcurrent: 1)
        let (hits, summary) = try Self.run(query, on: Self.cluster(Self.own + Self.others))
        #expect(hits.count == 11)
        #expect(summary.bytesSearched > 0)
    }

    @Test("the owner that takes over from a silent one applies the scope")
    func failover() throws {
        let cluster = Self.cluster(Self.own + Self.others)
        cluster.isolated = [1]
        var query = GrepQuery("v").restricted(to: Self.scope)
        query.consistency = .one
        let (hits, _) = try Self.run(query, on: cluster)
        #expect(hits.map(\.key) == Self.own)
    }

    @Test("a required version counts only for a key in scope", arguments: ["z", "team/1"])
    func requiredVersion(key: String) throws {
        var query = GrepQuery("v").restricted(to: Self.scope)
        let later = GrepvineVersion(clock: HybridTimestamp(TestNode.start + .seconds(1)), origin: 8)
        query.atLeast = [GrepQuery.KeyVersion(GrepvineKey(key), later)]
        let (_, summary) = try Self.run(query, on: Self.cluster(Self.own + Self.others))
        #expect(summary.reasons == (key == "z" ? [] : [.stale]))
    }

    @Test("a scope is encoded between nodes, and never in a client's request")
    func encoding() throws {
        let plain = GrepQuery("v")
        func encoded(_ query: GrepQuery) -> [UInt8] {
            GrepOpenMessage(partitions: PartitionSet(Partition.all), after: nil, query: query)
                .encoded()
        }
        for scope in [Self.scope, KeyScope([]), .matching("a?", "[b]*")] {
            let query = plain.restricted(to: scope)
            #expect(Request.grep(query).encoded() == Request.grep(plain).encoded())
            let bytes = encoded(query)
            #expect(
                bytes.withUnsafeBytes { GrepOpenMessage(decoding: $0.bytes) }?.query.scope == scope)
            for length in bytes.indices {
                #expect(
                    bytes[..<length].withUnsafeBytes { GrepOpenMessage(decoding: $0.bytes) } == nil)
            }
        }
        #expect(encoded(plain.restricted(to: nil, maxConcurrent: 1)) == encoded(plain))
    }

    @Test("a grep above a user's limit is refused until one of that user's greps ends")
    func concurrency() {
        let test = Self.cluster(Self.own).nodes[0]
        func failure(_ user: String, session: UInt64) -> GrepvineError.Code? {
            let query = GrepQuery("v").restricted(to: nil, user: user, maxConcurrent: 2)
            let id = RequestID(session: session, number: 1)
            test.node.effects = []
            test.node.handle(.request(.grep(query), id, deadline: nil), at: test.now)
            for case .reply(.failure(let failure), id) in test.effects { return failure.code }
            return nil
        }
        #expect((1...3).map { failure("ann", session: $0) } == [nil, nil, .rateLimited])
        #expect(failure("bob", session: 4) == nil)
        test.node.handle(.sessionClosed(1), at: test.now)
        #expect(failure("ann", session: 5) == nil)
    }
}
