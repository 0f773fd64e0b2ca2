import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineNodeCore
@testable import GrepvineQueries
@testable import NodeTestSupport

extension ThreeNodeCluster {
    /// Sends space-separated commands that are joined by `;`, and returns the last line or array of
    /// their replies. Time passes only while no frame is in flight.
    @discardableResult
    func complete(_ lines: String, by other: TestRedisClient? = nil) -> String {
        let client = other ?? client
        var reply = ""
        for line in lines.split(separator: ";") {
            reply = client.send(
                TestRedisClient.command(line.split(separator: " ").map(String.init)))
            for _ in 0..<1000 where !client.session.isIdle {
                if exchange().isEmpty { advance(.milliseconds(20)) }
                reply += client.proceed()
            }
        }
        _ = exchange()
        return reply
    }
}

@Suite("FLUSHDB in a cluster (C8)", .long)
struct FlushDatabaseTests {
    private static func liveKeys(_ cluster: ThreeNodeCluster) -> [Int] {
        cluster.nodes.map { test in
            Partition.all.reduce(0) { $0 + test.node.store.liveKeysOfAllDatabases(in: $1) }
        }
    }

    @Test(
        "a flush removes the keys that the client's node has missed, in its databases only",
        arguments: [
            ("FLUSHDB", 0, 1), ("SELECT 1;FLUSHDB", 1, 0), ("MULTI;FLUSHDB;EXEC", 0, 1),
            ("MULTI;FLUSHALL;EXEC", 0, 0), ("EVAL redis.call('flushall') 0", 0, 0),
            ("EVAL redis.call('del',unpack(redis.call('keys','*'))) 0", 0, 1),
        ])
    func laggingOwner(_ commands: String, _ inZero: Int, _ inOne: Int) {
        let cluster = ThreeNodeCluster()
        for key: GrepvineKey in ["a", "@db1/a"] { cluster.store(key, on: [1, 2]) }
        #expect(!cluster.complete(commands).hasPrefix("-"))
        #expect(cluster.complete("SELECT 0;EXISTS a") == ":\(inZero)\r\n")
        #expect(cluster.complete("SELECT 1;EXISTS a") == ":\(inOne)\r\n")
    }

    /// Counter-example: All members report that database 1 is empty. A client writes its first key.
    /// The second phase then flushes that key too. In a cache this is an eviction, but elsewhere it
    /// is a lost write.
    @Test("the first key of another database survives if it is written during FLUSHDB")
    func concurrentWrite() {
        let cluster = ThreeNodeCluster()
        cluster.store("a", on: [0, 1, 2])
        #expect(cluster.client.call("FLUSHDB") == "")
        cluster.store("@db1/a", on: [1, 2])
        #expect(cluster.call([]).reply == "+OK\r\n")
        #expect(cluster.complete("EXISTS a") == ":0\r\n")
        #expect(Self.liveKeys(cluster)[1...] == [1, 1])
    }

    @Test("in a cache, FLUSHDB runs as FLUSHALL if no other database has keys", arguments: [0, 1])
    func cache(database: Int) {
        let cluster = ThreeNodeCluster { $0.limits.eviction = .s3fifo }
        cluster.store(GrepvineKey(DatabaseKeyPrefix.prefix(database) + [97]), on: [0, 1, 2])
        let (reply, frames) = cluster.call([["SELECT", "\(database)"], ["FLUSHDB"]])
        #expect(reply == "+OK\r\n+OK\r\n" && frames[.flush] == 4 && frames[.keys] == nil)
        #expect(Self.liveKeys(cluster) == [0, 0, 0])
    }

    @Test(
        "in a cache, FLUSHDB keeps a key of another database", arguments: [[0, 1], [1, 2], [2]])
    func cacheWithOtherDatabase(holders: [Int]) {
        let cluster = ThreeNodeCluster { $0.limits.eviction = .s3fifo }
        cluster.store("a", on: [0, 1, 2])
        cluster.store("@db1/a", on: holders)
        #expect(cluster.complete("FLUSHDB") == "+OK\r\n")
        #expect(cluster.complete("EXISTS a") == ":0\r\n")
        #expect(holders.allSatisfy { Self.liveKeys(cluster)[$0] == 1 })
        #expect(cluster.call([["INCR", "n"]]).reply == ":1\r\n", "promises have resumed")
    }

