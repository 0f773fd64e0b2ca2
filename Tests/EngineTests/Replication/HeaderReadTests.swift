import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Commands that describe a string, or read a small part of it")
struct HeaderReadTests {
    /// Returns a cache that has the key `k`. With two owners, the client's node is not one of them.
    private func makeCluster(owners: Int = 3, length: Int = 600) -> ThreeNodeCluster {
        let cluster = ThreeNodeCluster(owners: owners) {
            $0.limits.maxMemory = 4 << 20
            $0.limits.eviction = .s3fifo
        }
        cluster.run(for: .seconds(2))
        _ = cluster.call([["SET", "k", String(repeating: "x", count: length)]])
        return cluster
    }

    @Test("a reset of the partition up to an earlier time does not forget an eviction (E1)")
    func evictionSurvivesReset() throws {
        let node = makeCluster().nodes[0].node
        let key = GrepvineKey("k")
        let clock = try #require(node.store.find("k")?.clock)
        node.withReplica { replica, _ in
            key.bytes.withUnsafeBytes {
                replica.evict($0, replica.store.hash(of: key), upTo: .upperBound(clock))
            }
            replica.reset(Partition(of: key), upTo: HybridTimestamp(rawValue: clock.rawValue - 1))
        }
        let limit = key.bytes.withUnsafeBytes {
            node.store.evictionLimit(of: $0, Partition(of: key))
        }
        #expect(limit == clock)
    }

    @Test(
        "only a command that uses a value counts as a read",
        arguments: [
            ("EXISTS k", false), ("TYPE k", false), ("PTTL k", false), ("STRLEN k", false),
            ("MEMORY USAGE k", false), ("OBJECT ENCODING k", false), ("WATCH k;UNWATCH", false),
            ("MULTI;TYPE k;TTL k;EXEC", false), ("MULTI;TYPE k;GET other;EXEC", false),
            ("EVAL return(redis.call('TTL','k')) 1 k", false),
            ("TOUCH k", true), ("GETBIT k 0", true), ("MULTI;GET k;GET other;EXEC", true),
            ("EVAL return(redis.call('GET','k')) 1 k", true),
        ], [600, 50_000])
    func looking(command: (lines: String, isCounted: Bool), length: Int) {
        let cluster = makeCluster(length: length)
        cluster.complete(command.lines)
        cluster.run(for: .seconds(1))
        #expect(
            cluster.nodes.allSatisfy { ($0.node.store.readCount(of: "k") > 0) == command.isCounted }
        )
    }

    @Test(
        "a small part of a large string does not bring the string from another node",
        arguments: [
            ("GETBIT k 1", ":1"), ("GETRANGE k -2 -1", "$2\r\nxx"), ("BITCOUNT k 0 1", ":8"),
            ("BITPOS k 1", ":1"), ("BITFIELD_RO k GET u8 8", "*1\r\n:120"), ("STRLEN k", ":50000"),
            ("MEMORY USAGE k", ":50059"), ("BITFIELD k GET u8 8", "*1\r\n:120"),
            ("MULTI;GETBIT k 0;GETBIT k 1;GETBIT k 2;EXEC", "*3\r\n:0\r\n:1\r\n:1"),
            ("TYPE k", "+string"), ("EXISTS k other", ":1"), ("OBJECT ENCODING k", "$3\r\nraw"),
        ], [2, 3])
    func smallParts(command: (lines: String, reply: String), owners: Int) {
        let cluster = makeCluster(owners: owners, length: 50_000)
        // A node that is not an owner learns the size of remote values from its first read.
        cluster.complete("GET k")
        let before = cluster.bytesDelivered
        #expect(cluster.complete(command.lines) == command.reply + "\r\n")
        #expect(cluster.bytesDelivered - before < 5000)
    }
}
