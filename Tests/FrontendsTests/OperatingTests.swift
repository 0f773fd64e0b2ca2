import GrepvineDistCore
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import NodeTestSupport

@Suite("What operators ask through the Redis port")
struct OperatingTests {
    @Test("SLOWLOG tells the latest first, and forgets the oldest")
    func slowlog() throws {
        let face = TestFace(TestNode())
        #expect(face.call("CONFIG", "SET", "slowlog-log-slower-than", "0") == "+OK\r\n")
        #expect(face.call("CONFIG", "SET", "slowlog-max-len", "2") == "+OK\r\n")
        for key in ["first", "second", String(repeating: "k", count: 30)] {
            _ = face.call("INCR", key)
        }
        let found = try #require(try face.value("SLOWLOG GET").elements)
        #expect(found.count == 2)
        #expect(
            found[0].elements?[3].elements?.map(\.text) == [
                "incr", String(repeating: "k", count: 24) + "... (6 more bytes)",
            ])
        #expect(found[1].elements?[3].elements?.map(\.text) == ["incr", "second"])
        #expect(found[1].elements?[4].text == "test")
        #expect(face.call("SLOWLOG", "RESET") == "+OK\r\n")
        #expect(face.call("CONFIG", "SET", "slowlog-log-slower-than", "-1") == "+OK\r\n")
        _ = face.call("INCR", "first")
        #expect(face.call("SLOWLOG", "LEN") == ":0\r\n")
    }

    @Test("INFO commandstats and LATENCY HISTOGRAM count what clients ask")
    func counts() throws {
        let face = TestFace(TestNode())
        for _ in 0..<3 { _ = face.call("INCR", "n") }
        _ = face.call("GET", "n")
        let info = try #require(try face.value("INFO commandstats").text)
        #expect(info.contains("cmdstat_incr:calls=3,") && info.contains("cmdstat_get:calls=1,"))
        #expect(try face.value("INFO").text?.contains("cmdstat_") == false)
        let histogram = try #require(try face.value("LATENCY HISTOGRAM incr").elements)
        #expect(histogram[0].text == "incr")
        #expect(histogram[1].elements?[1] == .integer(3))
        #expect(face.call("CONFIG", "RESETSTAT") == "+OK\r\n")
        #expect(try face.value("INFO commandstats").text?.contains("cmdstat_incr") == false)
    }

    @Test("MONITOR shows every command as it was said, until RESET")
    func monitor() {
        let test = TestNode()
        let (watcher, other) = (TestFace(test, id: 1), TestFace(test, id: 2))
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
        "CONFIG SET changes all that it names, or nothing",
        arguments: [
            (["maxmemory", "5"], "cannot be changed at run time"),
            (["odd", "5"], "Unknown option"),
            (["slowlog-max-len", "-1"], "is negative"),
            (["slowlog-max-len", "7", "slowlog-max-len", "x"], "couldn't be parsed"),
        ])
    func refused(_ words: [String], _ reason: String) throws {
        let face = TestFace(TestNode())
        #expect(face.send(TestFace.command(["CONFIG", "SET"] + words)).contains(reason))
        #expect(
            try face.value("CONFIG GET slowlog-max-len").elements?.last?.text == "128")
    }

    @Test("there is one user, who may do everything")
    func access() throws {
        let face = TestFace(TestNode())
        #expect(try face.value("ACL WHOAMI").text == "default")
        #expect(try face.value("ACL CAT hyperloglog").elements?.count == 3)
        #expect(face.call("ACL", "SETUSER", "x").hasPrefix("-ERR ACL SETUSER is not supported"))
        #expect(try face.value("MODULE LIST").elements?.isEmpty == true)
    }

    @Test("a channel that does not fit between nodes is refused, also in a script")
    func longChannel() {
        let face = TestFace(TestNode())
        let channel = String(repeating: "c", count: 65_536)
        #expect(face.call("PUBLISH", channel, "x").hasPrefix("-ERR channel name is 65536 bytes"))
        #expect(face.call("PUBLISH", String(channel.dropLast()), "x") == ":0\r\n")
        let reply = face.complete([
            "EVAL", "return redis.call('publish', ARGV[1], 'x')", "0", channel,
        ])
        #expect(reply.contains("channel name is 65536 bytes"))
    }
}
