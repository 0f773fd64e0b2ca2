import GrepvineDistCore
import GrepvineStorage
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("WATCH of a missing key (C9)")
struct WatchMissingKeyTests {
    private static let blocks = ["MULTI;SET a 2;EXEC", "MULTI;SET b 2;EXEC"]
    private static let aborted = "*-1\r\n"
    private static let executed = "*1\r\n+OK\r\n"

    /// Purges the partition of `a` up to a time in the past, as a round of all owners does.
    private static func purge(_ nodes: [TestNode], age: Duration = .zero) {
        let limit = HybridTimestamp(nodes[0].now.wall + (.zero - age))
        for test in nodes {
            _ = test.node.replica.joinPurgeRound(for: Partition(of: "a"), upTo: limit)
            _ = test.node.replica.purge(Partition(of: "a"), upTo: limit)
        }
    }

    private static func flush(_ test: TestNode, upTo limit: HybridTimestamp) {
        _ = test.node.withReplica { $0.flush(upTo: limit, 1, for: NodeID(high: 2, low: 1), $1) }
    }

    /// Counter-example: A client watches a missing key. Another creates and deletes it, and the
    /// tombstone is purged. The key is missing again, so a comparison of versions would let `EXEC`
    /// run.
    @Test(
        "EXEC aborts if the key was deleted or has expired, and its tombstone is purged",
        arguments: ["SET a 1;DEL a", "SET a 1 PX 10"], blocks)
    func purgedInCluster(_ change: String, _ block: String) {
        let cluster = ThreeNodeCluster()
        cluster.complete("WATCH a")
        cluster.complete(change, by: TestRedisClient(cluster.nodes[1]))
        cluster.run(for: .milliseconds(100))
        Self.purge(cluster.nodes)
        #expect(cluster.value(of: "a", at: 0) == nil)
        #expect(cluster.complete(block) == Self.aborted)
        #expect(cluster.complete("WATCH a;" + block) == Self.executed)
    }

    @Test("on a single node, EXEC aborts after tombstone GC has removed the key's last trace")
    func purgedOnSingleNode() {
        let test = TestNode { $0.repair.purgeInterval = .seconds(1) }
        let client = TestRedisClient(test)
        let other = TestRedisClient(test, id: 10)
        _ = client.call("WATCH", "a") + other.call("SET", "a", "1") + other.call("DEL", "a")
        test.advance(.seconds(15))
        let tombstones = test.node.store.statistics.tombstones
        #expect(tombstones == 0)
        _ = client.call("MULTI") + client.call("SET", "a", "2")
        #expect(client.call("EXEC") == Self.aborted)
    }

    @Test("EXEC aborts after a FLUSHALL that the client's node has missed", arguments: blocks)
    func missedFlush(_ block: String) {
        let cluster = ThreeNodeCluster()
        cluster.complete("WATCH a")
        cluster.isolated = [0]
        let other = TestRedisClient(cluster.nodes[1])
        #expect(cluster.complete("SET a 1;FLUSHALL", by: other) == "+OK\r\n")
        cluster.isolated = []
        #expect(cluster.complete(block) == Self.aborted)
    }

    @Test("EXEC aborts if the flush had reached only the client's node at WATCH")
    func earlyFlush() {
        let cluster = ThreeNodeCluster()
        let limit = HybridTimestamp(TestNode.start + .milliseconds(1))
        Self.flush(cluster.nodes[0], upTo: limit)
        cluster.complete("WATCH a")
        cluster.store("a", on: [1, 2])
        for test in cluster.nodes[1...] { Self.flush(test, upTo: limit) }
        #expect(cluster.complete(Self.blocks[0]) == Self.aborted)
    }

    @Test("EXEC aborts if the key was evicted, but not because older keys were")
    func eviction() {
        let cluster = ThreeNodeCluster()
        func evict(age: Duration) {
            let clock = HybridTimestamp(cluster.nodes[0].now.wall + (.zero - age))
            for test in cluster.nodes {
                test.node.replica.mergeEvictionHistory(
                    EvictionList(floor: clock, entries: []), of: Partition(of: "a"), holding: [])
            }
        }
        cluster.complete("WATCH a")
        evict(age: .seconds(5))
        #expect(cluster.complete(Self.blocks[1]) == Self.executed)
        cluster.complete("WATCH a")
        cluster.complete("SET a 1", by: TestRedisClient(cluster.nodes[1]))
        cluster.run(for: .milliseconds(50))
        evict(age: .zero)
        #expect(cluster.value(of: "a", at: 0) == nil)
        #expect(cluster.complete(Self.blocks[1]) == Self.aborted)
    }

    @Test("an earlier FLUSHALL or a purge of older tombstones aborts nothing", arguments: blocks)
    func withoutCause(_ block: String) {
        let cluster = ThreeNodeCluster()
        cluster.complete("FLUSHALL", by: TestRedisClient(cluster.nodes[1]))
        #expect(cluster.complete("WATCH a;WATCH a;" + block) == Self.executed)
        cluster.complete("FLUSHALL")
        cluster.run(for: .seconds(3))
        cluster.complete("WATCH a")
        cluster.run(for: .milliseconds(500))
        Self.purge(cluster.nodes, age: .seconds(2))
        #expect(cluster.complete(block) == Self.executed)
    }
}
