import GrepvineDistCore
import GrepvineSimulation
import GrepvineStorage
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineQueries
@testable import NodeTestSupport

@Suite("Statistics for a prefix")
struct PrefixStatisticsTests {
    private typealias Totals = PrefixStatistics.Totals
    private static let id = RequestID(session: 77, number: 1)

    private static func begin(_ prefix: String, on test: TestNode, deadline: Duration? = nil) {
        let query = StatisticsQuery(prefix: Array(prefix.utf8))
        test.node.handle(.request(.statistics(query), id, deadline: deadline), at: test.now)
    }

    private static func takeResponse(of test: TestNode) -> Response? {
        defer { test.node.effects = [] }
        for case .reply(let response, id) in test.effects { return response }
        return nil
    }

    /// Takes steps until the node has replied with statistics.
    private static func result(of test: TestNode, step: () -> Void) throws -> PrefixStatistics {
        for _ in 0..<1000 {
            step()
            guard let response = takeResponse(of: test) else { continue }
            guard case .statistics(let statistics) = response else {
                throw GrepvineError.notApplied(.badRequest, "\(response)")
            }
            #expect(test.node.pendingWork.keyspaceQueries == 0)
            return statistics
        }
        throw GrepvineError.notApplied(.timedOut, "no statistics")
    }

    private static func statistics(_ prefix: String, on test: TestNode) throws -> PrefixStatistics {
        begin(prefix, on: test)
        return try result(of: test) { test.advance(.milliseconds(2)) }
    }

    /// Stores keys of ten bytes with values of two. Those with `{x}` are all in one partition,
    /// which takes several steps.
    private static func fill(_ test: TestNode, count: Int) {
        let version = GrepvineVersion(clock: HybridTimestamp(test.now.wall), origin: 5)
        for number in 0..<count {
            let key = (number.isMultiple(of: 2) ? "a{x}" : "a/y/") + "\(100_000 + number)"
            let record = Record(key: GrepvineKey(key), version: version, value: [1, 2]).encoded()
            test.change { _ = $0.replica.mergeEncoded(record, expected: nil, $0.context) }
        }
    }

    /// Returns a cluster in which the first node owns nothing, and the others own everything.
    private static func cluster(keys: Int, at level: GrepvineConsistency = .quorum) throws
        -> ThreeNodeCluster
    {
        let cluster = ThreeNodeCluster(owners: 2) { $0.readConsistency = level }
        var draft = TopologyDraft(try #require(cluster.nodes[0].topology))
        draft.settings.version = 1
        cluster.install(draft.build())
        for test in cluster.nodes.dropFirst() { fill(test, count: keys) }
        return cluster
    }

    @Test("only the live keys with the prefix count, by type and with their expiries")
    func totals() throws {
        let test = TestNode()
        let redis = TestRedisClient(test)
        for line in [
            "SET a/1 one", "SET a/2 three EX 100", "SET a/gone x PX 5", "SET a/del x", "DEL a/del",
            "SADD a/s m", "SET b/1 other",
        ] {
            _ = try redis.value(line)
        }
        test.advance(.milliseconds(10))
        let statistics = try Self.statistics("a/", on: test)
        #expect(statistics.isComplete && Set(statistics.types.keys) == [.bytes, .set])
        #expect(statistics.types[.bytes] == Totals(keys: 2, expiringKeys: 1, bytes: 14))
        #expect(try Self.statistics("", on: test).total.keys == 4)
        #expect(try Self.statistics("c", on: test) == PrefixStatistics())
    }

    @Test("a prefix that is longer than those of a listing is compared in full")
    func longPrefix() throws {
        let test = TestNode()
        let stem = String(repeating: "k", count: 300)
        for end in ["a", "b"] { _ = TestRedisClient(test).call("SET", stem + end, "1") }
        #expect(try Self.statistics(stem + "a", on: test).total.keys == 1)
    }

    @Test("a chunked collection is one key, with the bytes of its chunks")
    func chunks() throws {
        let test = TestNode()
        let redis = TestRedisClient(test)
        let element = String(repeating: "e", count: 10_000)
        for _ in 0..<30 { _ = redis.complete(["RPUSH", "list", element]) }
        let chunks = test.node.store.chunks
        #expect(chunks > 1)
        for prefix in ["", "li"] {
            let statistics = try Self.statistics(prefix, on: test)
            #expect(statistics.total.keys == 1)
            #expect((300_000..<450_000).contains(statistics.types[.list]?.bytes ?? 0))
        }
    }

    @Test("a large store is counted exactly, in steps of bounded work")
    func steps() throws {
        let test = TestNode()
        Self.fill(test, count: 40_000)
        Self.begin("", on: test)
        var largest: UInt64 = 0
        let statistics = try Self.result(of: test) {
            let before = test.metrics.listedRecords
            test.advance(.milliseconds(1))
            largest = max(largest, test.metrics.listedRecords - before)
        }
        #expect(statistics.isComplete && statistics.total == Totals(keys: 40_000, bytes: 480_000))
        #expect(largest > 0 && largest < 3 * LocalKeyTotals.maxRecords)
    }

    @Test("no key is counted twice, at whichever step its owner fails", .long)
    func failover() throws {
        let cluster = try Self.cluster(keys: 24_000, at: .one)
        let test = cluster.nodes[0]
        let owner = cluster.nodes[1]
        for replies in 0..<4 {
            Self.begin("", on: test)
            let before = owner.metrics.listedRecords
            for _ in 0..<replies {
                // One request reaches the owner, and then one reply reaches the coordinator.
                for link in [(1, 0), (0, 1)] {
                    cluster.delayed = link
                    _ = cluster.exchange()
                }
            }
            #expect((owner.metrics.listedRecords > before) == (replies > 0))
            cluster.delayed = nil
            cluster.isolated = [1]
            let statistics = try Self.result(of: test) {
                _ = cluster.exchange()
                cluster.advance(.milliseconds(100))
            }
            #expect(statistics.total == Totals(keys: 24_000, bytes: 288_000), "\(replies)")
            #expect(statistics.missingPartitions == 0)
            cluster.isolated = []
        }
    }

    @Test("partitions without an owner that replies are reported", arguments: [false, true])
    func incomplete(isSilent: Bool) throws {
        let cluster = try Self.cluster(keys: 10)
        let test = cluster.nodes[0]
        for other in cluster.nodes.dropFirst() where !isSilent {
            test.node.handle(.linkDown(other.node.id), at: test.now)
        }
        let start = test.now.instant
        Self.begin("a", on: test, deadline: .seconds(1))
        let statistics = try Self.result(of: test) { test.advance(.milliseconds(10)) }
        #expect(statistics.reasons == [isSilent ? .deadline : .unreachable])
        #expect(statistics.missingPartitions == Partition.count && !statistics.isComplete)
        #expect(test.now.instant - start < .seconds(1))
    }

    @Test(
        "a count on replicas that may have missed writes is incomplete only at ONE",
        arguments: [GrepvineConsistency.one, .quorum])
    func stale(level: GrepvineConsistency) throws {
        let cluster = try Self.cluster(keys: 10, at: level)
        for test in cluster.nodes.dropFirst() {
            test.node.replica.partitions.missed.markBehind(
                Partition(number: 3), before: test.now.instant)
        }
        Self.begin("a", on: cluster.nodes[0])
        let statistics = try Self.result(of: cluster.nodes[0]) { _ = cluster.exchange() }
        #expect(
            statistics.reasons == (level == .one ? [.stale] : []) && statistics.total.keys == 10)
    }

