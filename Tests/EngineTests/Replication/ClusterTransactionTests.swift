import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Transactions on three nodes")
struct ClusterTransactionTests {
    private static func block(_ commands: [[String]]) -> [UInt8] {
        ([["MULTI"]] + commands + [["EXEC"]]).flatMap(TestRedisClient.command)
    }

    /// Delivers frames and advances time until the clients are idle. Returns their output.
    private static func finish(_ clients: [TestRedisClient], in cluster: ThreeNodeCluster)
        -> [String]
    {
        var output = clients.map { _ in "" }
        for _ in 0..<10_000 where clients.contains(where: { $0.unread > 0 || !$0.session.isIdle }) {
            _ = cluster.exchange()
            for (index, client) in clients.enumerated() { output[index] += client.proceed() }
            cluster.advance(.milliseconds(1))
        }
        _ = cluster.exchange()
        return output
    }

    private static func call(_ command: [String], in cluster: ThreeNodeCluster) -> String {
        cluster.client.send(TestRedisClient.command(command))
            + finish([cluster.client], in: cluster)[0]
    }

    /// Delivers the first node's frames to the second node only, until `condition` holds. Replies
    /// arrive one round at a time.
    private static func step(_ cluster: ThreeNodeCluster, until condition: () -> Bool) throws {
        cluster.isolated = [2]
        for round in 0..<100 where !condition() {
            cluster.delayed = round % 2 == 0 ? (1, 0) : (0, 1)
            _ = cluster.exchange()
        }
        try #require(condition())
    }