    @Test("FLUSHDB fails if only a lagging owner replies, and needs no more than a quorum")
    func withoutQuorum() {
        let cluster = ThreeNodeCluster()
        cluster.store("a", on: [1, 2])
        cluster.isolated = [1, 2]
        let reply = cluster.complete("FLUSHDB")
        #expect(reply.hasPrefix("-") && reply.hasSuffix("; nothing was written\r\n"))
        let other = ThreeNodeCluster()
        other.store("a", on: [1, 2])
        other.isolated = [1]
        #expect(other.complete("FLUSHDB") == "+OK\r\n")
        #expect(Self.liveKeys(other) == [0, 1, 0])
    }

    @Test("FLUSHALL fails at a node whose clock is too far behind the acknowledged writes")
    func laggingClock() {
        let cluster = ThreeNodeCluster()
        for test in cluster.nodes[1...] {
            let clock = HybridTimestamp(test.now.wall + .seconds(60))
            _ = test.node.withReplica { $1.clock.observe(clock, at: clock.wall) }
        }
        #expect(cluster.complete("SET k v", by: TestRedisClient(cluster.nodes[1])) == "+OK\r\n")
        #expect(cluster.complete("FLUSHALL").contains("too few owners replied"))
        #expect(cluster.value(of: "k", at: 1) == "v")
    }

    @Test("FLUSHDB succeeds while each of the other owners recovers a different partition")
    func recoveringOwners() throws {
        let cluster = ThreeNodeCluster()
        cluster.store("a", on: [0, 1, 2])
        for index in 1...2 {
            let test = cluster.nodes[index]
            let topology = try #require(test.topology)
            let id = test.node.id
            var states = PartitionStates()
            states.adopt(topology, as: id)
            states.beginRecovery(of: Partition.all[index])
            test.node.replica.partitions = states
        }
        #expect(cluster.complete("FLUSHDB") == "+OK\r\n")
        #expect(Self.liveKeys(cluster) == [0, 0, 0])
    }

    @Test("in cluster mode, a flush covers the slots of all masters", arguments: [false, true])
    func clusterMode(isInBlock: Bool) {
        let cluster = ThreeNodeCluster { $0.respMode = .cluster }
        for key: GrepvineKey in ["a", "@db1/a"] { cluster.store(key, on: [0, 1, 2]) }
        #expect(cluster.complete(isInBlock ? "MULTI;FLUSHDB;EXEC" : "FLUSHDB").hasSuffix("+OK\r\n"))
        #expect(Self.liveKeys(cluster) == [1, 1, 1])
    }

    @Test("a listing is complete if a partition has more keys than a page", arguments: [2, 3])
    func largePartition(owners: Int) {
        let cluster = ThreeNodeCluster(owners: owners)
        let count = LocalKeyPage.maxKeys + 500
        for number in 0..<count { cluster.store(GrepvineKey("{tag}\(number)"), on: [1, 2]) }
        for number in 0..<100 { cluster.store(GrepvineKey("other \(number)"), on: [1, 2]) }
        #expect(cluster.complete("MULTI;DBSIZE;EXEC") == "*1\r\n:\(count + 100)\r\n")
    }

    @Test("FLUSHDB empties a cluster whose memory is full")
    func fullMemory() {
        let cluster = ThreeNodeCluster { $0.limits.maxMemory = 1 << 20 }
        let name = String(repeating: "k", count: 400)
        var number = 0
        while cluster.complete("SET \(name)\(number) \(name)") == "+OK\r\n" { number += 1 }
        #expect(number > 100)
        #expect(cluster.complete("FLUSHDB") == "+OK\r\n")
        #expect(Self.liveKeys(cluster) == [0, 0, 0])
    }
}