    @Test("a peer counts only the keys in the user's scope")
    func scope() throws {
        let cluster = try Self.cluster(keys: 10)
        let test = cluster.nodes[0]
        var query = StatisticsQuery(prefix: [])
        let entry = KeyScope.Entry(pattern: KeyPattern(prefix: Array("a/".utf8)), databases: .all)
        query.restriction = GrepRestriction(scope: KeyScope([entry]), user: "ann")
        test.node.handle(.request(.statistics(query), Self.id, deadline: nil), at: test.now)
        #expect(try Self.result(of: test) { _ = cluster.exchange() }.total.keys == 5)
    }

    private static func top(
        _ query: StatisticsQuery, on test: TestNode, step: () -> Void = {}
    ) throws -> TopKeys {
        test.node.handle(.request(.statistics(query), id, deadline: nil), at: test.now)
        let statistics = try result(of: test) {
            step()
            test.advance(.milliseconds(2))
        }
        return TopKeys(statistics, prefix: query.prefix)
    }

    @Test("top counts each command once, and only within the user's scope")
    func hotKeys() throws {
        let test = TestNode()
        let redis = TestRedisClient(test)
        for line in ["SET a/1 x", "GET a/1", "GET a/1", "SADD a/s member", "SET b x"] {
            _ = try redis.value(line)
        }
        var query = StatisticsQuery(prefix: [], limit: 5)
        let entry = KeyScope.Entry(pattern: KeyPattern(prefix: Array("a/".utf8)), databases: .all)
        query.restriction = GrepRestriction(scope: KeyScope([entry]), user: "ann")
        let top = try Self.top(query, on: test)
        #expect(top.hot.map { $0.share } == [0.75, 0.25])
        #expect(top.largest.map { $0.key.description } == ["a/s", "a/1"])
    }

    @Test("top adds the requests of all nodes, and sizes each key once", arguments: [true, false])
    func clusterTop(includesSizes: Bool) throws {
        let cluster = try Self.cluster(keys: 10)
        for test in cluster.nodes { test.node.context.hotKeys.record(GrepvineKey("z")) }
        for _ in 0..<2 { cluster.nodes[1].node.context.hotKeys.record(GrepvineKey("y")) }
        let query = StatisticsQuery(prefix: [], limit: 5, includesSizes: includesSizes)
        let top = try Self.top(query, on: cluster.nodes[0]) { _ = cluster.exchange() }
        #expect(top.isComplete)
        #expect(top.hot.map { $0.key.description } == ["z", "y"])
        #expect(top.prefixes.map { $0.keys } == (includesSizes ? [5, 5] : []))
    }

    @Test("the requests of a node are limited, and end with their connection")
    func limit() {
        let test = TestNode()
        for _ in 0...KeyspaceQueryCoordinator.maxConcurrentStatistics { Self.begin("", on: test) }
        guard case .failure(let failure)? = Self.takeResponse(of: test) else {
            Issue.record("no failure")
            return
        }
        #expect(failure.code == .overloaded)
        test.node.handle(.sessionClosed(Self.id.session), at: test.now)
        test.advance(.milliseconds(10))
        #expect(test.node.pendingWork.keyspaceQueries == 0 && Self.takeResponse(of: test) == nil)
    }
}
