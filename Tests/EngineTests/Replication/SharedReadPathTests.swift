import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Read-only commands whose owners agree")
struct SharedReadPathTests {
    private static let data = [
        ["SET", "text", "value"], ["SET", "empty", ""], ["SET", "expiring", "v", "EX", "90"],
        ["SET", "large", String(repeating: "x", count: 40_000)],
        ["SET", "larger", String(repeating: "y", count: 50_000)],
        ["HSET", "hash", "a", "1", "", "", "c", "3"], ["HSET", "escaped", "a\tb", "c\nd\\"],
        ["HSET", "mixed", "a", "1", "b", "2"], ["HEXPIRE", "mixed", "60", "FIELDS", "1", "a"],
        ["HSET", "fields", "a", "1"], ["HEXPIRE", "fields", "60", "FIELDS", "1", "a"],
        ["SADD", "set", "", "m", "n"], ["SADD", "tabs", "a\tb"], ["RPUSH", "list", "a", "b"],
    ]
    private static let keys = Set(data.map { $0[1] }).sorted() + ["missing"]

    private func filledCluster(owners: Int = 3) -> ThreeNodeCluster {
        let cluster = ThreeNodeCluster(owners: owners)
        for command in Self.data { _ = cluster.call([command]) }
        return cluster
    }

    @Test(
        "a read replies as it does in a transaction", .long,
        arguments: [
            "HGETALL", "HKEYS", "HVALS", "SMEMBERS", "HLEN", "LLEN", "GET", "MGET", "STRLEN",
            "TYPE",
            "EXISTS", "PTTL", "EXPIRETIME",
        ], ["2", "3"])
    func sameAsTransaction(name: String, version: String) {
        let cluster = filledCluster()
        _ = cluster.call([["HELLO", version]])
        let expected = Self.keys.map { key in
            let reply = cluster.call([["MULTI"], [name, key], ["EXEC"]]).reply
            return String(
                decoding: reply.utf8.dropFirst("+OK\r\n+QUEUED\r\n*1\r\n".utf8.count), as: UTF8.self
            )
        }
        #expect(cluster.call(Self.keys.map { [name, $0] }).reply == expected.joined())
    }

    @Test("the reads of a pipeline share one frame and the reply buffer")
    func shared() {
        let cluster = filledCluster()
        let commands = [
            ["MGET", "text", "missing", "list"], ["HGETALL", "hash"], ["TTL", "empty"],
        ]
        _ = cluster.client.send(commands.flatMap { TestRedisClient.command($0) })
        let frames = cluster.exchange()
        #expect(frames[.versionBatch] == 1)
        let buffered = cluster.nodes[0].node.context.replies.connections.replies.count
        #expect(buffered == 5)
        let hash = TestRedisClient.command(["a", "1", "", "", "c", "3"])
        #expect(
            cluster.client.proceed()
                == "*3\r\n$5\r\nvalue\r\n$-1\r\n$-1\r\n" + String(decoding: hash, as: UTF8.self)
                + ":-1\r\n")
    }

    @Test("replies keep their order behind a slower command", arguments: [2, 3])
    func order(owners: Int) {
        let cluster = filledCluster(owners: owners)
        let commands =
            [
                ["INCR", "counter"], ["MGET", "large", "text", "larger", "text"],
                ["HKEYS", "mixed"],
            ]
            + [["EXISTS", "set", "missing", "list"], ["SET", "text", "new"], ["MGET", "text"]]
        let values = TestRedisClient.command([Self.data[3][2], "value", Self.data[4][2], "value"])
        let expected =
            ":1\r\n" + String(decoding: values, as: UTF8.self)
            + "*2\r\n$1\r\na\r\n$1\r\nb\r\n:2\r\n+OK\r\n*1\r\n$3\r\nnew\r\n"
        var reply = cluster.call(commands).reply
        // Through a node that does not own the keys, later commands wait for each block.
        for _ in 0..<3 where !cluster.client.session.isIdle || cluster.client.unread > 0 {
            reply += cluster.call([]).reply
        }
        #expect(reply == expected)
    }

    @Test("MGET with more keys than the reply queue holds is one array", arguments: [1025, 2100])
    func manyKeys(count: Int) {
        let cluster = filledCluster()
        let keys = (1..<count).map { "k\($0)" } + ["text"]
        let expected = String(repeating: "$-1\r\n", count: count - 1) + "$5\r\nvalue\r\n"
        let reply = cluster.call([["MGET"] + keys]).reply + cluster.call([]).reply
        #expect(reply == "*\(count)\r\n" + expected)
    }

    @Test("HGETALL leaves out a field that has expired")
    func expiredField() {
        let cluster = filledCluster()
        cluster.advance(.seconds(61))
        #expect(cluster.call([["HGETALL", "mixed"]]).reply == "*2\r\n$1\r\nb\r\n$1\r\n2\r\n")
    }
}
