import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineNodeCore
@testable import GrepvineServices
@testable import NodeTestSupport

@Suite("Removing data from full nodes", .long)
struct FullNodeRemovalTests {
    /// One node or three, with a collection under `key` and no space for another byte.
    private final class FullNodes {
        private let cluster: ThreeNodeCluster?
        let client: TestRedisClient

        init(count: Int, type: String, elements: Int) {
            let configure: (inout NodeConfiguration) -> Void = {
                $0.limits.maxMemory = 512 << 10
                $0.limits.chunkSize = 2 << 10
            }
            cluster = count == 1 ? nil : ThreeNodeCluster(configure)
            client = cluster?.client ?? TestRedisClient(TestNode(configure))
            for commands in Self.commands(creating: type, elements) { _ = call([commands]) }
            for size in [20_000, 2000, 200, 1] {
                let value = String(repeating: "f", count: size)
                for number in 0... where call([["SET", "\(size):\(number)", value]]) != "+OK\r\n" {
                    break
                }
            }
        }

        private static func commands(creating type: String, _ count: Int) -> [[String]] {
            let numbers = (1...count).map(String.init)
            let padded = numbers.map(element)
            switch type {
            case "list": return [["RPUSH", "key"] + padded]
            case "set": return [["SADD", "key"] + padded]
            case "hash": return [["HSET", "key"] + zip(numbers, padded).flatMap { [$0, $1] }]
            case "zset": return [["ZADD", "key"] + zip(numbers, padded).flatMap { [$0, $1] }]
            default: return numbers.map { ["XADD", "key", "\($0)-1", "f", element($0)] }
            }
        }

        func call(_ commands: [[String]]) -> String {
            if let cluster { return cluster.call(commands).reply }
            var reply = client.send(commands.flatMap(TestRedisClient.command))
            while client.unread > 0 || !client.session.isIdle { reply += client.proceed() }
            return reply
        }
    }

    private static func element(_ number: String) -> String {
        number + String(repeating: "x", count: 200)
    }

    private static let removals: [(type: String, commands: [[String]])] = [
        (
            "list",
            Array(repeating: ["LPOP", "key"], count: 12) + [
                ["EXPIRE", "key", "1000"], ["RPOP", "key"], ["BLPOP", "key", "1"],
                ["LMPOP", "1", "key", "RIGHT"], ["LREM", "key", "1", element("15")],
                ["LTRIM", "key", "1", "-2"], ["DEL", "key"],
            ]
        ),
        (
            "hash",
            [
                ["HDEL", "key", "1"], ["HDEL", "key"] + (2...12).map(String.init),
                ["EVAL", "return redis.call('hdel', KEYS[1], '13')", "1", "key"],
                [
                    "EVAL", "redis.call('del', KEYS[2]) return redis.call('hdel', KEYS[1], '14')",
                    "2", "key", "200:0",
                ],
            ]
        ),
        ("set", [["SREM", "key", element("1")], ["SPOP", "key"], ["SPOP", "key", "10"]]),
        (
            "zset",
            [
                ["ZREM", "key", element("5")], ["ZPOPMIN", "key"], ["BZPOPMAX", "key", "1"],
                ["ZREMRANGEBYRANK", "key", "0", "9"],
            ]
        ),
        (
            "stream",
            [
                ["EVAL", "return redis.call('xdel', KEYS[1], '2-1')", "1", "key"],
                ["XDEL", "key", "3-1"], ["XTRIM", "key", "MAXLEN", "5"],
            ]
        ),
    ]