    @Test("blocks from all nodes on the same keys all commit, one after another")
    func contention() {
        let cluster = ThreeNodeCluster()
        let clients = cluster.nodes.map { TestRedisClient($0) }
        let blocks = Array(repeating: Self.block([["INCR", "a"], ["INCR", "b"]]), count: 20)
        let first = clients.map { $0.send(blocks.joined()) }
        let lines = zip(first, Self.finish(clients, in: cluster)).map(+).joined()
            .split(separator: "\r\n")
        let counts = lines.filter { $0.hasPrefix(":") }
        #expect(counts.count == 120)
        #expect(
            stride(from: 0, to: counts.count - 1, by: 2).allSatisfy { counts[$0] == counts[$0 + 1] }
        )
        #expect(cluster.value(of: "b", at: 1) == "60")
    }

    @Test("a command that needs a chunk can share a Paxos round with a script")
    func scriptBeforeChunkRead() {
        let cluster = ThreeNodeCluster { $0.limits.chunkSize = 256 }
        let fields = (0..<200).flatMap { ["field\($0)", "value\($0)"] }
        #expect(Self.call(["HSET", "h"] + fields, in: cluster) == ":200\r\n")
        // The proposer's own command occupies a round, so the others share the next one.
        let commands = [
            ["HSET", "h", "field0", "new"],
            ["EVAL", "return redis.call('hlen', KEYS[1])", "1", "h"], ["HGET", "h", "field7"],
        ]
        let clients = [
            TestRedisClient(cluster.nodes[1]), cluster.client, TestRedisClient(cluster.nodes[2]),
        ]
        let first = zip(clients, commands).map { $0.send(TestRedisClient.command($1)) }
        let replies = zip(first, Self.finish(clients, in: cluster)).map(+)
        #expect(replies == [":0\r\n", ":200\r\n", "$6\r\nvalue7\r\n"])
    }

    @Test("a block whose watched key is written meanwhile publishes only if it commits")
    func abortAfterConflict() {
        let cluster = ThreeNodeCluster()
        let subscriber = TestRedisClient(cluster.nodes[1])
        let writer = TestRedisClient(cluster.nodes[2])
        _ = subscriber.call("SUBSCRIBE", "c")
        #expect(Self.call(["WATCH", "k"], in: cluster) == "+OK\r\n")
        // The first attempt has run, and waits for the second node's number of subscribers.
        cluster.delayed = (1, 0)
        var reply = cluster.client.send(
            Self.block([["SET", "k", "1"], ["PUBLISH", "c", "sent"]]))
        _ = cluster.exchange()
        cluster.advance(.milliseconds(2))
        _ = writer.call("SET", "k", "2")
        _ = cluster.exchange()
        cluster.delayed = nil
        let start = cluster.nodes[0].now.instant
        let output = Self.finish([cluster.client, writer, subscriber], in: cluster)
        // Neither client may wait for the recovery of an intent.
        #expect(cluster.nodes[0].now.instant - start < .milliseconds(500))
        reply += output[0]
        let isPublished = (output[2] + subscriber.proceed()).contains("sent")
        #expect(isPublished != reply.hasSuffix("*-1\r\n"))
    }

    @Test("a new attempt of a block starts without the messages of the previous one")
    func messagesOfEarlierAttempt() throws {
        let cluster = ThreeNodeCluster()
        _ = TestRedisClient(cluster.nodes[1]).call("SUBSCRIBE", "c")
        _ = cluster.client.send(Self.block([["SET", "k", "1"], ["PUBLISH", "c", "sent"]]))
        func attemptWithMessages() -> RunningTransaction? {
            cluster.nodes[0].node.transactions.transactions.values.first {
                !$0.attempt.messages.isEmpty
            }
        }
        // Deliver one direction at a time, to stop between the block's execution and its commit.
        for round in 0..<10 where attemptWithMessages() == nil {
            cluster.delayed = round % 2 == 0 ? (1, 0) : (0, 1)
            _ = cluster.exchange()
        }
        let run = try #require(attemptWithMessages())
        run.attempt.intents = nil
        run.endAttempt()
        #expect(run.attempt.messages.isEmpty)
    }

    @Test("a transaction commits although plain writes keep overtaking its prepares")
    func plainWrites() {
        let cluster = ThreeNodeCluster()
        let writers = cluster.nodes[1...].map { TestRedisClient($0) }
        for writer in writers { #expect(writer.call("CONSISTENCY", "ONE") == "+OK\r\n") }
        var reply = cluster.client.call("MSET", "a", "new", "b", "new")
        for _ in 0..<500 where reply.isEmpty {
            for writer in writers {
                for _ in 0..<4 { _ = writer.call("SET", "a", "plain") }
            }
            _ = cluster.exchange()
            reply += cluster.client.proceed()
            cluster.advance(.milliseconds(1))
        }
        #expect(reply == "+OK\r\n")
    }

    @Test("a delete that fails leaves its other keys as they were", arguments: ["DEL", "UNLINK"])
    func failedDelete(name: String) {
        let cluster = ThreeNodeCluster()
        #expect(Self.call(["SET", "a", "kept"], in: cluster) == "+OK\r\n")
        #expect(Self.call([name, "a", ""], in: cluster).hasPrefix("-ERR"))
        #expect(Self.call(["GET", "a"], in: cluster) == "$4\r\nkept\r\n")
    }

    @Test("a transaction with more keys than one step writes all of them", .long)
    func manyKeys() {
        let cluster = ThreeNodeCluster()
        let keys = (0..<RunningTransaction.maxStepKeys + 10).map { "k\($0)" }
        #expect(Self.call(["MSET"] + keys.flatMap { [$0, "v"] }, in: cluster) == "+OK\r\n")
        #expect(keys.allSatisfy { cluster.value(of: $0, at: 1) == "v" })
    }

    @Test(
        "the owners complete an MSET whose node fails after it commits, even days later", .long,
        arguments: [(1, 0), (3 << 20, 0), (1, 3)])
    func recovery(size: Int, days: Int) throws {
        let cluster = ThreeNodeCluster()
        let value = String(repeating: "v", count: size)
        _ = cluster.client.call("MSET", "a", value, "b", value, "c", value)
        try Self.step(cluster) {
            cluster.nodes[0].node.transactions.transactions.values.contains(where: \.isCommitted)
        }
        #expect(cluster.value(of: "a", at: 1) == nil)
        cluster.isolated = [0]
        cluster.delayed = nil
        for node in cluster.nodes[1...] {
            node.node.handle(.linkDown(cluster.nodes[0].node.id), at: node.now)
        }
        for node in cluster.nodes where days > 0 {
            node.pause(for: .seconds(days * 86_400))
            node.learnTime()
        }
        for _ in 0..<50 where cluster.value(of: "c", at: 2) == nil {
            cluster.advance(.milliseconds(100))
            _ = cluster.exchange()
        }
        #expect(
            ["a", "b", "c"].map { cluster.value(of: $0, at: 2)?.utf8.count } == [size, size, size])
    }

    @Test("a transaction that has loaded many chunks is given more time, also when it is retried")
    func manyChunks() throws {
        let cluster = ThreeNodeCluster()
        let fields = (0..<300).flatMap { ["f\($0)", String(repeating: "x", count: 1000)] }
        #expect(Self.call(["HSET", "h"] + fields, in: cluster) == ":300\r\n")
        func large() -> RunningTransaction? {
            cluster.nodes[0].node.transactions.transactions.values.first(where: \.isLarge)
        }
        _ = cluster.client.send(Self.block([["HKEYS", "h"], ["SET", "k", "v"]]))
        try Self.step(cluster) { large() != nil }
        let retried = try #require(large())
        retried.attempt.intents = nil
        retried.endAttempt()
        #expect(retried.isLarge)
    }

    @Test("a read waits for the transaction that has locked its key")
    func readWaits() throws {
        let cluster = ThreeNodeCluster()
        _ = cluster.client.call("MSET", "a", "new", "b", "new")
        try Self.step(cluster) { !cluster.nodes[1].node.replica.promises.isEmpty }
        cluster.isolated = []
        cluster.delayed = (0, 1)
        let reader = TestRedisClient(cluster.nodes[1])
        #expect(reader.call("GET", "b") == "")
        _ = cluster.exchange()
        #expect(reader.proceed() == "")
        cluster.delayed = nil
        #expect(Self.finish([cluster.client, reader], in: cluster)[1] == "$3\r\nnew\r\n")
    }

    @Test("on full nodes a transaction that adds data is refused and blocks no key")
    func fullNodes() {
        let cluster = ThreeNodeCluster { $0.limits.maxMemory = 4 << 20 }
        let value = String(repeating: "v", count: 50_000)
        var number = 0
        var reply = "+OK\r\n"
        while reply == "+OK\r\n", number < 100 {
            number += 1
            reply = Self.call(["MSET", "a\(number)", value, "b\(number)", value], in: cluster)
        }
        #expect(reply.hasPrefix("-OOM") && reply.contains("nothing was written"))
        #expect(Self.call(["EXISTS", "a\(number)", "b\(number)"], in: cluster) == ":0\r\n")
        #expect(Self.call(["RENAME", "a1", "c1"], in: cluster) == "+OK\r\n")
        #expect(Self.call(["DEL", "c1", "b1"], in: cluster) == ":2\r\n")
    }

    /// Counter-example: A and B report their clocks, and the flush takes the timestamp 10. Before
    /// it arrives, an `APPEND` reads the old value under ballot 20. The flush drops the value, and
    /// the round writes it back.
    @Test("a command that runs during FLUSHALL does not write back what the flush deletes")
    func flushDuringCommand() {
        let cluster = ThreeNodeCluster()
        #expect(Self.call(["HSET", "h", "old", "1"], in: cluster) == ":1\r\n")
        // The second and third node report their clocks, and the limit does not reach them yet.
        _ = cluster.client.call("FLUSHALL")
        cluster.isolated = [2]
        cluster.delayed = (1, 0)
        _ = cluster.exchange()
        cluster.nodes[0].node.handle(.linkDown(cluster.nodes[2].node.id), at: cluster.nodes[0].now)
        cluster.isolated = []
        cluster.delayed = (0, 1)
        _ = cluster.exchange()
        cluster.advance(.milliseconds(10))
        let writer = TestRedisClient(cluster.nodes[1])
        _ = writer.call("HSET", "h", "new", "1")
        _ = cluster.exchange()
        cluster.delayed = nil
        #expect(Self.finish([cluster.client, writer], in: cluster) == ["+OK\r\n", ":1\r\n"])
        #expect(cluster.value(of: "h", at: 1)?.contains("old") == false)
    }
}

