import GrepvineDistCore
import GrepvineSimulation
import Testing

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import NodeTestSupport

/// Tests read-modify-write commands and transactions through a Redis connection to one node.
@Suite("Atomic commands over RESP")
struct AtomicRedisCommandTests {
    private let client = TestRedisClient(TestNode())

    @Test("counters, conditional writes and TTLs behave as in Redis")
    func atomicCommands() {
        #expect(client.call("INCR", "hits") == ":1\r\n")
        #expect(client.call("INCRBY", "hits", "41") == ":42\r\n")
        #expect(client.call("GET", "hits") == "$2\r\n42\r\n")
        #expect(client.call("SET", "lock", "me", "NX", "PX", "30000") == "+OK\r\n")
        #expect(client.call("SET", "lock", "you", "NX", "PX", "30000") == "$-1\r\n")
        #expect(client.call("PTTL", "lock") == ":30000\r\n")
        #expect(client.call("DELIFEQ", "lock", "you") == ":0\r\n")
        #expect(client.call("DELIFEQ", "lock", "me") == ":1\r\n")
        #expect(client.call("EXISTS", "lock") == ":0\r\n")
        #expect(client.call("GETSET", "hits", "x") == "$2\r\n42\r\n")
        #expect(client.call("INCR", "hits").hasPrefix("-ERR value is not an integer"))
        #expect(client.call("EXPIRE", "hits", "10", "NX") == ":1\r\n")
        #expect(client.call("EXPIRE", "hits", "5", "GT") == ":0\r\n")
        #expect(client.call("SET", "hits", "y", "KEEPTTL") == "+OK\r\n")
        #expect(client.call("TTL", "hits") == ":10\r\n")
        #expect(client.call("GETDEL", "hits") == "$1\r\ny\r\n")
        #expect(client.call("GETRANGE", "hits", "0", "-1") == "$0\r\n\r\n")
        #expect(client.test.node.pendingWork.atomicCommands == 0)
    }

    @Test("pipelined atomic commands are applied in order")
    func pipeline() {
        let commands = [
            ["INCR", "n"], ["SET", "n", "5"], ["INCR", "n"], ["DEL", "n"], ["INCR", "n"],
        ]
        let reply = client.send(commands.flatMap(TestRedisClient.command))
        #expect(reply == ":1\r\n+OK\r\n:6\r\n:1\r\n:1\r\n")
    }

    @Test("MULTI queues commands and EXEC returns their replies together")
    func transactions() {
        #expect(client.call("MULTI") == "+OK\r\n")
        #expect(client.call("SET", "a", "1") == "+QUEUED\r\n")
        #expect(client.call("MSET", "b", "2", "c", "3") == "+QUEUED\r\n")
        #expect(client.call("GET", "b") == "+QUEUED\r\n")
        let reply = client.send(
            TestRedisClient.command(["EXEC"]) + TestRedisClient.command(["GET", "c"]))
        #expect(reply + client.proceed() == "*3\r\n+OK\r\n+OK\r\n$1\r\n2\r\n$1\r\n3\r\n")
        #expect(client.call("EXEC") == "-ERR EXEC without MULTI\r\n")
        #expect(client.call("DISCARD") == "-ERR DISCARD without MULTI\r\n")
    }

    @Test("a transaction with an invalid command is aborted")
    func abortedTransaction() {
        _ = client.call("MULTI")
        #expect(client.call("MULTI") == "-ERR MULTI calls can not be nested\r\n")
        #expect(client.call("SET", "a", "1") == "+QUEUED\r\n")
        #expect(client.call("NONSENSE").hasPrefix("-ERR unknown command"))
        #expect(client.call("GET").hasPrefix("-ERR wrong number"))
        #expect(client.call("EXEC").hasPrefix("-EXECABORT"))
        #expect(client.call("GET", "a") == "$-1\r\n")
        _ = client.call("MULTI")
        _ = client.call("SET", "a", "1")
        #expect(client.call("DISCARD") == "+OK\r\n")
        #expect(client.call("GET", "a") == "$-1\r\n")
        _ = client.call("MULTI")
        #expect(client.call("EXEC") == "*0\r\n")
    }

