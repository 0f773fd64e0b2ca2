import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

/// Compares a node that stores each collection in one value with a node that splits collections
/// into small chunks. Replies may differ only in the order of unordered results.
@Suite("Chunked hashes, sets, sorted sets and streams", .long)
struct ChunkedTableTests {
    private static func client(chunkSize: Int) -> TestRedisClient {
        TestRedisClient(TestNode { $0.limits.chunkSize = chunkSize })
    }

    private static let script =
        "redis.call('hset', KEYS[1], ARGV[1], 'x') return redis.call('hget', KEYS[1], ARGV[2])"

    /// Returns a random command on the keys `a` and `b`, biased towards growing the collections.
    ///
    /// - Parameter time: The milliseconds part of new stream entry IDs.
    private static func command(
        _ type: String, at time: Int, _ random: inout SeededGenerator
    ) -> [String] {
        let (key, other) = Bool.random(using: &random) ? ("a", "b") : ("b", "a")
        func number(_ bound: Int = 40) -> String { "\(Int.random(in: 0..<bound, using: &random))" }
        func name() -> String { number(50) == "7" ? "" : "name\t\(number(150))\n" }
        func end() -> String { (Bool.random(using: &random) ? "(" : "") + number() }
        func id() -> String { number(time + 1) + (Bool.random(using: &random) ? "-1" : "") }
        let choices: [[String]]
        switch type {
        case "hash":
            choices = [
                ["HSET", key, name(), "v", name(), number()], ["HSET", key, name(), number()],
                ["HSET", key] + (0..<24).map { _ in number(300) }, ["HMGET", key, name(), name()],
                ["HGET", key, name()], ["HDEL", key, name(), name()], ["HLEN", key],
                ["HSETNX", key, name(), "n"], ["HINCRBY", key, name(), "2"], ["HGETALL", key],
                ["HKEYS", key], ["HEXISTS", key, name()], ["HSET", key, "odd", "x", "y"],
                ["HGETDEL", key, "FIELDS", "2", name(), name()], ["TYPE", key], ["GET", key],
                ["HEXPIRE", key, "900", "FIELDS", "1", name()], ["HTTL", key, "FIELDS", "1", "a"],
                ["RENAME", key, other], ["COPY", key, other, "REPLACE"], ["LPUSH", key, "x"],
                ["EVAL", script, "1", key, name(), name()], ["EXPIRE", key, "100"], ["TTL", key],
            ]
        case "set":
            choices = [
                ["SADD", key, name(), name()], ["SADD", key] + (0..<24).map { _ in number(400) },
                ["SREM", key, name(), number(400)], ["SISMEMBER", key, name()], ["SCARD", key],
                ["SMISMEMBER", key, name(), number()], ["SMEMBERS", key],
                ["SINTERCARD", "2", "a", "b"],
                ["SMOVE", key, other, name()], ["SUNIONSTORE", key, key, other], ["PERSIST", key],
            ]
        case "stream":
            let add = ["XADD", key, "\(time)-*", name(), "entry \(time)"]
            choices = [
                add, add, add, ["XADD", key, "MAXLEN", number(200), "\(time)-*", "a", name()],
                ["XRANGE", key, id(), "+", "COUNT", number()], ["XRANGE", key, "(" + id(), id()],
                ["XREVRANGE", key, "+", "-", "COUNT", "3"], ["XREVRANGE", key, id(), id()],
                ["XDEL", key, id(), id(), id()], ["XLEN", key], ["XTRIM", key, "MINID", id()],
                ["XREAD", "COUNT", number(), "STREAMS", "a", "b", id(), id()], ["TYPE", key],
                ["XGROUP", "CREATE", key, "g", id()], ["XINFO", "GROUPS", key], ["DUMP", key],
                ["XREADGROUP", "GROUP", "g", "me", "COUNT", number(), "STREAMS", key, ">"],
                ["XREADGROUP", "GROUP", "g", "me", "STREAMS", key, "0"], ["XPENDING", key, "g"],
                ["XACK", key, "g", id(), id()], ["XAUTOCLAIM", key, "g", "you", "0", id()],
                ["XCLAIM", key, "g", "you", "0", id(), id(), "FORCE"], ["XSETID", key, id()],
                ["RENAME", key, other], ["COPY", key, other, "REPLACE"], ["GET", key],
                ["XREAD", "STREAMS", key, "+"], ["EXPIRE", key, "100"], ["TTL", key],
            ]
        default:
            choices = [
                ["ZADD", key, number(), name(), number(), name()], ["ZINCRBY", key, "1.5", name()],
                ["ZADD", key] + (0..<12).flatMap { _ in [number(), number(400)] },
                ["ZADD", key, "GT", "CH", number(), name()], ["ZREM", key, name(), number(400)],
                ["ZSCORE", key, name()], ["ZCARD", key], ["ZRANK", key, name()], ["ZPOPMIN", key],
                ["ZREVRANK", key, name(), "WITHSCORE"], ["ZPOPMAX", key, number(5)],
                ["ZRANGE", key, number(), number(90), "WITHSCORES"], ["ZRANGE", key, "0", "-1"],
                ["ZREVRANGE", key, "0", number()], ["ZRANGEBYSCORE", key, end(), end()],
                ["ZRANGEBYSCORE", key, "-inf", "+inf", "LIMIT", number(), number()],
                ["ZREVRANGEBYSCORE", key, "+inf", end(), "LIMIT", "0", number()],
                ["ZRANGE", key, end(), "+inf", "BYSCORE", "LIMIT", "1", "9"],
                ["ZCOUNT", key, end(), end()], ["ZREMRANGEBYSCORE", key, end(), number(3)],
                ["ZREMRANGEBYRANK", key, "0", number(3)], ["ZREMRANGEBYRANK", key, "-2", "-1"],
                ["ZUNIONSTORE", key, "2", key, other], ["BZPOPMIN", key, other, "1"],
                ["ZRANGEBYLEX", key, "-", "+"], ["ZMPOP", "2", key, other, "MAX"],
            ]
        }
        if Int.random(in: 0..<200, using: &random) == 0 { return ["DEL", key] }
        return choices.randomElement(using: &random)!
    }

