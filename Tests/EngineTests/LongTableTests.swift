import GrepvineDataTypes
import GrepvineDistCore
import GrepvineFrontends
import GrepvineStorage
import Testing

@testable import GrepvineEngine
@testable import NodeTestSupport

/// One node keeps every collection in one value, and another one in pieces of some lines. Redis
/// clients cannot tell them apart, but by the order of what has none.
@Suite("Hashes, sets, sorted sets and streams in pieces")
struct LongTableTests {
    private static func face(piece: Int) -> TestFace {
        TestFace(TestNode { $0.limits.chunkSize = piece })
    }

    private static let script =
        "redis.call('hset', KEYS[1], ARGV[1], 'x') return redis.call('hget', KEYS[1], ARGV[2])"

    /// Commands about the keys `a` and `b`, most of which make them longer.
    ///
    /// - Parameter time: names of new entries of streams begin with it.
    private static func command(
        _ type: String, at time: Int, _ dice: inout SeededGenerator
    ) -> [String] {
        let (key, other) = Bool.random(using: &dice) ? ("a", "b") : ("b", "a")
        func number(_ most: Int = 40) -> String { "\(Int.random(in: 0..<most, using: &dice))" }
        func name() -> String { number(50) == "7" ? "" : "name\t\(number(150))\n" }
        func end() -> String { (Bool.random(using: &dice) ? "(" : "") + number() }
        func id() -> String { number(time + 1) + (Bool.random(using: &dice) ? "-1" : "") }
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
                ["ZRANGEBYLEX", key, "-", "(n"], ["ZMPOP", "2", key, other, "MAX"],
            ]
        }
        if Int.random(in: 0..<200, using: &dice) == 0 { return ["DEL", key] }
        return choices.randomElement(using: &dice)!
    }

    private static let unordered: Set = ["HGETALL", "HKEYS", "SMEMBERS"]

    @Test(
        "answer like others, whatever is done to them",
        arguments: ["hash", "set", "sorted set", "stream"], [1, 2] as [UInt64])
    func sameAnswers(type: String, seed: UInt64) {
        var dice = SeededGenerator(seed: seed)
        let (plain, pieces) = (Self.face(piece: 1 << 20), Self.face(piece: 64))
        var mostPieces = 0
        for number in 0..<900 {
            // Some come as a pipeline or as a transaction.
            let isTransaction = Int.random(in: 0..<12, using: &dice) == 0
            let count = Int.random(in: 0..<4, using: &dice) == 0 ? 5 : 1
            var bytes = isTransaction ? TestFace.command(["MULTI"]) : []
            var words: [[String]] = []
            for _ in 0..<count {
                words.append(Self.command(type, at: number, &dice))
                bytes += TestFace.command(words.last!)
            }
            if isTransaction { bytes += TestFace.command(["EXEC"]) }
            var answers = [plain.finish(bytes), pieces.finish(bytes)]
            if words.contains(where: { Self.unordered.contains($0[0]) }) {
                answers = answers.map { $0.split(separator: "\r\n").sorted().joined() }
            }
            guard answers[0] == answers[1] else {
                Issue.record("\(number): \(words)\n\(answers[0])\n\(answers[1])")
                return
            }
            mostPieces = max(mostPieces, pieces.test.pieces)
        }
        #expect(mostPieces > 8 && plain.test.pieces == 0)
    }

    @Test("a change of a long one writes a small part of it, and the pieces go with it")
    func shortWrites() {
        let face = Self.face(piece: 1 << 10)
        for start in stride(from: 0, to: 20_000, by: 500) {
            let pairs = (start..<start + 500).flatMap { ["\($0 % 977)", "player:\($0)"] }
            _ = face.finish(TestFace.command(["ZADD", "board"] + pairs))
        }
        let key = Key("board")
        let partition = Partition(of: key)
        #expect(face.test.node.replica.valueLength(of: key, partition) < 80_000)
        #expect(face.complete(["ZCARD", "board"]) == ":20000\r\n")
        #expect(face.complete(["ZSCORE", "board", "player:19999"]).contains("459"))
        let count = face.test.pieces
        _ = face.complete(["ZINCRBY", "board", "1", "player:5"])
        #expect(abs(face.test.pieces - count) < 4)
        _ = face.complete(["DEL", "board"])
        face.test.advance(.seconds(120))
        #expect(face.test.pieces == 0)
    }

    @Test("adding to a long stream writes a small part of it, and what trimming drops goes")
    func longStream() {
        let face = Self.face(piece: 1 << 10)
        let add = ["XADD", "log", "*", "message", "something has happened"]
        for _ in 0..<100 {
            let commands = (0..<200).flatMap { _ in TestFace.command(add) }
            _ = face.finish(commands)
        }
        #expect(face.complete(["XLEN", "log"]) == ":20000\r\n")
        let key = Key("log")
        let partition = Partition(of: key)
        #expect(face.test.node.replica.valueLength(of: key, partition) < 20_000)
        let count = face.test.pieces
        #expect(count > 100)
        _ = face.complete(["XADD", "log", "MAXLEN", "1000", "*", "a", "b"])
        #expect(face.complete(["XLEN", "log"]) == ":1000\r\n")
        let range = face.complete(["XRANGE", "log", "-", "+"])
        #expect(range.ranges(of: "message").count == 999)
        face.test.advance(.seconds(120))
        #expect(face.test.pieces < count / 10)
        _ = face.complete(["XTRIM", "log", "MAXLEN", "0"])
        face.test.advance(.seconds(120))
        #expect(face.test.pieces == 0)
    }

    @Test("whatever bytes somebody stores as such a value, commands have an answer")
    func hostileRecords() {
        var dice = SeededGenerator(seed: 5)
        let record = "\t2\n\ta.0-1\t3\t20\t0\n\tb.1-2\t4\t30\t99999\n\tc.2-3\t7\t50\ta\t5\n"
        let types: [(ContentType, [[String]])] = [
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
        var answers = 0
        for round in 0..<8000 {
            var bytes = Array((round % 4 == 3 ? stream : record).utf8)
            for _ in 0..<(round / 4 % 4) {
                let place = Int.random(in: 0..<bytes.count, using: &dice)
                switch Int.random(in: 0..<3, using: &dice) {
                case 0: bytes[place] = [9, 10, 48, 57, 97].randomElement(using: &dice)!
                case 1: bytes.remove(at: place)
                default: bytes.insert(contentsOf: bytes[place...].prefix(9), at: place)
                }
            }
            let (type, commands) = types[round % 4]
            var value: StoredValue? = StoredValue(bytes, type)
            // Its pieces are gone, or hold something else.
            for name in ChunkedList.names(in: bytes) {
                let texts = ["", "a\t5\n", "f\nb\t2\nc", "1-1\ta\n5-1\tb\n"]
                value?.loadedChunks[name] = Array(texts.randomElement(using: &dice)!.utf8)
            }
            for _ in 0..<4 {
                let words = commands.randomElement(using: &dice)!.map { Array($0.utf8) }
                _ = AtomicCommand(words).apply(
                    to: &value, .init(now: .init(milliseconds: 9), maxValueSize: 1 << 20))
                value?.missingChunks = []
                answers += 1
            }
        }
        #expect(answers == 32_000)
    }

    @Test("a scan finds what is there all the time", arguments: ["SSCAN", "HSCAN", "ZSCAN"])
    func scan(command: String) {
        let face = Self.face(piece: 64)
        let names = (0..<300).map { "name:\($0)" }
        let add = ["SSCAN": "SADD", "HSCAN": "HSET", "ZSCAN": "ZADD"][command]!
        let words = names.flatMap {
            command == "SSCAN" ? [$0] : command == "HSCAN" ? [$0, "1"] : ["1", $0]
        }
        _ = face.finish(TestFace.command([add, "all"] + words))
        var (cursor, found, calls) = ("0", Set<String>(), 0)
        repeat {
            let lines = face.finish(TestFace.command([command, "all", cursor, "COUNT", "20"]))
                .split(separator: "\r\n").map(String.init)
            cursor = lines[2]
            found.formUnion(lines.filter { $0.hasPrefix("name:") })
            calls += 1
            // Others come and go meanwhile.
            let other = command == "ZSCAN" ? ["1", "other:\(calls)"] : ["other:\(calls)", "x"]
            _ = face.finish(TestFace.command([add, "all"] + other))
        } while cursor != "0"
        #expect(found.isSuperset(of: names))
        #expect(calls > 5)
    }
}
