import GrepvineDistCore
import GrepvineFrontends
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

/// Compares a node that stores each list in one value with a node that splits lists into small
/// chunks. Redis clients must see no difference.
@Suite("Chunked lists", .long)
struct ChunkedListTests {
    private static func client(chunkSize: Int) -> TestRedisClient {
        TestRedisClient(TestNode { $0.limits.chunkSize = chunkSize })
    }

    private static let script =
        "redis.call('lpush', KEYS[1], 'a', 'b') return redis.call('lrange', KEYS[2], 1, 5)"

    /// Returns a random command on the keys `a` and `b`, biased towards growing the lists.
    private static func command(_ number: Int, _ random: inout SeededGenerator) -> [String] {
        let (key, other) = Bool.random(using: &random) ? ("a", "b") : ("b", "a")
        func element() -> String { "job \(Int.random(in: 0..<60, using: &random))\n" }
        func index() -> String { "\(Int.random(in: -90...90, using: &random))" }
        func count() -> String { "\(Int.random(in: 1...20, using: &random))" }
        func side() -> String { Bool.random(using: &random) ? "LEFT" : "RIGHT" }
        let choices: [[String]] = [
            ["RPUSH", key, element(), "new \(number)", element()], ["LPUSH", key, element()],
            ["LPUSH", key] + (0..<9).map { "many \(number + $0)" }, ["RPUSHX", key, element()],
            ["RPUSH", key] + (0..<12).map { "more \(number + $0)" }, ["LPUSHX", key, "x", "y"],
            ["LPOP", key], ["RPOP", key], ["LPOP", key, count()], ["RPOP", key, count()],
            ["LLEN", key], ["LRANGE", key, index(), index()], ["LRANGE", key, "0", "-1"],
            ["LINDEX", key, index()], ["LREM", key, "1", element()], ["LSET", key, index(), "set"],
            ["LINSERT", key, "BEFORE", element(), "in"], ["LPOS", key, element(), "COUNT", "0"],
            ["LREM", key, "-2", element()], ["LREM", key, "0", element()],
            ["LINSERT", key, "AFTER", element(), ""], ["LREM", key, "0", ""], ["LPOP", key, "0"],
            ["LPOS", key, element(), "RANK", "-2", "COUNT", "2", "MAXLEN", "70"],
            ["LSET", key, index(), String(repeating: "long\t", count: 40)], ["LINDEX", key, "x"],
            ["LTRIM", key, "1", "-2"], ["LTRIM", key, "-70", "-1"], ["RPOPLPUSH", key, other],
            ["LMOVE", key, other, side(), side()], ["LMOVE", key, key, side(), side()],
            ["BLPOP", key, other, "1"], ["LMPOP", "2", key, other, side(), "COUNT", count()],
            ["RENAME", key, other], ["COPY", key, other, "REPLACE"], ["TYPE", key],
            ["SORT", key, "ALPHA", "LIMIT", "0", "5"], ["GET", key], ["EXISTS", key],
            ["EXPIRE", key, "100"], ["TTL", key], ["PERSIST", key], ["DBSIZE"], ["KEYS", "*"],
            ["DUMP", key], ["APPEND", key, "x"], ["HGET", key, "f"],
            ["EVAL", "return redis.call('rpop', KEYS[1])", "1", key],
            ["EVAL", Self.script, "2", key, other],
        ]
        if Int.random(in: 0..<200, using: &random) == 0 { return ["DEL", key] }
        return choices.randomElement(using: &random)!
    }