    private static let unordered: Set = ["HGETALL", "HKEYS", "SMEMBERS"]

    @Test(
        "chunked and unchunked collections give the same replies",
        arguments: ["hash", "set", "sorted set", "stream"], [1, 2] as [UInt64])
    func sameReplies(type: String, seed: UInt64) {
        var random = SeededGenerator(testSeed: seed)
        let plain = Self.client(chunkSize: 1 << 20)
        let chunked = Self.client(chunkSize: 64)
        var maxChunks = 0
        for number in 0..<900 {
            // Some commands are sent as a pipeline or a transaction.
            let isTransaction = Int.random(in: 0..<12, using: &random) == 0
            let count = Int.random(in: 0..<4, using: &random) == 0 ? 5 : 1
            var bytes = isTransaction ? TestRedisClient.command(["MULTI"]) : []
            var arguments: [[String]] = []
            for _ in 0..<count {
                arguments.append(Self.command(type, at: number, &random))
                bytes += TestRedisClient.command(arguments.last!)
            }
            if isTransaction { bytes += TestRedisClient.command(["EXEC"]) }
            var replies = [plain.finish(bytes), chunked.finish(bytes)]
            if arguments.contains(where: { Self.unordered.contains($0[0]) }) {
                replies = replies.map { $0.split(separator: "\r\n").sorted().joined() }
            }
            guard replies[0] == replies[1] else {
                Issue.record("\(number): \(arguments)\n\(replies[0])\n\(replies[1])")
                return
            }
            maxChunks = max(maxChunks, chunked.test.chunks)
        }
        #expect(maxChunks > 2 && plain.test.chunks == 0)
    }

    @Test("updating a chunked sorted set changes few chunks, and DEL removes them all")
    func shortWrites() {
        let client = Self.client(chunkSize: 1 << 10)
        for start in stride(from: 0, to: 20_000, by: 500) {
            let pairs = (start..<start + 500).flatMap { ["\($0 % 977)", "player:\($0)"] }
            _ = client.finish(TestRedisClient.command(["ZADD", "board"] + pairs))
        }
        let key = GrepvineKey("board")
        let partition = Partition(of: key)
        #expect(client.test.node.replica.valueLength(of: key, partition) < 80_000)
        #expect(client.complete(["ZCARD", "board"]) == ":20000\r\n")
        #expect(client.complete(["ZSCORE", "board", "player:19999"]).contains("459"))
        let count = client.test.chunks
        _ = client.complete(["ZINCRBY", "board", "1", "player:5"])
        #expect(abs(client.test.chunks - count) < 4)
        _ = client.complete(["DEL", "board"])
        client.test.advance(.seconds(120))
        #expect(client.test.chunks == 0)
    }

    @Test("a chunked stream keeps a small root record, and trimming frees its chunks")
    func longStream() {
        let client = Self.client(chunkSize: 1 << 10)
        let add = ["XADD", "log", "*", "message", "something has happened"]
        for _ in 0..<100 {
            let commands = (0..<200).flatMap { _ in TestRedisClient.command(add) }
            _ = client.finish(commands)
        }
        #expect(client.complete(["XLEN", "log"]) == ":20000\r\n")
        let key = GrepvineKey("log")
        let partition = Partition(of: key)
        #expect(client.test.node.replica.valueLength(of: key, partition) < 20_000)
        let count = client.test.chunks
        #expect(count > 100)
        _ = client.complete(["XADD", "log", "MAXLEN", "1000", "*", "a", "b"])
        #expect(client.complete(["XLEN", "log"]) == ":1000\r\n")
        let range = client.complete(["XRANGE", "log", "-", "+"])
        #expect(range.ranges(of: "message").count == 999)
        client.test.advance(.seconds(120))
        #expect(client.test.chunks < count / 10)
        _ = client.complete(["XTRIM", "log", "MAXLEN", "0"])
        client.test.advance(.seconds(120))
        #expect(client.test.chunks == 0)
    }

