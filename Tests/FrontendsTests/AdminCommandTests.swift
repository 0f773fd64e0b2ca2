import GrepvineDistCore
import GrepvineReports
import GrepvineTransport
import Testing

@testable import NodeTestSupport

@Suite("Administrative Redis commands")
struct AdminCommandTests {
    @Test("SLOWLOG lists the newest entry first and drops the oldest")
    func slowlog() throws {
        let client = TestRedisClient(TestNode())
        #expect(client.call("CONFIG", "SET", "slowlog-log-slower-than", "0") == "+OK\r\n")
        #expect(client.call("CONFIG", "SET", "slowlog-max-len", "2") == "+OK\r\n")
        for key in ["first", "second", String(repeating: "k", count: 30)] {
            _ = client.call("INCR", key)
        }
        let found = try #require(try client.value("SLOWLOG GET").elements)
        #expect(found.count == 2)
        #expect(
            found[0].elements?[3].elements?.map(\.text) == [
                "incr", String(repeating: "k", count: 24) + "... (6 more bytes)",
            ])
        #expect(found[1].elements?[3].elements?.map(\.text) == ["incr", "second"])
        #expect(found[1].elements?[4].text == "test")
        #expect(client.call("SLOWLOG", "RESET") == "+OK\r\n")
        #expect(client.call("CONFIG", "SET", "slowlog-log-slower-than", "-1") == "+OK\r\n")
        _ = client.call("INCR", "first")
        #expect(client.call("SLOWLOG", "LEN") == ":0\r\n")
    }

    @Test("INFO commandstats and LATENCY HISTOGRAM count client commands")
    func counts() throws {
        let client = TestRedisClient(TestNode())
        for _ in 0..<3 { _ = client.call("INCR", "n") }
        _ = client.call("GET", "n")
        let info = try #require(try client.value("INFO commandstats").text)
        #expect(info.contains("cmdstat_incr:calls=3,") && info.contains("cmdstat_get:calls=1,"))
        #expect(try client.value("INFO").text?.contains("cmdstat_") == false)
        let histogram = try #require(try client.value("LATENCY HISTOGRAM incr").elements)
        #expect(histogram[0].text == "incr")
        #expect(histogram[1].elements?[1] == .integer(3))
        #expect(client.call("CONFIG", "RESETSTAT") == "+OK\r\n")
        #expect(try client.value("INFO commandstats").text?.contains("cmdstat_incr") == false)
    }

    @Test("MONITOR shows commands verbatim, except AUTH, until RESET")
    func monitor() {
        let test = TestNode()
        let watcher = TestRedisClient(test, id: 1)
        let other = TestRedisClient(test, id: 2)
        #expect(watcher.call("MONITOR") == "+OK\r\n")
        let lines = other.lines {
            _ = other.call("SET", "k", "a \"b\"\n\u{1}")
            _ = other.call("GET", "k")
            _ = other.call("AUTH", "secret")
        }
        #expect(lines.count == 2)
        #expect(lines[0].hasSuffix(" [0 test] \"SET\" \"k\" \"a \\\"b\\\"\\n\\x01\"\r\n"))
        #expect(lines[1].hasSuffix(" [0 test] \"GET\" \"k\"\r\n"))
        #expect(watcher.call("RESET") == "+RESET\r\n")
        #expect(other.lines { _ = other.call("GET", "k") }.isEmpty)
    }

    @Test(
        "CONFIG SET applies all of its settings or none",
        arguments: [
            (["maxmemory", "5"], "cannot be changed at run time"),
            (["slowlog-max-len", "7", "maxmemory-policy", "allkeys-ttl"], "use noeviction"),
            (["slowlog-max-len", "7", "maxmemory-policy", "allkeys-lru"], "separate command"),
            (["odd", "5"], "Unknown option"),
            (["slowlog-max-len", "-1"], "is negative"),
            (["slowlog-max-len", "7", "slowlog-max-len", "x"], "couldn't be parsed"),
        ])
    func rejected(_ arguments: [String], _ reason: String) throws {
        let client = TestRedisClient(TestNode())
        #expect(
            client.send(TestRedisClient.command(["CONFIG", "SET"] + arguments)).contains(reason))
        #expect(
            try client.value("CONFIG GET slowlog-max-len").elements?.last?.text == "128")
    }

    @Test("without authentication, a client is the default user")
    func access() throws {
        let client = TestRedisClient(TestNode())
        #expect(try client.value("ACL WHOAMI").text == "default")
        #expect(try client.value("ACL CAT hyperloglog").elements?.count == 3)
        #expect(try client.value("ACL CAT json").elements?.count == 6)
        #expect(try client.value("ACL USERS").elements?.map(\.text) == ["default"])
        #expect(try client.value("MODULE LIST").elements?.isEmpty == true)
    }

    @Test("an oversized channel name is rejected, also in a script")
    func longChannel() {
        let client = TestRedisClient(TestNode())
        let channel = String(repeating: "c", count: 65_536)
        #expect(client.call("PUBLISH", channel, "x").hasPrefix("-ERR channel name is 65536 bytes"))
        #expect(client.call("PUBLISH", String(channel.dropLast()), "x") == ":0\r\n")
        let reply = client.complete([
            "EVAL", "return redis.call('publish', ARGV[1], 'x')", "0", channel,
        ])
        #expect(reply.contains("channel name is 65536 bytes"))
    }
}
