import GrepvineDistCore
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import NodeTestSupport

@Suite("What Redis's tools and libraries ask")
struct RESPToolTests {
    @Test("COMMAND describes each command in ten fields, in both protocols")
    func commands() throws {
        let face = TestFace(TestNode())
        for version in [2, 3] {
            _ = face.call("HELLO", "\(version)")
            let all = try #require(try face.value("COMMAND").elements)
            #expect(all.count == RESPCommandSpec.table.count)
            #expect(all.allSatisfy { $0.elements?.count == 10 })
        }
        #expect(try face.value("COMMAND GETKEYS MSET a 1 b 2").elements?.map(\.text) == ["a", "b"])
        #expect(face.call("COMMAND", "GETKEYS", "PING").hasPrefix("-ERR "))
        // What tells clients of a cluster how to find the node for a command.
        for (name, flag) in [
            ("xread", "movablekeys"), ("zunion", "movablekeys"), ("lmpop", "movablekeys"),
            ("eval", "movablekeys"), ("publish", "pubsub"), ("get", "readonly"), ("set", "write"),
        ] {
            let flags = try face.value("COMMAND INFO \(name)").elements?.first?.elements?[2]
            #expect(flags?.elements?.map(\.text).contains(flag) == true, "\(name)")
        }
        let scans = try face.value("COMMAND LIST FILTERBY PATTERN scan*")
        #expect(scans.elements?.map(\.text) == ["scan"])
        #expect(try face.value("COMMAND LIST FILTERBY MODULE json").elements?.isEmpty == true)
    }

    @Test("every HELP that an error names is there")
    func help() throws {
        let face = TestFace(TestNode())
        for command in ["ACL", "CLIENT", "CLUSTER", "COMMAND", "CONFIG", "LATENCY", "SLOWLOG"] {
            let lines = try #require(try face.value("\(command) HELP").elements)
            #expect(lines.first?.text?.hasPrefix("\(command) <subcommand>") == true)
        }
    }