extension TransactionID: ExpressibleByIntegerLiteral {
    package init(integerLiteral value: UInt64) { self.init(rawValue: value) }
}

@Suite("The queue of a node's transactions")
struct TransactionQueueTests {
    @Test("transactions with a common key start in order, and others start at once")
    func order() {
        var queue = TransactionQueue()
        queue.add(1, keys: ["a"], weight: 1)
        queue.add(2, keys: ["a", "b"], weight: 2)
        queue.add(3, keys: ["b"], weight: 1)
        queue.add(4, keys: ["c"], weight: 1)
        let started = [queue.takeReady(), queue.takeReady(), queue.takeReady()]
        #expect(started == [1, 4, nil])
        let unblocked = [queue.remove(2), queue.remove(1)]
        #expect(unblocked == [[3], []])
    }

    @Test("followers share a key with their leader and wait for no transaction outside the group")
    func followers() {
        var queue = TransactionQueue()
        let keys: [[GrepvineKey]] = [
            ["a", "b"], ["x"], ["a", "c"], ["c"], ["b"], ["b", "x"], ["b"], ["a"],
        ]
        for (id, keys) in zip(1..., keys) {
            queue.add(TransactionID(rawValue: UInt64(id)), keys: keys, weight: 1)
        }
        let started = [queue.takeReady(), queue.takeReady()]
        #expect(started == [1, 2])
        func followers(atMost limit: Int, except refused: TransactionID? = nil) -> [TransactionID] {
            var accepted: [TransactionID] = []
            queue.forEachFollower(of: 1, atMost: limit) {
                if $0 != refused { accepted.append($0) }
                return $0 != refused
            }
            return accepted
        }
        #expect(followers(atMost: 10) == [3, 8, 5])
        #expect(followers(atMost: 10, except: 3) == [5])
        #expect(followers(atMost: 2) == [3, 5])
    }

    @Test("a key that takes the slot of another one inherits nothing")
    func reusedSlot() {
        var queue = TransactionQueue()
        queue.add(1, keys: ["a"], weight: 1)
        queue.remove(1)
        queue.add(2, keys: ["b"], weight: 1)
        #expect(!queue.contains("a") && queue.contains("b"))
        queue.add(3, keys: ["a"], weight: 1)
        let started = [queue.takeReady(), queue.takeReady(), queue.takeReady()]
        #expect(started == [2, 3, nil])
    }

    @Test("a heavy transaction waits for other heavy ones, and a light one passes it")
    func weight() {
        var queue = TransactionQueue()
        queue.add(1, keys: ["a"], weight: 50_000)
        queue.add(2, keys: ["b"], weight: 100)
        var started = [queue.takeReady(), queue.takeReady()]
        queue.add(3, keys: ["c"], weight: 1)
        started.append(queue.takeReady())
        queue.remove(1)
        started.append(queue.takeReady())
        #expect(started == [1, nil, 3, 2])
    }
}
