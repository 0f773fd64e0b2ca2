import GrepvineDataTypes
import GrepvineDistCore
import GrepvineReports
import GrepvineTransport
import Testing

@testable import GrepvineFrontends
@testable import GrepvineNodeCore
@testable import GrepvineServices
@testable import NodeTestSupport

@Suite("Logins of Redis clients")
struct RedisLoginTests {
    private let node = SecureRedisNode()

    @Test("before a login, every command but AUTH, HELLO, RESET and QUIT gets NOAUTH")
    func everyCommand() {
        let client = node.connect()
        for spec in RESPCommandSpec.table
        where !["auth", "hello", "reset", "quit"].contains(spec.name) {
            let line = spec.name + String(repeating: " 1", count: abs(spec.arity) - 1)
            #expect(client.run(line) == "-NOAUTH Authentication required.\r\n", "\(line)")
        }
        #expect(client.run("HELLO 3").hasPrefix("-NOAUTH HELLO"))
        #expect(node.admin.run("DBSIZE") == ":0\r\n")
    }

    @Test(
        "credentials that do not cover a key neither read nor change it",
        arguments: [
            ("none", "NOAUTH"), ("wrong", "NOAUTH"), ("expired", "NOAUTH"), ("revoked", "NOAUTH"),
            ("other prefix", "NOPERM"),
        ])
    func credentials(_ kind: String, _ code: String) throws {
        _ = node.admin.run("SET team/a secret")
        let rules = Role.write.rules(prefixes: [kind == "other prefix" ? "other/" : "team/"])
        var token = try node.submit(
            .createToken(rules: rules, lifetime: .seconds(kind == "expired" ? 1 : 99), comment: "")
        ).token
        if kind == "wrong" { token += "x" }
        if kind == "expired" { node.test.advance(.seconds(2)) }
        if kind == "revoked" { _ = try node.submit(.revokeToken(id: token)) }
        let client = node.connect()
        if kind != "none" {
            #expect(client.run("AUTH \(token)").hasPrefix(code == "NOPERM" ? "+OK" : "-WRONGPASS"))
        }
        let lines = [
            "GET team/a", "SET team/a x", "SETEX team/a 9 x", "DEL team/a", "MGET other/a team/a",
            "RENAME team/a other/a", "WATCH team/a", "FLUSHALL", "SUBSCRIBE team/news",
        ]
        for line in lines { #expect(client.run(line).hasPrefix("-\(code) "), "\(line)") }
        #expect(node.admin.run("GET team/a", "TTL team/a") == "$6\r\nsecret\r\n:-1\r\n")
    }

    @Test("a pipeline waits for its login, and RESET logs out")
    func password() {
        _ = node.user(">right ~* +@all")
        let client = node.connect()
        let large = String(repeating: "v", count: 20_000)
        #expect(client.run("HELLO 3 AUTH u wrong", "GET a").hasPrefix("-WRONGPASS"))
        #expect(client.run("AUTH u right", "SET a \(large)", "GET b") == "+OK\r\n+OK\r\n$-1\r\n")
        #expect(client.run("AUTH u wrong", "ACL WHOAMI").hasSuffix("disabled.\r\n$1\r\nu\r\n"))
        #expect(client.run("CLIENT INFO").contains(" user=u "))
        #expect(client.run("RESET", "GET a") == "+RESET\r\n-NOAUTH Authentication required.\r\n")
        #expect(client.run("HELLO 3 AUTH u right", "GET b").hasSuffix("*0\r\n_\r\n"))
    }

    @Test(
        "a large command before a login closes the connection",
        arguments: ["*11\r\n", "*2\r\n$4\r\nAUTH\r\n$16385\r\n"])
    func largeCommand(_ start: String) {
        let client = node.connect()
        #expect(client.send(start.utf8).hasPrefix("-ERR Protocol error"))
        #expect(client.session.isClosing)
    }

    @Test("a client that has not logged in cannot pile up replies")
    func unreadReplies() {
        let client = node.connect()
        let replies = client.send(String(repeating: "PING\r\n", count: 5000).utf8)
        #expect(client.session.isClosing && replies.utf8.count < 70_000)
    }

    @Test("ACL creates, shows and deletes a user, and rejects unknown commands")
    func management() throws {
        let client = node.user("%R~a* +get +config|get")
        #expect(node.admin.run("ACL SETUSER u +config|nosuch").hasPrefix("-ERR"))
        #expect(
            try node.admin.value("ACL LIST").elements?.map(\.text)
                == ["user u on %R~a* resetchannels -@all +get +config|get"])
        #expect(try node.admin.value("ACL GETUSER u").elements?[7].text == "%R~a*")
        #expect(client.run("GET b") == "-NOPERM No permissions to access a key\r\n")
        let entry = try node.admin.value("ACL LOG").elements?.first?.elements
        #expect([3, 7, 9].map { entry?[$0].text } == ["key", "b", "u"])
        #expect(node.admin.run("ACL DELUSER u nobody") == ":1\r\n")
        #expect(!client.revalidate() && client.session.isClosing)
    }

    @Test("MONITOR and SLOWLOG never show a password")
    func secrets() {
        _ = node.admin.run("CONFIG SET slowlog-log-slower-than 0", "MONITOR")
        let client = node.connect(certificate: "admin")
        let lines = client.lines {
            _ = client.run("ACL SETUSER default on >hunter2 +@all ~*", "AUTH hunter2")
            _ = client.run("HELLO 2 AUTH default hunter2", "CONFIG SET requirepass hunter2", "PING")
        }
        #expect(lines.count == 1 && lines[0].contains("PING"))
        #expect(!node.admin.run("SLOWLOG GET").contains("hunter2"))
    }

    @Test("a node without authentication accepts the default user before its cluster has formed")
    func beforeFormation() {
        let client = TestRedisClient(TestNode { $0.seeds = [GrepvineAddress(host: "h2", port: 1)] })
        #expect(client.test.topology == nil)
        #expect(client.call("AUTH", "default", "anything") == "+OK\r\n")
        #expect(client.session.caller.proof == .anonymous(isProvisional: true))
    }
}
