import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import NodeTestSupport

/// Commands that read and write in one step, as a Redis client sees them on one node.
@Suite("Atomic commands of the Redis face")
struct OperationFaceTests {
    private let face = TestFace(TestNode())

    @Test("counters, conditions and lifetimes")
    func operations() {
        #expect(face.call("INCR", "hits") == ":1\r\n")
        #expect(face.call("INCRBY", "hits", "41") == ":42\r\n")
        #expect(face.call("GET", "hits") == "$2\r\n42\r\n")
        #expect(face.call("SET", "lock", "me", "NX", "PX", "30000") == "+OK\r\n")
        #expect(face.call("SET", "lock", "you", "NX", "PX", "30000") == "$-1\r\n")
        #expect(face.call("PTTL", "lock") == ":30000\r\n")
        #expect(face.call("DELIFEQ", "lock", "you") == ":0\r\n")
        #expect(face.call("DELIFEQ", "lock", "me") == ":1\r\n")
        #expect(face.call("EXISTS", "lock") == ":0\r\n")
        #expect(face.call("GETSET", "hits", "x") == "$2\r\n42\r\n")
        #expect(face.call("INCR", "hits").hasPrefix("-ERR value is not an integer"))
        #expect(face.call("EXPIRE", "hits", "10", "NX") == ":1\r\n")
        #expect(face.call("EXPIRE", "hits", "5", "GT") == ":0\r\n")
        #expect(face.call("SET", "hits", "y", "KEEPTTL") == "+OK\r\n")
        #expect(face.call("TTL", "hits") == ":10\r\n")
        #expect(face.call("GETDEL", "hits") == "$1\r\ny\r\n")
        #expect(face.call("GETRANGE", "hits", "0", "-1") == "$0\r\n\r\n")
        #expect(face.test.node.pendingWork.atomicCommands == 0)
    }

    @Test("a pipeline of them takes effect in its order")
    func pipeline() {
        let commands = [
            ["INCR", "n"], ["SET", "n", "5"], ["INCR", "n"], ["DEL", "n"], ["INCR", "n"],
        ]
        let reply = face.send(commands.flatMap(TestFace.command))
        #expect(reply == ":1\r\n+OK\r\n:6\r\n:1\r\n:1\r\n")
    }

    @Test("MULTI keeps commands for EXEC, and answers them together")
    func transactions() {
        #expect(face.call("MULTI") == "+OK\r\n")
        #expect(face.call("SET", "a", "1") == "+QUEUED\r\n")
        #expect(face.call("MSET", "b", "2", "c", "3") == "+QUEUED\r\n")
        #expect(face.call("GET", "b") == "+QUEUED\r\n")
        let reply = face.send(TestFace.command(["EXEC"]) + TestFace.command(["GET", "c"]))
        #expect(reply == "*3\r\n+OK\r\n+OK\r\n$1\r\n2\r\n$1\r\n3\r\n")
        #expect(face.call("EXEC") == "-ERR EXEC without MULTI\r\n")
        #expect(face.call("DISCARD") == "-ERR DISCARD without MULTI\r\n")
    }

    @Test("a transaction with a command that is none does nothing")
    func refusedTransaction() {
        _ = face.call("MULTI")
        #expect(face.call("MULTI") == "-ERR MULTI calls can not be nested\r\n")
        #expect(face.call("SET", "a", "1") == "+QUEUED\r\n")
        #expect(face.call("NONSENSE").hasPrefix("-ERR unknown command"))
        #expect(face.call("GET").hasPrefix("-ERR wrong number"))
        #expect(face.call("EXEC").hasPrefix("-EXECABORT"))
        #expect(face.call("GET", "a") == "$-1\r\n")
        _ = face.call("MULTI")
        _ = face.call("SET", "a", "1")
        #expect(face.call("DISCARD") == "+OK\r\n")
        #expect(face.call("GET", "a") == "$-1\r\n")
        _ = face.call("MULTI")
        #expect(face.call("EXEC") == "*0\r\n")
    }

    @Test("a transaction on one key is one step, and WATCH guards it")
    func watchedTransaction() {
        let other = TestFace(face.test, id: 10)
        _ = face.call("SET", "a", "1")
        #expect(face.call("WATCH", "a") == "+OK\r\n")
        _ = face.call("MULTI")
        _ = face.call("INCR", "a")
        _ = face.call("GET", "a")
        #expect(face.call("EXEC") == "*2\r\n:2\r\n$1\r\n2\r\n")
        _ = face.call("WATCH", "a")
        _ = other.call("SET", "a", "7")
        _ = face.call("MULTI")
        _ = face.call("SET", "a", "8")
        #expect(face.call("EXEC") == "*-1\r\n")
        #expect(face.call("GET", "a") == "$1\r\n7\r\n")
        _ = face.call("WATCH", "a", "b")
        _ = face.call("MULTI")
        _ = face.call("SET", "a", "8")
        _ = face.call("INCR", "b")
        #expect(face.call("EXEC") == "*2\r\n+OK\r\n:1\r\n")
        _ = face.call("WATCH", "a", "b")
        _ = other.call("INCR", "b")
        _ = face.call("MULTI")
        _ = face.call("SET", "a", "9")
        #expect(face.call("EXEC") == "*-1\r\n")
        #expect(face.call("GET", "a") == "$1\r\n8\r\n")
        // Whoever only wants to know whether something has changed.
        for (isChanged, reply) in [(true, "*-1\r\n"), (false, "*0\r\n")] {
            _ = face.call("WATCH", "a")
            if isChanged { _ = other.call("INCR", "a") }
            _ = face.call("MULTI")
            #expect(face.call("EXEC") == reply)
        }
    }

