import GrepvineDistCore
import GrepvineReports
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineFrontends
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("The Redis front end")
struct RedisConnectionTests {
    @Test("every command rejects a wrong number of arguments", .long)
    func arity() {
        for spec in RESPCommandSpec.table {
            let minCount = abs(spec.arity)
            var counts = minCount > 1 ? [minCount - 1] : []
            if spec.arity > 0 { counts.append(spec.arity + 1) }
            for count in counts {
                let arguments = [spec.name.uppercased()] + Array(repeating: "x", count: count - 1)
                let reply = TestRedisClient(TestNode()).send(TestRedisClient.command(arguments))
                #expect(
                    reply == "-ERR wrong number of arguments for '\(spec.name)' command\r\n")
            }
        }
        #expect(Set(RESPCommandSpec.table.map(\.name)).count == RESPCommandSpec.table.count)
    }

    @Test(
        "basic commands reply as in Redis",
        arguments: [
            ("PING", "+PONG\r\n"), ("ping hello", "$5\r\nhello\r\n"),
            ("ECHO a", "$1\r\na\r\n"), ("GET absent", "$-1\r\n"), ("SET k v", "+OK\r\n"),
            ("SET k v EX 1 EX 2", "+OK\r\n"), ("SET k v EX x ex 2", "+OK\r\n"),
            ("SET k v EX 10", "+OK\r\n"), ("SETEX k 10 v", "+OK\r\n"),
            ("PSETEX k 10 v", "+OK\r\n"), ("MSET a 1 b 2", "+OK\r\n"),
            ("MGET a b", "*2\r\n$-1\r\n$-1\r\n"), ("DEL a b c", ":0\r\n"),
            ("EXISTS a a", ":0\r\n"), ("STRLEN a", ":0\r\n"), ("TYPE a", "+none\r\n"),
            ("TTL a", ":-2\r\n"), ("PTTL a", ":-2\r\n"), ("EXPIRETIME a", ":-2\r\n"),
            ("EXPIRE a 10", ":0\r\n"), ("PERSIST a", ":0\r\n"), ("DBSIZE", ":0\r\n"),
            ("SELECT 0", "+OK\r\n"), ("SELECT 16", "-ERR DB index is out of range\r\n"),
            ("READONLY", "+OK\r\n"), ("CLIENT ID", ":9\r\n"), ("CLIENT GETNAME", "$-1\r\n"),
            ("ROLE", "*3\r\n$6\r\nmaster\r\n:0\r\n*0\r\n"), ("RESET", "+RESET\r\n"),
            ("CLUSTER KEYSLOT foo", ":12182\r\n"), ("CLUSTER KEYSLOT {foo}x", ":12182\r\n"),
            ("CONSISTENCY ONE", "+OK\r\n"), ("CONSISTENCY READ ALL", "+OK\r\n"),
            ("SCAN 0", "*2\r\n$1\r\n0\r\n*0\r\n"), ("QUIT", "+OK\r\n"),
        ])
    func replies(_ line: String, _ reply: String) {
        let arguments = line.split(separator: " ").map(String.init)
        #expect(TestRedisClient(TestNode()).send(TestRedisClient.command(arguments)) == reply)
    }

    @Test(
        "an invalid command gets a specific error and writes nothing",
        arguments: [
            ("SET k v EX", "ERR syntax error"), ("SET k v EX ten", "ERR value is not an integer"),
            ("SET k v EX 0", "ERR invalid expire time in 'set' command"),
            ("SET k v EX 1 PX 1", "ERR syntax error"), ("SET k v KEEPTTL EX 1", "ERR syntax error"),
            ("SET k v EX 9223372036854775807", "ERR invalid expire time"),
            ("SETEX k 0 v", "ERR invalid expire time in 'setex' command"),
            ("SETEX k x v", "ERR value is not an integer"),
            ("MSET k v other", "ERR wrong number of arguments for 'mset' command"),
            ("EXPIRE k ten", "ERR value is not an integer"),
            ("EXPIRE k 10 SOON", "ERR Unsupported option SOON"), ("SCAN x", "ERR invalid cursor"),
            ("SCAN 0 COUNT 0", "ERR syntax error"), ("SCAN 0 LIKE", "ERR syntax error"),
            ("CONSISTENCY MOST", "ERR syntax error, expected CONSISTENCY"), ("HELLO 4", "NOPROTO"),
            ("HELLO 3 AUTH a b", "WRONGPASS"), ("AUTH secret", "ERR AUTH"),
            ("AUTH nobody secret", "WRONGPASS"), ("AUTH default a b", "ERR syntax error"),
            ("CONFIG SET a b", "ERR Unknown option"),
            ("CLUSTER MEET", "ERR unknown subcommand"), ("CLIENT KILL", "ERR unknown subcommand"),
            ("NONSENSE a b", "ERR unknown command 'NONSENSE', with args beginning with: 'a' 'b'"),
        ])
    func invalidCommands(_ line: String, _ reason: String) throws {
        let client = TestRedisClient(TestNode())
        let reply = try client.value(line)
        guard case .error(let text) = reply else {
            Issue.record("\(line) gave \(reply)")
            return
        }
        #expect(text.contains(reason), "\(text)")
        #expect(try client.value("GET k") == .null)
        #expect(try client.value("DBSIZE") == .integer(0))
    }

    @Test("HELLO chooses the protocol of everything that follows")
    func hello() throws {
        let client = TestRedisClient(TestNode())
        #expect(client.call("GET", "k") == "$-1\r\n")
        guard case .map(let fields) = try client.value("HELLO 3 SETNAME me") else {
            Issue.record("no map")
            return
        }
        #expect(fields.contains(RESPValue.Pair(.bulk(Array("proto".utf8)), .integer(3))))
        #expect(client.call("GET", "k") == "_\r\n")
        #expect(try client.value("CLIENT GETNAME").text == "me")
        #expect(client.call("CONSISTENCY").hasPrefix("%2\r\n"))
        #expect(try client.value("HELLO 2").elements?.count == 14)
        #expect(client.call("GET", "k") == "$-1\r\n")
        // A rejected HELLO changes nothing.
        #expect(client.call("HELLO", "3", "NOSUCH").hasPrefix("-ERR"))
        #expect(client.call("GET", "k") == "$-1\r\n")
    }

    /// A mixed pipeline with binary values, inline commands and empty lines.
    private static let pipeline: [UInt8] = {
        var bytes: [UInt8] = []
        for number in 0..<34 {
            bytes += TestRedisClient.command(["SET", "key:\(number)", "a\r\nb\0c \(number)"])
        }
        bytes += Array("PING \"two words\"\r\n\r\nGET key:3\r\n".utf8)
        bytes += TestRedisClient.command(["MGET", "key:1", "absent", "key:2"])
        bytes += TestRedisClient.command(["nonsense"]) + TestRedisClient.command(["GET"])
        bytes +=
            TestRedisClient.command(["HELLO", "3"]) + TestRedisClient.command(["GET", "absent"])
        for number in 0..<4 { bytes += TestRedisClient.command(["GET", "key:\(number)"]) }
        return bytes + Array("QUIT\r\n".utf8) + TestRedisClient.command(["PING"])
    }()

    @Test("a pipeline gives the same output when split at any byte", .long)
    func splits() {
        let unsplit = TestRedisClient(TestNode()).send(Self.pipeline)
        #expect(unsplit.hasPrefix("+OK\r\n") && unsplit.hasSuffix("+OK\r\n"))
        // The pipeline is idempotent, so all splits can share one node.
        let test = TestNode()
        for split in Self.pipeline.indices {
            let client = TestRedisClient(test)
            let both = client.send(Self.pipeline[..<split]) + client.send(Self.pipeline[split...])
            guard both == unsplit else {
                Issue.record("split at \(split): \(both.count) of \(unsplit.count) bytes")
                return
            }
        }
        let client = TestRedisClient(test)
        #expect(Self.pipeline.map { client.send([$0]) }.joined() == unsplit)
        #expect(client.session.isClosing)
    }

    @Test("commands with large replies pause until the output buffer drains (W6)")
    func largeReplies() {
        let client = TestRedisClient(TestNode())
        let value = String(repeating: "v", count: 300_000)
        #expect(client.call("SET", "k", value) == "+OK\r\n")
        var flood: [UInt8] = []
        for _ in 0..<50 {
            flood += TestRedisClient.command(["GET", "k"]) + Array("PING \"a b\"\r\n".utf8)
        }
        flood += Array("*2\r\n$4\r\nEC".utf8)
        var outputs = [client.send(flood)]
        #expect(outputs[0].utf8.count < IOBuffer.outputHighWaterMark + 310_000)
        while outputs.count < 100, let last = outputs.last, !last.isEmpty {
            outputs.append(client.proceed())
        }
        outputs.append(client.send(Array("HO\r\n$1\r\nx\r\n".utf8)))
        let expected =
            String(repeating: "$300000\r\n\(value)\r\n$3\r\na b\r\n", count: 50) + "$1\r\nx\r\n"
        #expect(outputs.joined() == expected)
        #expect(outputs.count > 10)
    }

    @Test("one command may name more keys than are looked up at once")
    func manyKeys() throws {
        let client = TestRedisClient(TestNode())
        let keys = (0..<1100).map { "k\($0)" }
        #expect(client.complete(["MSET"] + keys.flatMap { [$0, "v"] }) == "+OK\r\n")
        #expect(
            client.complete(["MGET"] + keys + ["absent"])
                == "*1101\r\n" + String(repeating: "$1\r\nv\r\n", count: 1100) + "$-1\r\n")
        #expect(client.complete(["DEL"] + keys) == ":1100\r\n")
        #expect(try client.value("DBSIZE") == .integer(0))
    }

    @Test("an oversized argument is rejected from its header and the connection stays usable")
    func tooLarge() {
        let client = TestRedisClient(TestNode())
        let start = "*5\r\n$3\r\nSET\r\n$1\r\nk\r\n$9000000\r\n"
        #expect(
            client.send(Array("PING\r\n\(start)".utf8))
                == "+PONG\r\n-ERR value is 9000000 bytes, the "
                + "limit is 8388608 (max-value-size); nothing was written\r\n")
        // Commands embedded in the oversized value must not be executed.
        let embedded = TestRedisClient.command(["SET", "inside", "v"])
        var rest = Array(repeating: embedded, count: 9_000_000 / embedded.count).flatMap { $0 }
        rest += Array(repeating: UInt8(ascii: "x"), count: 9_000_000 - rest.count)
        rest += Array("\r\n$2\r\nEX\r\n$2\r\n10\r\n".utf8)
        for start in stride(from: 0, to: rest.count, by: 1 << 20) {
            #expect(client.send(rest[start..<min(start + 1 << 20, rest.count)]) == "")
            #expect(client.unread < 10)
        }
        #expect(client.call("DBSIZE") == ":0\r\n")
    }

    @Test(
        "MSET writes nothing when a key or a value is rejected",
        arguments: [(key: 1, value: 70_001), (0, 1), (65_536, 1)])
    func rejectedItem(key: Int, value: Int) {
        let client = TestRedisClient(TestNode { $0.limits.maxValueSize = 70_000 })
        let arguments = [
            "MSET", "a", "1", String(repeating: "k", count: key),
            String(repeating: "v", count: value),
        ]
        #expect(client.send(TestRedisClient.command(arguments)).hasPrefix("-ERR "))
        #expect(client.call("DBSIZE") == ":0\r\n")
    }

    @Test(
        "an HTTP request closes the connection before its body is parsed",
        arguments: [
            "POST / HTTP/1.1\r\nHost: x\r\n\r\n", "GET / HTTP/1.1\r\n\r\n", "Host: x\r\n",
            "host:x\n", "PUT /k HTTP/1.0\n\n", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "POST\r\n",
            "\r\n\r\nOPTIONS * HTTP/1.1\r\n", "Content-Type: text/plain\r\n\r\n",
        ])
    func http(_ head: String) {
        let body = Array("SET pwned 1\r\n".utf8) + TestRedisClient.command(["SET", "pwned", "1"])
        let test = TestNode()
        let bytes = TestRedisClient.command(["PING"]) + Array(head.utf8) + body
        for split in [0, 16, 20, bytes.count - body.count, bytes.count - 3] {
            let client = TestRedisClient(test)
            #expect(client.send(bytes[..<split]) + client.send(bytes[split...]) == "+PONG\r\n")
            #expect(client.session.isClosing)
        }
        #expect(TestRedisClient(test).call("DBSIZE") == ":0\r\n")
    }

    @Test(
        "a protocol error closes the connection with Redis's error message",
        arguments: [
            ("*x\r\n", "invalid multibulk length"), ("*1\r\n$x\r\n", "invalid bulk length"),
            ("*1\r\n+PING\r\n", "expected '$', got '+'"), ("PING \"a\r\n", "unbalanced quotes"),
            ("*1\r\n$4294967296\r\n", "invalid bulk length"),
        ])
    func protocolErrors(_ bytes: String, _ reason: String) {
        let client = TestRedisClient(TestNode())
        let reply = client.send(Array("PING\r\n".utf8) + Array(bytes.utf8))
        #expect(reply.hasPrefix("+PONG\r\n-ERR Protocol error: "))
        #expect(reply.contains(reason), "\(reply)")
        #expect(client.session.isClosing)
        #expect(client.call("PING") == "")
    }

    @Test("SCAN walks every key once, whatever COUNT, and filters by MATCH and TYPE")
    func scan() throws {
        let client = TestRedisClient(TestNode())
        let names = (0..<300).map { "user:\($0)" } + (0..<50).map { "item:\($0)" }
        for name in names { #expect(client.call("SET", name, "v") == "+OK\r\n") }
        for options in ["", " COUNT 1", " COUNT 1000"] {
            #expect(try walk(client, options).sorted() == names.sorted())
        }
        #expect(try walk(client, " MATCH item:*").count == 50)
        #expect(try walk(client, " MATCH user:1? COUNT 7").count == 10)
        #expect(try walk(client, " TYPE string").count == 350)
        #expect(try walk(client, " TYPE list") == [])
        #expect(try client.value("DBSIZE") == .integer(350))
    }

    private func walk(_ client: TestRedisClient, _ options: String) throws -> [String] {
        var keys: [String] = []
        var cursor = "0"
        for _ in 0..<5000 {
            let page = try #require(try client.value("SCAN \(cursor)\(options)").elements)
            keys += (page[1].elements ?? []).compactMap(\.text)
            cursor = page[0].text ?? ""
            if cursor == "0" { return keys }
        }
        Issue.record("the scan did not terminate")
        return keys
    }
}