    @Test(
        "chunked and unchunked lists give the same replies", arguments: 1...6 as ClosedRange<UInt64>
    )
    func sameReplies(seed: UInt64) {
        var random = SeededGenerator(testSeed: seed)
        let plain = Self.client(chunkSize: 1 << 20)
        let chunked = Self.client(chunkSize: 64)
        var chunkedRounds = 0
        for number in 0..<1500 {
            // Some commands are sent as a pipeline or a transaction.
            let isTransaction = Int.random(in: 0..<12, using: &random) == 0
            let count = Int.random(in: 0..<4, using: &random) == 0 ? 5 : 1
            var bytes = isTransaction ? TestRedisClient.command(["MULTI"]) : []
            var commands: [[String]] = []
            for _ in 0..<count {
                commands.append(Self.command(number, &random))
                bytes += TestRedisClient.command(commands.last!)
            }
            if isTransaction { bytes += TestRedisClient.command(["EXEC"]) }
            let expected = plain.finish(bytes)
            let found = chunked.finish(bytes)
            guard expected == found else {
                Issue.record("\(number): \(commands)\n\(expected)\n\(found)")
                return
            }
            if chunked.test.chunks > 1 { chunkedRounds += 1 }
        }
        #expect(chunkedRounds > 150 && plain.test.chunks == 0)
    }

    @Test("the root record of a chunked list stays small and popping frees all chunks")
    func shortWrites() {
        let client = Self.client(chunkSize: 1 << 10)
        let job = String(repeating: "j", count: 99)
        for _ in 0..<200 {
            _ = client.complete(["LPUSH", "queue"] + Array(repeating: job, count: 50))
        }
        #expect(client.complete(["LLEN", "queue"]) == ":10000\r\n")
        let key = GrepvineKey("queue")
        let partition = Partition(of: key)
        #expect(client.test.node.replica.valueLength(of: key, partition) < 60_000)
        for _ in 0..<10_000 { #expect(client.complete(["RPOP", "queue"]) == "$99\r\n\(job)\r\n") }
        #expect(client.complete(["RPOP", "queue"]) == "$-1\r\n")
        #expect(client.test.chunks == 0)
    }

    @Test("LTRIM rewrites only the ends of a chunked list")
    func trims() {
        let client = Self.client(chunkSize: 1 << 10)
        for number in 0..<400 {
            _ = client.complete(["LPUSH", "log"] + (0..<5).map { "entry \(number * 5 + $0)" })
            _ = client.complete(["LTRIM", "log", "0", "999"])
        }
        #expect(client.complete(["LLEN", "log"]) == ":1000\r\n")
        #expect(client.complete(["LINDEX", "log", "-1"]) == "$10\r\nentry 1000\r\n")
        let before = client.test.bytesWritten
        _ = client.complete(["LTRIM", "log", "1", "997"])
        #expect(client.test.bytesWritten - before < 5_000)
    }

    @Test(
        "chunks are removed when their list is deleted, overwritten or expires",
        arguments: [["DEL", "queue"], ["SET", "queue", "x"], ["PEXPIRE", "queue", "20"]])
    func orphanChunks(end: [String]) {
        let client = Self.client(chunkSize: 64)
        _ = client.complete(["RPUSH", "queue"] + (0..<500).map { "job \($0)" })
        _ = client.complete(["RPUSH", "other"] + (0..<500).map { "job \($0)" })
        let both = client.test.chunks
        #expect(both > 20)
        _ = client.complete(end)
        client.test.advance(.seconds(40))
        #expect(client.test.chunks == both / 2)
        #expect(client.complete(["LRANGE", "other", "498", "-1"]).contains("job 499"))
    }
}

extension TestRedisClient {
    /// Sends encoded commands and advances time until all replies have arrived.
    func finish(_ bytes: [UInt8]) -> String {
        var replies = send(bytes)
        while unread > 0 || !session.isIdle {
            test.advance(.milliseconds(1))
            replies += proceed()
        }
        return replies
    }
}

extension TestNode {
    var chunks: Int { node.replica.store.chunks }

    /// The total size in bytes of all records ever stored, provided that no compaction has run.
    fileprivate var bytesWritten: Int {
        node.replica.store.statistics.liveBytes + node.replica.store.statistics.deadBytes
    }
}
