import GrepvineDistCore
import GrepvineFrontends
import GrepvineStorage
import Testing

@testable import GrepvineEngine
@testable import NodeTestSupport

/// One node keeps every list in one value, and another one in pieces of some lines. Redis clients
/// cannot tell them apart.
@Suite("Lists in pieces")
struct LongListTests {
    private static func face(piece: Int) -> TestFace {
        TestFace(TestNode { $0.limits.chunkSize = piece })
    }

    private static let script =
        "redis.call('lpush', KEYS[1], 'a', 'b') return redis.call('lrange', KEYS[2], 1, 5)"

    /// Commands about the keys `a` and `b`, most of which make them longer.
    private static func command(_ number: Int, _ dice: inout SeededGenerator) -> [String] {
        let (key, other) = Bool.random(using: &dice) ? ("a", "b") : ("b", "a")
        func element() -> String { "job \(Int.random(in: 0..<60, using: &dice))\n" }
        func place() -> String { "\(Int.random(in: -90...90, using: &dice))" }
        func count() -> String { "\(Int.random(in: 1...20, using: &dice))" }
        func side() -> String { Bool.random(using: &dice) ? "LEFT" : "RIGHT" }
        let choices: [[String]] = [
            ["RPUSH", key, element(), "new \(number)", element()], ["LPUSH", key, element()],
            ["LPUSH", key] + (0..<9).map { "many \(number + $0)" }, ["RPUSHX", key, element()],
            ["RPUSH", key] + (0..<12).map { "more \(number + $0)" }, ["LPUSHX", key, "x", "y"],
            ["LPOP", key], ["RPOP", key], ["LPOP", key, count()], ["RPOP", key, count()],
            ["LLEN", key], ["LRANGE", key, place(), place()], ["LRANGE", key, "0", "-1"],
            ["LINDEX", key, place()], ["LREM", key, "1", element()], ["LSET", key, place(), "set"],
            ["LINSERT", key, "BEFORE", element(), "in"], ["LPOS", key, element(), "COUNT", "0"],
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
        if Int.random(in: 0..<200, using: &dice) == 0 { return ["DEL", key] }
        return choices.randomElement(using: &dice)!
    }

    @Test("answer like others, whatever is done to them", arguments: 1...6 as ClosedRange<UInt64>)
    func sameAnswers(seed: UInt64) {
        var dice = SeededGenerator(seed: seed)
        let (plain, pieces) = (Self.face(piece: 1 << 20), Self.face(piece: 64))
        var mostPieces = 0
        for number in 0..<1500 {
            // Some come as a pipeline or as a transaction.
            let isTransaction = Int.random(in: 0..<12, using: &dice) == 0
            let count = Int.random(in: 0..<4, using: &dice) == 0 ? 5 : 1
            var bytes = isTransaction ? TestFace.command(["MULTI"]) : []
            var words: [[String]] = []
            for _ in 0..<count {
                words.append(Self.command(number, &dice))
                bytes += TestFace.command(words.last!)
            }
            if isTransaction { bytes += TestFace.command(["EXEC"]) }
            let (expected, found) = (plain.finish(bytes), pieces.finish(bytes))
            guard expected == found else {
                Issue.record("\(number): \(words)\n\(expected)\n\(found)")
                return
            }
            mostPieces = max(mostPieces, pieces.test.pieces)
        }
        #expect(mostPieces > 20 && plain.test.pieces == 0)
    }

    @Test("a write to a long list is as short as one to a short list")
    func shortWrites() {
        let face = Self.face(piece: 1 << 10)
        let job = String(repeating: "j", count: 99)
        for _ in 0..<200 {
            _ = face.complete(["LPUSH", "queue"] + Array(repeating: job, count: 50))
        }
        #expect(face.complete(["LLEN", "queue"]) == ":10000\r\n")
        let key = Key("queue")
        let partition = Partition(of: key)
        #expect(face.test.node.replica.valueLength(of: key, partition) < 60_000)
        for _ in 0..<10_000 { #expect(face.complete(["RPOP", "queue"]) == "$99\r\n\(job)\r\n") }
        #expect(face.complete(["RPOP", "queue"]) == "$-1\r\n")
        #expect(face.test.pieces == 0)
    }

    @Test("cutting a long list to a length reads and writes its ends")
    func cuts() {
        let face = Self.face(piece: 1 << 10)
        for number in 0..<400 {
            _ = face.complete(["LPUSH", "log"] + (0..<5).map { "entry \(number * 5 + $0)" })
            _ = face.complete(["LTRIM", "log", "0", "999"])
        }
        #expect(face.complete(["LLEN", "log"]) == ":1000\r\n")
        #expect(face.complete(["LINDEX", "log", "-1"]) == "$10\r\nentry 1000\r\n")
        let before = face.test.written
        _ = face.complete(["LTRIM", "log", "1", "997"])
        #expect(face.test.written - before < 5_000)
    }

    @Test(
        "the pieces of a list go with it",
        arguments: [["DEL", "queue"], ["SET", "queue", "x"], ["PEXPIRE", "queue", "20"]])
    func lostPieces(end: [String]) {
        let face = Self.face(piece: 64)
        _ = face.complete(["RPUSH", "queue"] + (0..<500).map { "job \($0)" })
        _ = face.complete(["RPUSH", "other"] + (0..<500).map { "job \($0)" })
        let both = face.test.pieces
        #expect(both > 20)
        _ = face.complete(end)
        face.test.advance(.seconds(40))
        #expect(face.test.pieces == both / 2)
        #expect(face.complete(["LRANGE", "other", "498", "-1"]).contains("job 499"))
    }
}

extension TestFace {
    /// Sends commands, and looks until all are answered.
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
    var pieces: Int { node.replica.store.chunks }

    /// Bytes of all records that were ever stored, as long as nothing is cleaned.
    fileprivate var written: Int {
        node.replica.store.statistics.liveBytes + node.replica.store.statistics.deadBytes
    }
}
