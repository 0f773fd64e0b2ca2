import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineNodeCore
@testable import GrepvineServices
@testable import NodeTestSupport

@Suite("Limits and parsing of Redis commands")
struct RedisLimitTests {
    private let client = TestRedisClient(TestNode())

    @Test(
        "a channel name that does not fit in a message between nodes is rejected",
        arguments: [
            ("SUBSCRIBE", 65_536), ("PSUBSCRIBE", 65_536), ("SSUBSCRIBE", 65_529),
            ("PUBSUB NUMSUB", 65_536), ("PUBSUB SHARDCHANNELS", 65_529),
        ])
    func longChannel(_ command: String, _ length: Int) {
        let name = String(repeating: "c", count: length)
        #expect(client.run("\(command) \(name)").hasPrefix("-ERR channel name is \(length) bytes"))
        #expect(!client.run("\(command) \(name.dropLast())").hasPrefix("-"))
    }

    @Test("the names of a client's subscriptions are limited in total", .long)
    func subscriptions() {
        var subscriptions = Subscriptions()
        let name = [UInt8](repeating: 1, count: Subscriptions.maxNameBytes - 1)
        subscriptions.add(.channel, [2], of: 1)
        subscriptions.add(.pattern, name, of: 1)
        #expect(!subscriptions.hasRoom(for: [3], of: 1))
        subscriptions.remove(.pattern, name, of: 1)
        #expect(subscriptions.hasRoom(for: name, of: 1))
    }

    @Test("only ASCII letters spell a keyword", arguments: ["\u{17f}tore", "\u{17f}TORE"])
    func keywords(_ word: String) {
        #expect(client.run("SORT a \(word) b") == "-ERR syntax error\r\n")
        #expect(client.run("\u{212a}EYS *").hasPrefix("-ERR unknown command"))
    }

    @Test(
        "a stored result stays in the selected database",
        arguments: ["SORT a STORE x STORE b", "GEORADIUS a 1 1 9 km STOREDIST b"])
    func store(_ line: String) {
        _ = client.run("SELECT 1", "GEOADD a 1 1 7", line)
        #expect(client.run("EXISTS b", "SELECT 0", "EXISTS b") == ":1\r\n+OK\r\n:0\r\n")
    }

    @Test("a command that its database prefix makes too large does not affect the next")
    func prefix() {
        let client = TestRedisClient(TestNode { $0.limits.maxValueSize = 70_000 })
        let key = String(repeating: "k", count: 70_000)
        #expect(client.run("SELECT 1", "GET \(key)").hasPrefix("+OK\r\n-ERR"))
        #expect(client.run("SET a 1", "SELECT 0", "EXISTS a").hasSuffix(":0\r\n"))
    }

    @Test("a command that waits for the reply queue keeps its database, as do those behind it")
    func waitingPrefixedCommand() {
        let lines = [
            ["SET", "a", "0"], ["SELECT", "1"], ["SET", "a", "1"],
            ["EXISTS"] + Array(repeating: "a", count: 3000), ["GET", "a"], ["SELECT", "0"],
            ["GET", "a"],
        ]
        var replies = client.send(lines.flatMap(TestRedisClient.command))
        for _ in 0..<100 where client.unread > 0 { replies += client.proceed() }
        #expect(replies == "+OK\r\n+OK\r\n+OK\r\n:3000\r\n$1\r\n1\r\n+OK\r\n$1\r\n0\r\n")
    }

    @Test("CLIENT REPLY OFF discards all of a reply with more parts than the queue holds")
    func suppressedLongReply() {
        let lines = [
            ["CLIENT", "REPLY", "OFF"], ["MGET"] + Array(repeating: "a", count: 3000),
            ["CLIENT", "REPLY", "ON"],
        ]
        var replies = client.send(lines.flatMap(TestRedisClient.command))
        for _ in 0..<100 where client.unread > 0 { replies += client.proceed() }
        #expect(replies == "+OK\r\n")
    }

    @Test("a command that repeats an element cannot build a reply of any size")
    func repeatedElement() {
        let large = String(repeating: "x", count: 100_000)
        _ = client.run("SADD set \(large)", "SET text \(large)")
        func repeated(_ text: String) -> String { String(repeating: " " + text, count: 3000) }
        let error = "-ERR reply exceeds the limit of \(256 << 20) bytes\r\n"
        let refused = [
            client.run("SRANDMEMBER set -3000"), client.run("SORT set ALPHA" + repeated("GET #")),
            client.run("MULTI", "MGET" + repeated("text"), "EXEC"),
        ].map { $0.hasSuffix(error) }
        #expect(refused == [true, true, true])
        _ = client.run("RPUSH list" + repeated("1"))
        #expect(client.run("SORT list" + repeated("GET #")).hasPrefix("-ERR the inputs count"))
    }
}