    @Test("commands on a corrupt chunked value reply or fail, and reads leave it unchanged")
    func hostileRecords() {
        var random = SeededGenerator(testSeed: 5)
        let records = [
            "\t2\n\ta.0-1\t3\t20\t0\n\tb.1-2\t4\t30\t99999\n\tc.2-3\t7\t50\ta\t5\n",
            "\t1\n\ta.0-1\t3\t20+10\t0\n0 2 4\nf\t1\n",
            "\t1\n\ta.0-1\t3\t20+6\t0\n\tc.2-3\t7\t50+10\ta\t5\n2 2 0\n0 0 4\nb\t2\n",
        ]
        let types: [(GrepvineContentType, [[String]])] = [
            (
                .chunkedHash,
                [["hset", "f", "v"], ["hget", "f"], ["hgetall"], ["hdel", "a", "b"]]
            ),
            (.chunkedSet, [["sadd", "f", "v"], ["spop", "3"], ["smembers"], ["sscan", "7"]]),
            (
                .chunkedSortedSet,
                [
                    ["zadd", "1", "f", "2", "a"], ["zrem", "a", "b"], ["zrange", "0", "-1"],
                    ["zrank", "a"], ["zcount", "1", "9"], ["zpopmin", "9"], ["zadd", "7", "a"],
                ]
            ),
            (
                .chunkedStream,
                [
                    ["xadd", "*", "a", "b"], ["xrange", "-", "+"], ["xdel", "1-1", "9-1"],
                    ["xrevrange", "+", "-", "COUNT", "2"], ["xtrim", "MAXLEN", "4"], ["xlen"],
                    ["xtrim", "MINID", "5"], ["xadd", "MAXLEN", "3", "*", "a", "b"],
                ]
            ),
        ]
        let stream = "\t2\t1\n\ta.0-1\t3\t20\t1-1\n\tb.1-2\t4\t30\t5-1\n@gone\t1\n9-1\ta\n"
        var errors = 0
        var successes = 0
        for round in 0..<8000 {
            var bytes = Array((round % 4 == 3 ? stream : records[round / 16 % 3]).utf8)
            for _ in 0..<(round / 4 % 4) {
                let index = Int.random(in: 0..<bytes.count, using: &random)
                switch Int.random(in: 0..<3, using: &random) {
                case 0: bytes[index] = [9, 10, 48, 57, 97].randomElement(using: &random)!
                case 1: bytes.remove(at: index)
                default: bytes.insert(contentsOf: bytes[index...].prefix(9), at: index)
                }
            }
            let (type, commands) = types[round % 4]
            var value: StoredValue? = StoredValue(bytes, type)
            // The chunks are empty or hold unrelated data.
            var chunks: [[UInt8]: [UInt8]] = [:]
            for name in RootRecord.chunkNames(in: bytes) {
                let texts = ["", "a\t5\n", "f\nb\t2\nc", "1-1\ta\n5-1\tb\n"]
                chunks[name] = Array(texts.randomElement(using: &random)!.utf8)
            }
            value?.chunks = ChunkCache(chunks)
            var mayHaveChanged = false
            for _ in 0..<4 {
                let arguments = commands.randomElement(using: &random)!.map { Array($0.utf8) }
                let command = AtomicCommand(arguments)
                let reply = command.apply(
                    to: &value, .init(now: .init(milliseconds: 9), maxValueSize: 1 << 20))
                if case .error = reply { errors += 1 } else { successes += 1 }
                if command.mayWrite { mayHaveChanged = true }
                if !mayHaveChanged { #expect(value?.bytes == bytes, "round \(round)") }
            }
        }
        #expect(errors > 0, "some corruption is detected")
        #expect(successes > 0, "some values are valid enough to reach the commands")
    }

    @Test(
        "a scan returns every element that exists throughout it",
        arguments: ["SSCAN", "HSCAN", "ZSCAN"])
    func scan(command: String) {
        let client = Self.client(chunkSize: 64)
        let names = (0..<300).map { "name:\($0)" }
        let add = ["SSCAN": "SADD", "HSCAN": "HSET", "ZSCAN": "ZADD"][command]!
        let arguments = names.flatMap {
            command == "SSCAN" ? [$0] : command == "HSCAN" ? [$0, "1"] : ["1", $0]
        }
        _ = client.finish(TestRedisClient.command([add, "all"] + arguments))
        var cursor = "0"
        var found = Set<String>()
        var calls = 0
        repeat {
            let lines = client.finish(
                TestRedisClient.command([command, "all", cursor, "COUNT", "20"])
            )
            .split(separator: "\r\n").map(String.init)
            cursor = lines[2]
            found.formUnion(lines.filter { $0.hasPrefix("name:") })
            calls += 1
            // Other elements are added during the scan.
            let other = command == "ZSCAN" ? ["1", "other:\(calls)"] : ["other:\(calls)", "x"]
            _ = client.finish(TestRedisClient.command([add, "all"] + other))
        } while cursor != "0"
        #expect(found.isSuperset(of: names))
        #expect(calls > 5)
    }
}