    @Test("EXEC aborts if a watched key has changed")
    func watchedTransaction() {
        let other = TestRedisClient(client.test, id: 10)
        _ = client.call("SET", "a", "1")
        #expect(client.call("WATCH", "a") == "+OK\r\n")
        _ = client.call("MULTI")
        _ = client.call("INCR", "a")
        _ = client.call("GET", "a")
        #expect(client.call("EXEC") == "*2\r\n:2\r\n$1\r\n2\r\n")
        _ = client.call("WATCH", "a")
        _ = other.call("SET", "a", "7")
        _ = client.call("MULTI")
        _ = client.call("SET", "a", "8")
        #expect(client.call("EXEC") == "*-1\r\n")
        #expect(client.call("GET", "a") == "$1\r\n7\r\n")
        _ = client.call("WATCH", "a", "b")
        _ = client.call("MULTI")
        _ = client.call("SET", "a", "8")
        _ = client.call("INCR", "b")
        #expect(client.call("EXEC") == "*2\r\n+OK\r\n:1\r\n")
        _ = client.call("WATCH", "a", "b")
        _ = other.call("INCR", "b")
        _ = client.call("MULTI")
        _ = client.call("SET", "a", "9")
        #expect(client.call("EXEC") == "*-1\r\n")
        #expect(client.call("GET", "a") == "$1\r\n8\r\n")
        // An empty transaction also reports whether a watched key changed.
        for (isChanged, reply) in [(true, "*-1\r\n"), (false, "*0\r\n")] {
            _ = client.call("WATCH", "a")
            if isChanged { _ = other.call("INCR", "a") }
            _ = client.call("MULTI")
            #expect(client.call("EXEC") == reply)
        }
    }

    @Test("expiry of a watched key aborts the transaction", arguments: [200, 5000])
    func watchedExpiry(milliseconds: Int) {
        for keys in [["a"], ["a", "b"]] {
            _ = client.call("SET", "a", "1", "PX", "100")
            _ = client.send(TestRedisClient.command(["WATCH"] + keys))
            client.test.advance(.milliseconds(milliseconds))
            _ = client.call("MULTI")
            _ = client.call("SET", keys[keys.count - 1], "2")
            #expect(client.call("EXEC") == "*-1\r\n")
        }
    }

    @Test("a key that expired before WATCH does not abort the transaction")
    func expiredBeforeWatch() {
        for keys in [["a"], ["a", "b"]] {
            _ = client.call("SET", "a", "1", "PX", "1")
            client.test.advance(.milliseconds(2))
            _ = client.complete(["WATCH"] + keys)
            client.test.advance(.seconds(3))
            _ = client.call("MULTI")
            _ = client.call("SET", "a", "2")
            #expect(client.call("EXEC") == "*1\r\n+OK\r\n")
        }
    }

    @Test("FLUSHALL of a watched key aborts the transaction", arguments: [true, false])
    func watchedFlush(existsAtWatch: Bool) {
        let other = TestRedisClient(client.test, id: 10)
        for keys in [["a"], ["a", "b"]] {
            if existsAtWatch { _ = other.call("SET", "a", "1") }
            _ = client.complete(["WATCH"] + keys)
            if !existsAtWatch { _ = other.call("SET", "a", "1") }
            #expect(other.complete(["FLUSHALL"]) == "+OK\r\n")
            _ = client.call("MULTI")
            _ = client.call("SET", "a", "2")
            #expect(client.call("EXEC") == "*-1\r\n")
        }
    }

    @Test("MULTI or WATCH inside a transaction is rejected and aborts it")
    func nested() {
        for command in [["MULTI"], ["WATCH", "a"]] {
            _ = client.call("MULTI")
            #expect(client.send(TestRedisClient.command(command)).hasPrefix("-ERR"))
            _ = client.call("SET", "a", "1")
            #expect(client.call("EXEC").hasPrefix("-EXECABORT"))
        }
        #expect(client.call("GET", "a") == "$-1\r\n")
    }