    @Test("CONFIG GET knows settings in any case")
    func config() throws {
        let face = TestFace(TestNode { $0.limits.maxMemory = 5 << 20 })
        for name in ["maxmemory", "MAXMEMORY", "MaxMem?ry"] {
            #expect(
                try face.value("CONFIG GET \(name)").elements?.map(\.text) == [
                    "maxmemory", "5242880",
                ])
        }
    }

    @Test("each database has its own size")
    func databases() {
        let face = TestFace(TestNode())
        _ = face.complete(["SET", "a", "1"])
        _ = face.complete(["SET", "@db", "1"])
        _ = face.call("SELECT", "3")
        for key in ["a", "b", "c"] { _ = face.complete(["SET", key, "1", "EX", "100"]) }
        _ = face.complete(["DEL", "c"])
        #expect(face.complete(["DBSIZE"]) == ":2\r\n")
        _ = face.call("SELECT", "0")
        #expect(face.complete(["DBSIZE"]) == ":2\r\n")
        let report = face.call("INFO", "keyspace")
        #expect(report.contains("db0:keys=2,expires=0,"))
        #expect(report.contains("db3:keys=2,expires=2,"))
    }

    @Test("libraries that take the fields of CLIENT INFO by their places find them")
    func clientFields() {
        let face = TestFace(TestNode())
        let fields = face.call("CLIENT", "INFO").split(separator: " ").map {
            String($0.prefix { $0 != "=" })
        }
        let before = ["laddr", "fd", "name", "age", "idle", "flags", "db", "sub", "psub"]
        #expect(Array(fields[2..<11]) == before)
        #expect(fields.contains("omem") && fields.contains("events") && fields.contains("cmd"))
    }

    @Test("CONFIG RESETSTAT lets INFO count anew")
    func resetStatistics() {
        let face = TestFace(TestNode())
        _ = face.complete(["GET", "a"])
        #expect(face.call("INFO", "stats").contains("keyspace_misses:1\r\n"))
        _ = face.call("CONFIG", "RESETSTAT")
        #expect(face.call("INFO", "stats").contains("keyspace_misses:0\r\n"))
    }

    @Test("RANDOMKEY of a few keys finds each about as often")
    func randomKeys() {
        let face = TestFace(TestNode())
        for number in 0..<8 { _ = face.complete(["SET", "key:\(number)", "1"]) }
        var counts: [String: Int] = [:]
        for _ in 0..<800 { counts[face.complete(["RANDOMKEY"]), default: 0] += 1 }
        #expect(counts.count == 8 && counts.values.allSatisfy { (50...170).contains($0) })
    }

    @Test(
        "clients of version 2 hear whether a text or an array is missing",
        arguments: [
            ("LPOP no 2", "*-1\r\n"), ("LPOP no", "$-1\r\n"), ("GEOPOS no a", "*1\r\n*-1\r\n"),
            ("ZRANK no a WITHSCORE", "*-1\r\n"), ("ZRANK no a", "$-1\r\n"),
            ("XPENDING s g", "*4\r\n:0\r\n$-1\r\n$-1\r\n*-1\r\n"),
        ])
    func missing(_ command: String, _ reply: String) {
        let face = TestFace(TestNode())
        _ = face.complete(["XGROUP", "CREATE", "s", "g", "$", "MKSTREAM"])
        #expect(face.complete(command.split(separator: " ").map(String.init)) == reply)
    }

    @Test("a reader of a group is known before there is anything for it")
    func readers() {
        let face = TestFace(TestNode())
        _ = face.complete(["XGROUP", "CREATE", "s", "g", "$", "MKSTREAM"])
        let read = ["XREADGROUP", "GROUP", "g", "me", "STREAMS", "s", ">"]
        #expect(face.complete(read) == "*-1\r\n")
        #expect(face.complete(["XINFO", "CONSUMERS", "s", "g"]).contains("me"))
        _ = face.complete(["XADD", "s", "5-1", "a", "b"])
        _ = face.complete(read)
        let report = face.complete(["XINFO", "STREAM", "s", "FULL"])
        #expect(report.ranges(of: "pending").count == 2)
        #expect(report.contains("entries-read\r\n:1\r\n"))
    }

    @Test(
        "names that would break the lists in which they stand are refused",
        arguments: [
            ["CLIENT", "SETNAME", "a b"], ["HELLO", "3", "SETNAME", "a\nb"],
            ["CLIENT", "SETINFO", "LIB-NAME", "my lib"], ["CLIENT", "SETINFO", "lib-ver", "1\r2"],
        ])
    func names(_ words: [String]) {
        let face = TestFace(TestNode())
        let reply = face.send(TestFace.command(words))
        #expect(reply.hasSuffix(" cannot contain spaces, newlines or special characters.\r\n"))
        #expect(face.call("CLIENT", "GETNAME") == "$-1\r\n")
    }

    @Test(
        "CLIENT LIST chooses by id and type",
        arguments: [
            ("CLIENT LIST", true), ("CLIENT LIST ID 3 9", true), ("CLIENT LIST ID 3", false),
            ("CLIENT LIST TYPE normal", true), ("CLIENT LIST TYPE replica", false),
            ("CLIENT INFO", true),
        ])
    func clients(_ line: String, _ isThere: Bool) throws {
        let face = TestFace(TestNode())
        _ = face.call("CLIENT", "SETINFO", "LIB-NAME", "mine")
        let list = try #require(try face.value(line).text)
        #expect(isThere ? list.contains("id=9 ") && list.contains(" lib-name=mine ") : list.isEmpty)
        #expect(face.call("CLIENT", "LIST", "TYPE", "odd").hasPrefix("-ERR Unknown client type"))
    }

    @Test("CLIENT REPLY keeps replies back, and only those")
    func silence() {
        let face = TestFace(TestNode())
        let lines = ["CLIENT REPLY SKIP", "SET a 1", "GET a", "CLIENT REPLY OFF", "INCR a", "OOPS"]
        #expect(lines.map { face.send(Array("\($0)\r\n".utf8)) }.joined() == "$1\r\n1\r\n")
        #expect(face.call("MGET", "a", "b") == "")
        #expect(face.call("CLIENT", "REPLY", "ON") == "+OK\r\n")
        #expect(face.call("GET", "a") == "$1\r\n2\r\n")
        _ = face.call("CLIENT", "REPLY", "SKIP")
        _ = face.call("CLIENT", "REPLY", "SKIP")
        #expect(face.call("PING") == "" && face.call("PING") == "+PONG\r\n")
        _ = face.call("CLIENT", "REPLY", "OFF")
        #expect(face.call("RESET") == "+RESET\r\n")
    }

    @Test("CLIENT UNBLOCK ends a wait, and tells when there is none")
    func unblock() {
        let test = TestNode()
        let (waiting, other) = (TestFace(test, id: 9), TestFace(test, id: 10))
        #expect(other.call("CLIENT", "UNBLOCK", "9") == ":0\r\n")
        for (option, reply) in [("TIMEOUT", "*-1\r\n"), ("ERROR", "-UNBLOCKED client")] {
            #expect(waiting.call("BLPOP", "queue", "0") == "")
            let count = test.node.blockedClients
            #expect(count == 1)
            let isDone = test.node.unblock(9, withError: option == "ERROR")
            #expect(isDone)
            #expect(waiting.proceed().hasPrefix(reply))
        }
    }

    @Test("CLUSTER tells of the keys in a slot")
    func slots() throws {
        let face = TestFace(TestNode())
        for key in ["{a}1", "{a}2", "b"] { _ = face.call("SET", key, "x") }
        let slot = Slot(of: "a").number
        #expect(face.call("CLUSTER", "COUNTKEYSINSLOT", "\(slot)") == ":2\r\n")
        let keys = try face.value("CLUSTER GETKEYSINSLOT \(slot) 9").elements?.compactMap(\.text)
        #expect(keys?.sorted() == ["{a}1", "{a}2"])
        #expect(try face.value("CLUSTER GETKEYSINSLOT \(slot) 1").elements?.count == 1)
        #expect(face.call("CLUSTER", "COUNTKEYSINSLOT", "16384") == "-ERR Invalid slot\r\n")
    }

    @Test("INFO has the fields that monitoring reads")
    func info() throws {
        let test = TestNode()
        test.node.metrics.residentBytes = 77
        test.advance(.seconds(61))
        let info = try #require(try TestFace(test).value("INFO").text)
        for field in [
            "uptime_in_seconds:61", "uptime_in_days:0", "process_id:0", "arch_bits:64",
            "used_memory_rss:77", "total_connections_received:0", "instantaneous_ops_per_sec:0",
            "maxclients:0",
        ] {
            #expect(info.contains("\(field)\r\n"), "\(field)")
        }
    }
}
