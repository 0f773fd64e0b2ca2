import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Operating a full cache")
struct FullCacheOperationTests {
    private static let value = String(repeating: "v", count: 50_000)

    private static func smallNode(_ eviction: NodeEviction) -> TestNode {
        TestNode {
            $0.limits.maxMemory = 4 << 20
            $0.limits.valueCompression = .off
            $0.limits.eviction = eviction
        }
    }

    @Test(
        "an OOM reply names the remedy for the policy",
        arguments: [
            (NodeEviction.noeviction, "; raise --max-memory, delete or expire keys, or run"),
            (NodeEviction.volatileS3fifo, "; only keys with an expiry are evicted"),
        ])
    func remedy(_ eviction: NodeEviction, _ advice: String) {
        let client = TestRedisClient(Self.smallNode(eviction))
        for key in 0..<100 { _ = client.call("SET", "k\(key)", Self.value) }
        for command in ["SET", "APPEND"] {
            let reply = client.call(command, "more", Self.value + Self.value)
            #expect(reply.hasPrefix("-OOM ") && reply.contains(advice))
            #expect(reply.hasSuffix("; nothing was written\r\n"))
        }
    }

    @Test("the remedy for another member's full disk is not eviction")
    func fullDisk() {
        let cluster = ThreeNodeCluster()
        var disk = DiskMetrics()
        disk.fullReason = "no space left on device"
        cluster.nodes[1].node.context.metrics.disk = disk
        cluster.advance(.milliseconds(200))
        _ = cluster.exchange()
        let members = cluster.nodes.map { $0.node.id }
        let remedies = members.map { cluster.nodes[0].node.context.spaceRemedy(for: $0) }
        #expect(remedies.map { $0 == NodeContext.diskRemedy } == [false, true, false])
    }

    @Test("the error for another member without mappings names that limit")
    func outOfMappings() {
        let cluster = ThreeNodeCluster()
        var disk = DiskMetrics()
        disk.isOutOfMappings = true
        cluster.nodes[1].node.context.metrics.disk = disk
        cluster.advance(.milliseconds(200))
        _ = cluster.exchange()
        let message = cluster.nodes[0].node.context.outOfSpace(on: cluster.nodes[1].node.id).message
        #expect(message.contains("vm.max_map_count") && !message.contains("max-memory"))
    }

    @Test("a full node delays a burst of deletes of absent keys, and refuses none", .long)
    func deletesOfAbsentKeys() {
        let client = TestRedisClient(Self.smallNode(.noeviction))
        for key in 0..<100 { _ = client.call("SET", "k\(key)", Self.value) }
        // Their tombstones take twice the room that there is for them.
        let count = 4000
        let padding = String(repeating: "x", count: 150)
        let deletes = (0..<count).flatMap { TestRedisClient.command(["DEL", "\(padding)\($0)"]) }
        var replies = client.send(deletes)
        let other = TestRedisClient(client.test, id: 10)
        #expect(!client.session.isIdle && other.call("DEL", "k0") == ":1\r\n")
        for _ in 0..<300 where client.unread > 0 || !client.session.isIdle {
            client.test.advance(.milliseconds(100))
            replies += client.proceed()
        }
        let isComplete = replies == String(repeating: ":0\r\n", count: count)
        #expect(isComplete, "\(replies.suffix(300))")
    }

    @Test("CONFIG SET does not turn on eviction while another member has spilled values")
    func spilledValues() {
        let cluster = ThreeNodeCluster()
        cluster.nodes[0].node.context.peers.all[0].report?.hasSpilledValues = true
        let reply = cluster.client.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
        #expect(reply.hasPrefix("-ERR") && reply.contains("spilled to disk"))
    }

    @Test(
        "a read counts once in the cluster, and only an owner samples a miss",
        arguments: ["ONE", "QUORUM", "ALL"], [2, 3])
    func countsOnce(level: String, owners: Int) {
        let cluster = ThreeNodeCluster(owners: owners)
        _ = cluster.call([["SET", "k", "v"]])
        _ = cluster.call([["CONSISTENCY", level], ["GET", "k"], ["GET", "a"], ["GET", "b"]])
        var expected = ReadCounts()
        expected.hits = 1
        expected.misses = 2
        expected.sampledMisses = owners == 3 ? 2 : 0
        let counts = cluster.nodes.map { $0.node.recentReads }
        #expect(counts == [expected, ReadCounts(), ReadCounts()])
    }

    @Test("reads leave the window after five minutes")
    func window() {
        var window = ReadWindow()
        var totals = ReadCounts()
        for second in 0...1000 {
            totals.hits = UInt64(second)
            totals.misses = UInt64(min(second, 700))
            window.tick(totals, at: Instant.start + .seconds(second))
        }
        let recent = window.recent(of: totals)
        #expect(recent.hits == 300 && recent.misses == 0)
    }
}