    @Test("FLUSHALL is ordered with the other commands of a pipeline")
    func flush() {
        let commands = [
            ["SET", "a", "1"], ["FLUSHALL"], ["GET", "a"], ["SET", "a", "2"], ["GET", "a"],
        ]
        var reply = client.send(commands.flatMap(TestRedisClient.command))
        while client.unread > 0 || !client.session.isIdle { reply += client.proceed() }
        #expect(reply == "+OK\r\n+OK\r\n$-1\r\n+OK\r\n$1\r\n2\r\n")
        #expect(client.call("FLUSHDB", "ASYNC") == "+OK\r\n")
        #expect(client.call("DBSIZE") == ":0\r\n")
        #expect(client.call("FLUSHDB", "NOW") == "-ERR syntax error\r\n")
        #expect(client.call("SET", "a", "3") == "+OK\r\n")
        #expect(client.call("INCR", "a") == ":4\r\n")
    }

    @Test("each database has its own keys")
    func databases() {
        _ = client.call("MSET", "a", "0", "c", "0")
        #expect(client.call("SELECT", "1") == "+OK\r\n")
        #expect(client.call("GET", "a") == "$-1\r\n")
        #expect(
            client.send(
                ["SET", "GET"].flatMap { word in
                    TestRedisClient.command([word, "a"] + (word == "SET" ? ["1"] : []))
                }) == "+OK\r\n$1\r\n1\r\n")
        #expect(client.call("MSET", "b", "2", "c", "3") == "+OK\r\n")
        #expect(client.call("EVAL", "return redis.call('get', KEYS[1])", "1", "b") == "$1\r\n2\r\n")
        #expect(client.complete(["KEYS", "*"]).hasPrefix("*3\r\n$1\r\n"))
        #expect(client.complete(["DBSIZE"]) == ":3\r\n")
        #expect(
            client.complete(["SCAN", "0", "MATCH", "b", "COUNT", "1000"]).hasSuffix(
                "*1\r\n$1\r\nb\r\n"))
        _ = client.call("MULTI")
        _ = client.call("PING")
        _ = client.call("SET", "a", "5")
        _ = client.call("INCR", "c")
        #expect(client.complete(["EXEC"]) == "*3\r\n+PONG\r\n+OK\r\n:4\r\n")
        _ = client.call("RPUSH", "list", "x")
        #expect(client.complete(["BLPOP", "list", "0"]) == "*2\r\n$4\r\nlist\r\n$1\r\nx\r\n")
        #expect(client.call("SELECT", "0") == "+OK\r\n")
        #expect(client.complete(["KEYS", "*"]).hasPrefix("*2\r\n"))
        #expect(client.complete(["FLUSHDB"]) == "+OK\r\n")
        #expect(client.call("GET", "a") == "$-1\r\n")
        _ = client.call("SELECT", "1")
        #expect(client.call("GET", "a") == "$1\r\n5\r\n")
        #expect(client.complete(["FLUSHDB"]) == "+OK\r\n")
        #expect(client.call("GET", "a") == "$-1\r\n")
        #expect(client.call("SELECT", "16") == "-ERR DB index is out of range\r\n")
        #expect(client.call("RESET") == "+RESET\r\n")
    }

    @Test("KEYS returns all matching keys")
    func keys() {
        for number in 0..<30 { _ = client.call("SET", "user:\(number)", "x") }
        _ = client.call("SET", "other", "x")
        #expect(client.complete(["KEYS", "user:*"]).hasPrefix("*30\r\n"))
        #expect(client.complete(["KEYS", "other"]) == "*1\r\n$5\r\nother\r\n")
        #expect(client.complete(["KEYS", "nothing"]) == "*0\r\n")
    }
}
