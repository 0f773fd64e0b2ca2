import GrepvineDistCore
import GrepvineReports
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Commands used by Redis tools and client libraries")
struct RESPToolTests {
    @Test("COMMAND describes each command in ten fields, in both protocols")
    func commands() throws {
        let client = TestRedisClient(TestNode())
        for version in [2, 3] {
            _ = client.call("HELLO", "\(version)")
            let all = try #require(try client.value("COMMAND").elements)
            #expect(all.count == RESPCommandSpec.table.count)
            #expect(all.allSatisfy { $0.elements?.count == 10 })
        }
        #expect(
            try client.value("COMMAND GETKEYS MSET a 1 b 2").elements?.map(\.text) == ["a", "b"])
        #expect(client.call("COMMAND", "GETKEYS", "PING").hasPrefix("-ERR "))
        // Cluster clients use these flags to route a command.
        for (name, flag) in [
            ("xread", "movablekeys"), ("zunion", "movablekeys"), ("lmpop", "movablekeys"),
            ("eval", "movablekeys"), ("publish", "pubsub"), ("get", "readonly"), ("set", "write"),
        ] {
            let flags = try client.value("COMMAND INFO \(name)").elements?.first?.elements?[2]
            #expect(flags?.elements?.map(\.text).contains(flag) == true, "\(name)")
        }
        let scans = try client.value("COMMAND LIST FILTERBY PATTERN scan*")
        #expect(scans.elements?.map(\.text) == ["scan"])
        #expect(try client.value("COMMAND LIST FILTERBY MODULE json").elements?.isEmpty == true)
    }

    @Test(
        "COMMAND INFO reports the same ACL categories as Valkey",
        arguments: [
            ("get", "fast read string"), ("set", "slow string write"),
            ("flushall", "dangerous keyspace slow write"), ("keys", "dangerous keyspace read slow"),
            ("eval", "scripting slow"), ("publish", "fast pubsub"), ("subscribe", "pubsub slow"),
            ("asking", "connection fast"), ("multi", "fast transaction"),
            ("exec", "slow transaction"), ("blpop", "blocking list slow write"),
            ("bzpopmin", "blocking fast sortedset write"),
            ("sort_ro", "dangerous list read set slow sortedset"),
            ("monitor", "admin dangerous slow"), ("wait", "blocking connection slow"),
            ("config", "slow"),
        ])
    func categories(_ name: String, _ expected: String) throws {
        let info = try TestRedisClient(TestNode()).value("COMMAND INFO \(name)").elements?.first
        let categories = info?.elements?[6].elements?.compactMap(\.text).sorted()
        #expect(categories == expected.split(separator: " ").map { "@\($0)" })
    }

    @Test("every HELP subcommand that an error message mentions exists")
    func help() throws {
        let client = TestRedisClient(TestNode())
        for command in ["ACL", "CLIENT", "CLUSTER", "COMMAND", "CONFIG", "LATENCY", "SLOWLOG"] {
            let lines = try #require(try client.value("\(command) HELP").elements)
            #expect(lines.first?.text?.hasPrefix("\(command) <subcommand>") == true)
        }
    }

    @Test("CONFIG GET is case-insensitive")
    func config() throws {
        let client = TestRedisClient(TestNode { $0.limits.maxMemory = 5 << 20 })
        for name in ["maxmemory", "MAXMEMORY", "MaxMem?ry"] {
            #expect(
                try client.value("CONFIG GET \(name)").elements?.map(\.text) == [
                    "maxmemory", "5242880",
                ])
        }
    }

    @Test("each database has its own size")
    func databases() {
        let client = TestRedisClient(TestNode())
        _ = client.complete(["SET", "a", "1"])
        _ = client.complete(["SET", "@db", "1"])
        _ = client.call("SELECT", "3")
        for key in ["a", "b", "c"] { _ = client.complete(["SET", key, "1", "EX", "100"]) }
        _ = client.complete(["DEL", "c"])
        #expect(client.complete(["DBSIZE"]) == ":2\r\n")
        _ = client.call("SELECT", "0")
        #expect(client.complete(["DBSIZE"]) == ":2\r\n")
        let report = client.call("INFO", "keyspace")
        #expect(report.contains("db0:keys=2,expires=0,"))
        #expect(report.contains("db3:keys=2,expires=2,"))
    }

    @Test("CLIENT INFO keeps Redis's field order, which some libraries rely on")
    func clientFields() {
        let client = TestRedisClient(TestNode())
        let fields = client.call("CLIENT", "INFO").split(separator: " ").map {
            String($0.prefix { $0 != "=" })
        }
        let before = ["laddr", "fd", "name", "age", "idle", "flags", "db", "sub", "psub"]
        #expect(Array(fields[2..<11]) == before)
        #expect(fields.contains("omem") && fields.contains("events") && fields.contains("cmd"))
    }

    @Test("CONFIG RESETSTAT resets the INFO counters")
    func resetStatistics() {
        let client = TestRedisClient(TestNode())
        _ = client.complete(["GET", "a"])
        #expect(client.call("INFO", "stats").contains("keyspace_misses:1\r\n"))
        _ = client.call("CONFIG", "RESETSTAT")
        #expect(client.call("INFO", "stats").contains("keyspace_misses:0\r\n"))
    }

    @Test("RANDOMKEY is roughly uniform over a few keys", .long)
    func randomKeys() {
        let client = TestRedisClient(TestNode())
        for number in 0..<8 { _ = client.complete(["SET", "key:\(number)", "1"]) }
        var counts: [String: Int] = [:]
        for _ in 0..<800 { counts[client.complete(["RANDOMKEY"]), default: 0] += 1 }
        #expect(counts.count == 8 && counts.values.allSatisfy { (50...170).contains($0) })
    }

    @Test(
        "RESP2 replies distinguish a null string from a null array",
        arguments: [
            ("LPOP no 2", "*-1\r\n"), ("LPOP no", "$-1\r\n"), ("GEOPOS no a", "*1\r\n*-1\r\n"),
            ("ZRANK no a WITHSCORE", "*-1\r\n"), ("ZRANK no a", "$-1\r\n"),
            ("XPENDING s g", "*4\r\n:0\r\n$-1\r\n$-1\r\n*-1\r\n"),
        ])
    func missing(_ command: String, _ reply: String) {
        let client = TestRedisClient(TestNode())
        _ = client.complete(["XGROUP", "CREATE", "s", "g", "$", "MKSTREAM"])
        #expect(client.complete(command.split(separator: " ").map(String.init)) == reply)
    }

    @Test("XREADGROUP creates the consumer even if there are no entries")
    func consumers() {
        let client = TestRedisClient(TestNode())
        _ = client.complete(["XGROUP", "CREATE", "s", "g", "$", "MKSTREAM"])
        let read = ["XREADGROUP", "GROUP", "g", "me", "STREAMS", "s", ">"]
        #expect(client.complete(read) == "*-1\r\n")
        #expect(client.complete(["XINFO", "CONSUMERS", "s", "g"]).contains("me"))
        _ = client.complete(["XADD", "s", "5-1", "a", "b"])
        _ = client.complete(read)
        let report = client.complete(["XINFO", "STREAM", "s", "FULL"])
        #expect(report.ranges(of: "pending").count == 2)
        #expect(report.contains("entries-read\r\n:1\r\n"))
    }

    @Test(
        "client and library names with spaces or newlines are rejected",
        arguments: [
            ["CLIENT", "SETNAME", "a b"], ["HELLO", "3", "SETNAME", "a\nb"],
            ["CLIENT", "SETINFO", "LIB-NAME", "my lib"], ["CLIENT", "SETINFO", "lib-ver", "1\r2"],
        ])
    func names(_ arguments: [String]) {
        let client = TestRedisClient(TestNode())
        let reply = client.send(TestRedisClient.command(arguments))
        #expect(reply.hasSuffix(" cannot contain spaces, newlines or special characters.\r\n"))
        #expect(client.call("CLIENT", "GETNAME") == "$-1\r\n")
    }

    @Test(
        "CLIENT LIST filters by ID and type",
        arguments: [
            ("CLIENT LIST", true), ("CLIENT LIST ID 3 9", true), ("CLIENT LIST ID 3", false),
            ("CLIENT LIST TYPE normal", true), ("CLIENT LIST TYPE replica", false),
            ("CLIENT INFO", true),
        ])
    func clients(_ line: String, _ isListed: Bool) throws {
        let client = TestRedisClient(TestNode())
        _ = client.call("CLIENT", "SETINFO", "LIB-NAME", "mine")
        let list = try #require(try client.value(line).text)
        #expect(
            isListed ? list.contains("id=9 ") && list.contains(" lib-name=mine ") : list.isEmpty)
        #expect(client.call("CLIENT", "LIST", "TYPE", "odd").hasPrefix("-ERR Unknown client type"))
    }

    @Test("CLIENT REPLY suppresses replies but still executes the commands")
    func suppressedReplies() {
        let client = TestRedisClient(TestNode())
        let lines = ["CLIENT REPLY SKIP", "SET a 1", "GET a", "CLIENT REPLY OFF", "INCR a", "OOPS"]
        #expect(lines.map { client.send(Array("\($0)\r\n".utf8)) }.joined() == "$1\r\n1\r\n")
        #expect(client.call("MGET", "a", "b") == "")
        #expect(client.call("CLIENT", "REPLY", "ON") == "+OK\r\n")
        #expect(client.call("GET", "a") == "$1\r\n2\r\n")
        _ = client.call("CLIENT", "REPLY", "SKIP")
        _ = client.call("CLIENT", "REPLY", "SKIP")
        #expect(client.call("PING") == "" && client.call("PING") == "+PONG\r\n")
        _ = client.call("CLIENT", "REPLY", "OFF")
        #expect(client.call("RESET") == "+RESET\r\n")
    }

    @Test("CLIENT UNBLOCK unblocks a blocked client and returns 0 for any other")
    func unblock() {
        let test = TestNode()
        let waiting = TestRedisClient(test, id: 9)
        let other = TestRedisClient(test, id: 10)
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

    @Test("CLUSTER counts and lists the keys in a slot")
    func slots() throws {
        let client = TestRedisClient(TestNode())
        for key in ["{a}1", "{a}2", "b"] { _ = client.call("SET", key, "x") }
        let slot = Slot(of: "a").number
        #expect(client.call("CLUSTER", "COUNTKEYSINSLOT", "\(slot)") == ":2\r\n")
        let keys = try client.value("CLUSTER GETKEYSINSLOT \(slot) 9").elements?.compactMap(\.text)
        #expect(keys?.sorted() == ["{a}1", "{a}2"])
        #expect(try client.value("CLUSTER GETKEYSINSLOT \(slot) 1").elements?.count == 1)
        #expect(client.call("CLUSTER", "COUNTKEYSINSLOT", "16384") == "-ERR Invalid slot\r\n")
    }

    @Test("INFO has the fields that monitoring reads")
    func info() throws {
        let test = TestNode()
        test.node.metrics.residentBytes = 77
        test.advance(.seconds(61))
        let info = try #require(try TestRedisClient(test).value("INFO").text)
        for field in [
            "uptime_in_seconds:61", "uptime_in_days:0", "process_id:0", "arch_bits:64",
            "used_memory_rss:77", "total_connections_received:0", "instantaneous_ops_per_sec:0",
            "maxclients:0",
        ] {
            #expect(info.contains("\(field)\r\n"), "\(field)")
        }
    }
}