    @Test(
        "every removal succeeds at the memory limit, and new data is still rejected",
        arguments: 0..<5, [(1, 20), (1, 100), (3, 20), (3, 100)])
    func removal(_ index: Int, _ size: (nodes: Int, elements: Int)) {
        let (type, commands) = Self.removals[index]
        let nodes = FullNodes(count: size.nodes, type: type, elements: size.elements)
        let growth = String(repeating: "g", count: 100_000)
        for command in commands {
            let reply = nodes.call([command])
            #expect(!reply.isEmpty && !reply.hasPrefix("-") && reply != ":0\r\n", "\(command[0])")
        }
        #expect(nodes.call([["APPEND", "other", growth]]).hasPrefix("-OOM"))
        let script = "redis.call('del', KEYS[1]) redis.call('append', KEYS[2], ARGV[1])"
        #expect(nodes.call([["EVAL", script, "2", "200:1", "other", growth]]).hasPrefix("-OOM"))
    }

    @Test("a pop succeeds in a pipeline with a push that is rejected", arguments: [1, 3])
    func popBesidePush(_ count: Int) {
        let nodes = FullNodes(count: count, type: "list", elements: 100)
        let push = ["RPUSH", "key", String(repeating: "g", count: 50_000)]
        let reply = nodes.call([push, ["LPOP", "key"], push])
        #expect(reply.hasPrefix("-OOM") && reply.contains(Self.element("1")))
    }

    @Test(
        "a transaction needs log space for two copies of its keys, unless it removes little",
        arguments: [
            (100_000, WriteAdmission.ordinary, 500_000, true), (100_000, .ordinary, 300_000, false),
            (100_000, .removal, 300_000, false), (100, .ordinary, 0, false),
            (100, .removal, 0, true),
        ])
    func logSpace(valueSize: Int, admission: WriteAdmission, freeLog: Int, isGranted: Bool) {
        let test = ThreeNodeCluster().nodes[0]
        var writes = TransactionWrites(creating: ["a", "b"], size: valueSize)
        writes.admission = admission
        let claim = SpaceClaim(writes, test.node.context)
        let id = test.node.id
        let now = test.now.instant
        var reservations = SpaceReservations()
        reservations.record(free: ReplicaSpace(memory: .max, log: freeLog), of: id, now: now)
        let granted = reservations.reserve(claim.need(on: id), on: id, isCurrent: true, now: now)
        #expect(granted == isGranted)
    }

    @Test("a transaction that expands compressed values is applied completely or not at all")
    func expansion() {
        let cluster = ThreeNodeCluster {
            $0.limits.maxMemory = 512 << 10
            $0.limits.valueCompression = .always
            $0.limits.minCompressionBytes = 1
        }
        let keys = (0..<30).map { "key\($0)" }
        for key in keys { _ = cluster.call([["SET", key, String(repeating: "f", count: 20_000)]]) }
        cluster.run(for: .seconds(2))
        func expire(_ count: Int) -> String {
            let commands: [[String]] = keys.prefix(count).map { ["EXPIRE", $0, "1000"] }
            return cluster.call([["MULTI"]] + commands + [["EXEC"]]).reply
        }
        #expect(expire(30).hasSuffix("nothing was written\r\n"))
        #expect(expire(2).hasSuffix("*2\r\n:1\r\n:1\r\n"))
    }

    @Test("a write that is rejected at the memory limit raises no keyspace event")
    func noEvent() {
        let nodes = FullNodes(count: 1, type: "list", elements: 1)
        let subscriber = TestRedisClient(nodes.client.test, id: 77)
        _ = subscriber.call("SUBSCRIBE", "__keyevent@0__:set")
        let reply = nodes.call([["SET", "new", String(repeating: "g", count: 50_000)]])
        nodes.client.test.advance(.milliseconds(200))
        #expect(reply.hasPrefix("-OOM") && subscriber.proceed() == "")
    }
}

extension TransactionWrites {
    /// The writes of a transaction that creates strings of `size` bytes.
    init(creating keys: [GrepvineKey], size: Int) {
        var attempt = TransactionAttempt()
        var changes: [Change] = []
        for key in keys {
            attempt.add(key, under: .zero)
            changes.append((key, StoredValue([UInt8](repeating: 0, count: size))))
        }
        self.init(changes, of: attempt, chunkSize: ChunkedWrite.defaultChunkSize)
    }
}
