import GrepvineDataTypes
import GrepvineDistCore
import GrepvineReports
import GrepvineStorage
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import NodeTestSupport

/// Tests that no Redis command escapes the authorisation check (rule U1).
@Suite("Permissions of Redis clients")
struct RedisPermissionTests {
    private let node = SecureRedisNode()

    @Test("requests of other protocols have the categories of the commands they stand for")
    func sharedRules() {
        let rules: [CommandRule] = [
            .get, .set, .delete, .expire, .flushAll, .grep, .info, .clusterSlots, .configGet,
            .configSet,
        ]
        #expect(rules.filter { !RedisCommandNames.rules.contains($0) } == [])
    }

    @Test("every command and subcommand is refused to a user without commands")
    func everyRule() throws {
        let client = node.user("~* &*")
        for rule in RedisCommandNames.rules {
            let words = rule.name.split(separator: "|").map(String.init)
            let spec = try #require(RESPCommandSpec.named(CommandID(words[0])))
            #expect(rule.categories.contains(.fast) != rule.categories.contains(.slow))
            guard !spec.traits.contains(.noAuthentication),
                words.count == 2 || spec.access.subcommands.isEmpty
            else { continue }
            let filler = Array(repeating: "1", count: max(0, abs(spec.arity) - words.count))
            #expect(
                client.run((words + filler).joined(separator: " "))
                    == "-NOPERM User u has no permissions to run the '\(rule.name)' command\r\n")
        }
    }

    @Test("a rule may deny a command that only other servers have, but no misspelled one")
    func missingCommands() throws {
        let rules = "-debug -shutdown -config|rewrite -function|load -ft.search"
        let client = node.user("~* +@all " + rules)
        #expect(client.run("SET a 1") == "+OK\r\n")
        #expect(try node.admin.value("ACL LIST").elements?.last?.text?.hasSuffix(rules) == true)
        for rule in ["-flushal", "-config|sett", "+debug", "-@search"] {
            #expect(node.admin.run("ACL SETUSER u \(rule)").hasPrefix("-ERR"), "\(rule)")
        }
        #expect(MissingCommands.names.filter(RedisCommandNames.contains) == [])
    }

    @Test(
        "every subcommand in a command's help has a rule",
        arguments: ["acl", "client", "cluster", "command", "config", "latency", "slowlog"])
    func subcommands(_ command: String) throws {
        let lines = try #require(try node.admin.value("\(command) help").elements)
        for line in lines.dropFirst().compactMap(\.text) where line.first?.isLetter == true {
            let name = line.prefix { $0 != " " }.lowercased()
            #expect(RedisCommandNames.contains("\(command)|\(name)"), "\(name)")
        }
    }

    @Test(
        "a command needs the right access to each key, database and channel that it reaches", .long,
        arguments: [
            ("%W~a*", "SET a 1", "SET a 1 GET"), ("%W~a*", "LPUSH a 1", "INCR a"),
            ("%W~a*", "EXISTS a", "GET a"), ("%R~a*", "BITFIELD a GET u8 0", "GETDEL a"),
            ("~a*", "MSET a b a2 b", "MSET a 1 b 1"), ("~a* %R~b*", "COPY b a", "RENAME b a"),
            ("~a* %R~b*", "SUNIONSTORE a b", "SUNIONSTORE b a"),
            ("~a*", "ZUNION 1 a", "ZUNION 2 a b"), ("~a*", "LPOP a", "BLPOP a b 0"),
            ("~a*", "XREAD STREAMS a 0", "XREAD STREAMS a b 0 0"),
            ("~a*", "MEMORY USAGE a", "OBJECT ENCODING b"),
            ("~a*", "SORT a STORE a2", "SORT a STORE a2 STORE b"),
            ("~a*", "SORT a BY store GET #", "SORT a GET a*"),
            ("~* db=0", "SORT a GET w*", "SORT a GET *"),
            ("~a*", "GEORADIUS a 0 0 1 m STORE a2", "GEORADIUS a 0 0 1 m STOREDIST b"),
            ("~* db=0,1", "MOVE a 1", "MOVE a 2"), ("~* db=0,1", "COPY a b DB 1", "COPY a b DB 2"),
            ("~* db=0", "GET a", "GET @db1/a"), ("~* db=0", "SELECT 0", "SELECT 1"),
            ("~* db=1", "PING", "DBSIZE"), ("~* db=0", "FLUSHDB", "FLUSHALL"),
            ("~a*", "DEL a", "FLUSHDB"), ("&a*", "PUBLISH ab 1", "SPUBLISH b 1"),
            ("&a*", "PSUBSCRIBE a*", "PSUBSCRIBE ab*"), ("&a*", "SUBSCRIBE a", "SUBSCRIBE a b"),
            ("-@dangerous ~*", "GREP x", "KEYS *"),
            ("-config|set", "CONFIG GET a", "CONFIG SET a b"),
        ])
    func access(_ rules: String, _ allowed: String, _ refused: String) {
        let client = node.user("+@all " + rules)
        #expect(client.run(refused).hasPrefix("-NOPERM"))
        #expect(!client.run(allowed).hasPrefix("-"))
    }

    @Test("FLUSHDB by a user of database 0 leaves the other databases alone")
    func flush() {
        _ = node.admin.run("SET a 1", "SELECT 1", "SET a 1", "SELECT 0")
        #expect(node.user("+@all ~* db=0").run("FLUSHDB") == "+OK\r\n")
        #expect(node.admin.run("EXISTS a", "SELECT 1", "EXISTS a") == ":0\r\n+OK\r\n:1\r\n")
    }

    @Test(
        "only a user who may write to all databases turns FLUSHDB into a flush of the store",
        arguments: [("+@all ~* db=0", false), ("+@all -config ~*", true)])
    func flushOfStore(_ rules: String, _ flushesStore: Bool) {
        let client = node.user(rules)
        _ = client.run("SET a 1")
        #expect(client.run("FLUSHDB", "DBSIZE") == "+OK\r\n:0\r\n")
        let isFlushed = node.test.node.store.statistics.tombstones == 0
        #expect(isFlushed == flushesStore)
    }

    @Test("a command that EXEC runs after its transaction needs the rights of that moment")
    func lostRightDuringExec() {
        let client = node.user("+@all ~a* &a*")
        _ = client.run("MULTI", "SET a 1", "SUBSCRIBE a", "ACL SETUSER u ~*")
        var input = IOBuffer()
        var output = IOBuffer()
        input.append(TestRedisClient.command(["EXEC"]))
        client.session.receive(&input, node: node.test.node, output: &output)
        // Hold the transaction's reply back while the rights change.
        let held = node.test.effects
        node.test.node.effects = []
        _ = node.admin.run("ACL SETUSER u resetchannels -@admin")
        #expect(client.revalidate())
        node.test.node.effects += held
        #expect(client.run().hasPrefix("*3\r\n+OK\r\n-NOPERM"))
        #expect(!node.admin.run("ACL LIST").contains("~*"))
    }

    @Test("a refusal aborts a transaction, and EXEC checks the rights again")
    func transaction() {
        let client = node.user("+@all ~a*")
        #expect(client.run("MULTI", "SET a 1", "SET b 1", "EXEC").contains("key\r\n-EXECABORT"))
        _ = client.run("MULTI", "SET a 1")
        _ = node.admin.run("ACL SETUSER u resetkeys")
        #expect(client.revalidate() && client.run("EXEC").hasPrefix("-NOPERM"))
        #expect(node.admin.run("DBSIZE") == ":0\r\n")
    }

    @Test("a transaction lists only the caller's keys")
    func listing() {
        _ = node.admin.run("MSET a 1 secret 1")
        let reply = node.user("+@all ~a*").run(
            "MULTI", "KEYS *", "SCAN 0", "RANDOMKEY", "DBSIZE", "EXEC")
        #expect(reply.hasSuffix("$1\r\na\r\n:1\r\n") && !reply.contains("secret"))
    }

    @Test(
        "a connection that loses the right to what it waits for is closed",
        arguments: [
            ("SUBSCRIBE a", "resetchannels"), ("PSUBSCRIBE a*", "-psubscribe"),
            ("MONITOR", "-monitor"), ("BLPOP a 0", "resetkeys"),
        ])
    func lostRight(_ line: String, _ rule: String) {
        let client = node.user("+@all ~a* &a*")
        _ = client.send(Array("\(line)\r\n".utf8))
        _ = node.admin.run("ACL SETUSER u -get")
        #expect(client.revalidate())
        _ = node.admin.run("ACL SETUSER u \(rule)")
        #expect(!client.revalidate())
    }

    @Test("MONITOR and SLOWLOG show a restricted user nothing about other keys")
    func monitoring() {
        let client = node.user("+@all ~a*")
        _ = node.admin.run("CONFIG SET slowlog-log-slower-than 0", "INCR secret")
        #expect(node.admin.run("SLOWLOG GET").contains("secret"))
        #expect(!client.run("SLOWLOG GET").contains("secret"))
        _ = client.run("MONITOR")
        let lines = node.admin.lines {
            _ = node.admin.run("GET a", "GET secret", "MGET a secret", "KEYS secret")
        }
        #expect(lines.count == 1 && lines[0].contains("\"GET\" \"a\""))
    }

    @Test("keyspace notifications and channel listings omit other keys")
    func notifications() {
        _ = node.connect(certificate: "admin").run("SUBSCRIBE __keyspace@0__:secret news")
        let client = node.user("+@all ~a* &*")
        #expect(client.run("PUBSUB CHANNELS") == "*1\r\n$4\r\nnews\r\n")
        _ = client.run("HELLO 3", "PSUBSCRIBE __key*")
        var received = client.run("SET a 1")
        _ = node.admin.run("SET secret 1")
        node.test.advance(.milliseconds(300))
        received += client.proceed()
        #expect(received.contains("__keyspace@0__:a") && !received.contains("secret"))
    }

    @Test("invalidations can be redirected only to a connection of the same user")
    func redirect() {
        let client = node.user("+@all")
        let other = node.connect(certificate: "u")
        _ = other.run("PING")
        #expect(client.run("CLIENT TRACKING ON REDIRECT \(node.admin.session.id)").hasPrefix("-"))
        #expect(client.run("CLIENT TRACKING ON REDIRECT \(other.session.id)") == "+OK\r\n")
    }
}