    @Test("a watched key has changed when its value expires")
    func watchedExpiry() {
        for keys in [["a"], ["a", "b"]] {
            _ = face.call("SET", "a", "1", "PX", "100")
            _ = face.send(TestFace.command(["WATCH"] + keys))
            face.test.advance(.milliseconds(200))
            _ = face.call("MULTI")
            _ = face.call("SET", keys[keys.count - 1], "2")
            #expect(face.call("EXEC") == "*-1\r\n")
        }
    }

    @Test("MULTI and WATCH inside a transaction are refused, and so is all of it")
    func nested() {
        for command in [["MULTI"], ["WATCH", "a"]] {
            _ = face.call("MULTI")
            #expect(face.send(TestFace.command(command)).hasPrefix("-ERR"))
            _ = face.call("SET", "a", "1")
            #expect(face.call("EXEC").hasPrefix("-EXECABORT"))
        }
        #expect(face.call("GET", "a") == "$-1\r\n")
    }

    @Test("FLUSHALL takes effect between the commands before and behind it")
    func flush() {
        let commands = [
            ["SET", "a", "1"], ["FLUSHALL"], ["GET", "a"], ["SET", "a", "2"], ["GET", "a"],
        ]
        var reply = face.send(commands.flatMap(TestFace.command))
        while face.unread > 0 || !face.session.isIdle { reply += face.proceed() }
        #expect(reply == "+OK\r\n+OK\r\n$-1\r\n+OK\r\n$1\r\n2\r\n")
        #expect(face.call("FLUSHDB", "ASYNC") == "+OK\r\n")
        #expect(face.call("DBSIZE") == ":0\r\n")
        #expect(face.call("FLUSHDB", "NOW") == "-ERR syntax error\r\n")
        #expect(face.call("SET", "a", "3") == "+OK\r\n")
        #expect(face.call("INCR", "a") == ":4\r\n")
    }

    @Test("each database has its own keys")
    func databases() {
        _ = face.call("MSET", "a", "0", "c", "0")
        #expect(face.call("SELECT", "1") == "+OK\r\n")
        #expect(face.call("GET", "a") == "$-1\r\n")
        #expect(
            face.send(
                ["SET", "GET"].flatMap { word in
                    TestFace.command([word, "a"] + (word == "SET" ? ["1"] : []))
                }) == "+OK\r\n$1\r\n1\r\n")
        #expect(face.call("MSET", "b", "2", "c", "3") == "+OK\r\n")
        #expect(face.call("EVAL", "return redis.call('get', KEYS[1])", "1", "b") == "$1\r\n2\r\n")
        #expect(face.complete(["KEYS", "*"]).hasPrefix("*3\r\n$1\r\n"))
        #expect(face.complete(["DBSIZE"]) == ":3\r\n")
        #expect(
            face.complete(["SCAN", "0", "MATCH", "b", "COUNT", "1000"]).hasSuffix(
                "*1\r\n$1\r\nb\r\n"))
        _ = face.call("MULTI")
        _ = face.call("PING")
        _ = face.call("SET", "a", "5")
        _ = face.call("INCR", "c")
        #expect(face.complete(["EXEC"]) == "*3\r\n+PONG\r\n+OK\r\n:4\r\n")
        _ = face.call("RPUSH", "list", "x")
        #expect(face.complete(["BLPOP", "list", "0"]) == "*2\r\n$4\r\nlist\r\n$1\r\nx\r\n")
        #expect(face.call("SELECT", "0") == "+OK\r\n")
        #expect(face.complete(["KEYS", "*"]).hasPrefix("*2\r\n"))
        #expect(face.complete(["FLUSHDB"]) == "+OK\r\n")
        #expect(face.call("GET", "a") == "$-1\r\n")
        _ = face.call("SELECT", "1")
        #expect(face.call("GET", "a") == "$1\r\n5\r\n")
        #expect(face.complete(["FLUSHDB"]) == "+OK\r\n")
        #expect(face.call("GET", "a") == "$-1\r\n")
        #expect(face.call("SELECT", "16") == "-ERR DB index is out of range\r\n")
        #expect(face.call("RESET") == "+RESET\r\n")
    }

    @Test("KEYS answers all that match")
    func keys() {
        for number in 0..<30 { _ = face.call("SET", "user:\(number)", "x") }
        _ = face.call("SET", "other", "x")
        #expect(face.complete(["KEYS", "user:*"]).hasPrefix("*30\r\n"))
        #expect(face.complete(["KEYS", "other"]) == "*1\r\n$5\r\nother\r\n")
        #expect(face.complete(["KEYS", "nothing"]) == "*0\r\n")
    }
}
