import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Eviction of keys with an expiry")
struct VolatileEvictionTests {
    @Test("keys without an expiry displace the cache, and then fill the memory (E1)", .long)
    func filling() {
        let test = TestNode {
            $0.limits.maxMemory = 4 << 20
            $0.limits.eviction = .volatileS3fifo
            $0.limits.valueCompression = .off
        }
        test.advance(.milliseconds(200))
        let client = TestRedisClient(test)
        let value = String(repeating: "x", count: 4000)
        _ = client.call("SET", "kept", value, "EX", "1000")
        _ = client.call("PERSIST", "kept")
        for key in 0..<1500 {
            #expect(client.call("SET", "c\(key)", value, "EX", "1000").hasPrefix("+OK"))
        }
        #expect(client.call("EXISTS", "c0").hasPrefix(":0"))
        let stored = (0..<1050).filter { client.call("SET", "k\($0)", value).hasPrefix("+OK") }
        #expect((600..<1050).contains(stored.count))
        #expect(stored.allSatisfy { client.call("EXISTS", "k\($0)").hasPrefix(":1") })
        #expect(client.call("SET", "more", value).hasPrefix("-OOM"))
        #expect(client.call("DEL", "kept").hasPrefix(":1"))
        #expect(client.call("CONFIG", "GET", "maxmemory-policy").contains("volatile-s3fifo"))
        let hasHistory = test.node.store.hasEvicted
        #expect(!hasHistory)
    }

    private func makeCluster() -> ThreeNodeCluster {
        let cluster = ThreeNodeCluster {
            $0.limits.maxMemory = 4 << 20
            $0.limits.eviction = .volatileS3fifo
        }
        cluster.run(for: .seconds(2))
        _ = cluster.call([["SET", "key", "cached", "EX", "1000"]])
        return cluster
    }

    @Test("a transaction displaces only keys that have an expiry", arguments: [true, false])
    func transaction(expires: Bool) {
        let cluster = makeCluster()
        let value = String(repeating: "x", count: 20_000)
        let expiry: [String] = expires ? ["EX", "1000"] : []
        for key in 0..<200 { _ = cluster.call([["SET", "k\(key)", value] + expiry]) }
        let pairs = (0..<25).map { "m\($0) \(value)" }.joined(separator: " ")
        let reply = cluster.complete("MSET " + pairs)
        #expect(reply.hasPrefix(expires ? "+OK" : "-OOM"))
    }

    /// Fills the memory with keys that have no expiry.
    private func displace(in cluster: ThreeNodeCluster) {
        let value = String(repeating: "x", count: 4000)
        for key in 0..<930 { _ = cluster.call([["SET", "k\(key)", value]]) }
        let isEvicted = cluster.nodes[0].node.store.find(GrepvineKey("key"))?.isTombstone
        #expect(isEvicted == true)
    }

    @Test("an eviction loses against an earlier write that only one replica holds (E1)")
    func writeAtOne() throws {
        let cluster = makeCluster()
        let version = cluster.nodes[2].node.store.find(GrepvineKey("key"))?.version
        let record = Record(
            key: GrepvineKey("key"), version: try #require(version).successor(salt: 0),
            value: Array("kept".utf8))
        _ = merge(record, into: cluster.nodes[2].node)
        displace(in: cluster)
        cluster.isolated = [1]
        var reply = cluster.call([["GET", "key"]]).reply
        cluster.run(for: .seconds(1)) { reply += cluster.client.proceed() }
        #expect(reply == "$4\r\nkept\r\n")
    }

    @Test("read repair spreads an eviction below the purge horizon, whose notice was lost (R2)")
    func readRepair() throws {
        let cluster = makeCluster()
        let key = GrepvineKey("key")
        cluster.run(for: .milliseconds(300))
        let now = cluster.nodes[0].now.wall
        let partition = Partition(of: key)
        let limit = HybridTimestamp(now + .milliseconds(-100))
        for test in cluster.nodes { test.node.replica.raiseHorizon(of: partition, to: limit) }
        let version = cluster.nodes[0].node.store.find(key)?.version.afterEviction
        var tombstone = Record.tombstone(key, try #require(version))
        tombstone.expiry = now
        _ = merge(tombstone, into: cluster.nodes[0].node)
        #expect(cluster.call([["GET", "key"]]).reply == "$-1\r\n")
        let kept = cluster.nodes.filter { test in
            guard let record = test.node.store.find(key) else { return false }
            return record.isTombstone && !record.isPurgeable(behind: limit)
        }
        #expect(kept.count >= 2)
        tombstone.expiry = nil
        let reply = merge(tombstone, into: cluster.nodes[0].node)
        #expect(reply == .accepted)
    }

    private func merge(_ record: Record, into node: Node) -> WriteCoordinator.Reply {
        node.replica.mergeEncoded(record.encoded(), expected: nil, node.context)
    }

    @Test("all owners follow the eviction of a value below the purge horizon, and keep it (T4)")
    func belowHorizon() {
        let cluster = makeCluster()
        let partition = Partition(of: GrepvineKey("key"))
        cluster.run(for: .milliseconds(300))
        let limit = HybridTimestamp(cluster.nodes[0].now.wall + .milliseconds(-100))
        for test in cluster.nodes {
            _ = test.node.replica.joinPurgeRound(for: partition, upTo: limit)
        }
        displace(in: cluster)
        for test in cluster.nodes {
            let before = test.node.store.recordCount
            #expect(test.node.replica.purge(partition, upTo: limit))
            let purged = before - test.node.store.recordCount
            let isEvicted = test.node.store.find(GrepvineKey("key"))?.isTombstone
            let rejections = test.node.context.metrics.tombstoneGC.rejectedWrites
            #expect(purged == 0 && isEvicted == true && rejections == 0)
        }
    }
}
