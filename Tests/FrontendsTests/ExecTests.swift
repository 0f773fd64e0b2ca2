import TestSupport
import Testing

@testable import NodeTestSupport

@Suite("Commands inside MULTI")
struct ExecTests {
    private let client = TestRedisClient(TestNode())

    /// Runs the commands, separated by semicolons, as one block and returns EXEC's reply.
    private func exec(_ commands: String) -> String {
        _ = client.call("MULTI")
        for command in commands.split(separator: ";") {
            #expect(
                client.complete(command.split(separator: " ").map(String.init)) == "+QUEUED\r\n")
        }
        return client.complete(["EXEC"]).replacing("\r\n", with: " ")
    }

    @Test("a listing that exceeds its limit fails the block instead of returning a part", .long)
    func oversizedListing() {
        let padding = String(repeating: "k", count: 60_000)
        for number in 0..<600 { _ = client.complete(["SET", "\(number)" + padding, "v"]) }
        #expect(exec("SET a 1;KEYS *").contains("use SCAN"))
        #expect(client.complete(["EXISTS", "a"]) == ":0\r\n")
        let script = "return #redis.call('keys', '*')"
        #expect(client.complete(["EVAL", script, "0"]).contains("use SCAN"))
    }

    @Test("a repeated member is answered each time")
    func repeatedMember() {
        #expect(exec("ZADD z 1 a;ZMSCORE z a a") == "*2 :1 *2 $1 1 $1 1 ")
    }

    @Test(
        "every queued command has its reply at its position",
        arguments: [
            ("SET a 1;CLIENT SETNAME n;CLIENT GETNAME;INCR b", "*4 +OK +OK $1 n :1 "),
            ("CLIENT SETNAME n;UNWATCH", "*2 +OK +OK "),
            ("PUBSUB NUMPAT;INCR a;SPUBLISH c m", "*3 :0 :1 :0 "),
            ("BLPOP a 0;LPOP b 2;GET c", "*3 *-1 *-1 $-1 "),
            ("SET a 1;FLUSHALL;SET b 1;KEYS *", "*4 +OK +OK +OK *1 $1 b "),
            (
                "SET a 1;SELECT 2;RPUSH b x y;KEYS *;BLPOP b 0",
                "*5 +OK +OK :2 *1 $1 b *2 $1 b $1 x "
            ),
            ("EVALSHA 00 0;INCR a", "*2 -NOSCRIPT No matching script. Please use EVAL. :1 "),
            ("SELECT 99;INCR a", "*2 -ERR DB index is out of range :1 "),
        ])
    func replies(commands: String, expected: String) {
        #expect(exec(commands) == expected)
    }

    @Test(
        "an invalid command gets Valkey's error, both alone and in a block",
        arguments: [
            ("SCAN 0 MATCH", "syntax error"), ("SCAN 0 COUNT 0", "syntax error"),
            ("SCAN 0 COUNT -1", "syntax error"), ("SCAN x LIKE", "invalid cursor"),
            ("SCAN 0 COUNT x MATCH", "value is not an integer or out of range"),
            ("SCAN 0 TYPE foo", "unknown type name 'foo'"),
            ("SCAN 0 TYPE FoO COUNT 0", "unknown type name 'FoO'"),
            ("SET k v EX x y", "syntax error"), ("SET k v EX x PX 2", "syntax error"),
            ("SET k v EX 1 EX", "syntax error"), ("SET k v EX x NX y", "syntax error"),
            ("SET k v EX 1 EX x", "value is not an integer or out of range"),
            ("FLUSHDB SYNC ASYNC", "syntax error"), ("FLUSHALL x", "syntax error"),
            ("PING a b", "wrong number of arguments for 'ping' command"),
            ("SET k v EX +1", "value is not an integer or out of range"),
            ("SETEX k +1 v", "value is not an integer or out of range"),
            ("SETEX k 0 v", "invalid expire time in 'setex' command"),
            ("SETEX k 9223372036854775807 v", "invalid expire time in 'setex' command"),
            ("PSETEX k 9223372036854775807 v", "invalid expire time in 'psetex' command"),
        ])
    func invalidCommand(command: String, error: String) {
        let arguments = command.split(separator: " ").map(String.init)
        #expect(client.complete(arguments) == "-ERR \(error)\r\n")
        #expect(exec("INCR a;\(command)") == "*2 :1 -ERR \(error) ")
    }

    @Test("SELECT in a block takes effect only if the block runs")
    func select() {
        _ = client.complete(["WATCH", "a"])
        _ = client.call("SET", "a", "0")
        #expect(exec("SELECT 1;SET a 1") == "*-1 ")
        #expect(client.call("GET", "a") == "$1\r\n0\r\n")
        #expect(exec("SELECT 1;SET a 1") == "*2 +OK +OK ")
        #expect(client.call("GET", "a") == "$1\r\n1\r\n")
    }

    @Test(
        "WATCH notices a block that sets a key to the value that it had",
        arguments: ["SET a 1;INCR b", "MSET a 1 b 1"])
    func sameValue(commands: String) {
        let node = TestNode()
        let watcher = TestRedisClient(node)
        let writer = TestRedisClient(node)
        _ = writer.complete(["SET", "a", "1"])
        _ = watcher.complete(["WATCH", "a"])
        for command in "MULTI;\(commands);EXEC".split(separator: ";") {
            _ = writer.complete(command.split(separator: " ").map(String.init))
        }
        _ = watcher.call("MULTI")
        _ = watcher.call("SET", "c", "1")
        #expect(watcher.complete(["EXEC"]) == "*-1\r\n")
    }

    @Test(
        "many commands on two collections give the same replies in a block as on their own", .long,
        arguments: [
            ("RPUSH", "", "LRANGE b 0 -1"), ("SADD", "", "SCARD b"), ("HSET", "v", "HLEN b"),
            ("ZADD", "", "ZRANGE b 0 -1"),
        ])
    func manyCommands(name: String, suffix: String, read: String) {
        let reference = TestRedisClient(TestNode())
        let padding = String(repeating: "x", count: 400)
        // The first block creates collections that are stored in chunks, and the second edits them.
        for numbers in [0..<560, 520..<760] {
            var commands = numbers.map { number in
                let key = number % 2 == 0 ? "a" : "c"
                let score = name == "ZADD" ? "\(number)" : ""
                return "\(name) \(key) \(score) \(number)\(padding) \(suffix)"
            }
            commands += ["COPY a b REPLACE", "INCR a", read]
            let replies = commands.map {
                reference.complete($0.split(separator: " ").map(String.init))
            }
            let expected = "*\(commands.count) " + replies.joined().replacing("\r\n", with: " ")
            #expect(exec(commands.joined(separator: ";")) == expected)
        }
    }

    @Test("FLUSHDB in a block deletes one database, and FLUSHALL all of them")
    func flush() {
        _ = exec("SET a 0;SELECT 1;SET a 1;SELECT 2;SET a 2")
        #expect(exec("FLUSHDB;GET a;SELECT 1;GET a") == "*4 +OK $-1 +OK $1 1 ")
        #expect(exec("FLUSHALL;GET a;SELECT 0;GET a") == "*4 +OK $-1 +OK $-1 ")
    }

    @Test("a message that a client publishes to itself follows the reply to EXEC")
    func messageToSelf() {
        _ = client.call("HELLO", "3")
        _ = client.call("SUBSCRIBE", "c")
        #expect(
            exec("INCR a;PUBLISH c m;INCR b").replacing(">3 $7 message $1 c $1 m ", with: "|")
                == "*3 :1 :1 :1 |")
    }
}
