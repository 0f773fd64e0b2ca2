import GrepvineDistCore
import Testing

@testable import NodeTestSupport

@Suite("Hashes whose fields expire")
struct HashExpiryTests {
    private let node = TestNode()
    private let client: TestRedisClient

    init() {
        client = TestRedisClient(node)
        reply("HSETEX h PX 1000 FIELDS 1 a 1;HSETEX h PX 2000 FIELDS 1 b 2")
    }

    /// Runs semicolon-separated commands and returns the last reply.
    @discardableResult
    private func reply(_ commands: String) -> String {
        commands.split(separator: ";").map {
            client.complete($0.split(separator: " ").map(String.init))
        }.last ?? ""
    }

    @Test(
        "a hash disappears when its last field expires",
        arguments: [
            "PING", "EXPIRE h 100", "HSET h c 3;HDEL h c", "RENAME h g;RENAME g h",
            "EXPIRE h 1;PERSIST h",
        ])
    func disappears(after commands: String) {
        reply(commands)
        node.advance(.milliseconds(1500))
        #expect(reply("HKEYS h") == "*1\r\n$1\r\nb\r\n")
        node.advance(.milliseconds(600))
        #expect(reply("EXISTS h") == ":0\r\n")
        #expect(reply("KEYS *") == "*0\r\n")
        #expect(reply("SET h v NX") == "+OK\r\n")
    }

    @Test(
        "a field without an expiry keeps the hash",
        arguments: ["HSET h c 3", "HSET h b 3", "HPERSIST h FIELDS 1 a"])
    func survives(after command: String) {
        reply(command)
        node.advance(.seconds(3))
        #expect(reply("HLEN h") == ":1\r\n")
    }

    @Test(
        "the key's own expiry is independent of its fields'",
        arguments: [
            ("PTTL h", -1), ("PERSIST h", 0), ("PEXPIRE h 500;PTTL h", 500),
            ("PEXPIRE h 2000;PTTL h", 2000), ("PEXPIRE h 9000;PTTL h", 9000),
            ("PEXPIRE h 9000;HSET h c 3;PTTL h", 9000), ("PEXPIRE h 9000;HDEL h b;PTTL h", 9000),
            ("PEXPIRE h 9000;PERSIST h;PTTL h", -1), ("PEXPIRE h 9000;HPTTL h FIELDS 1 b", 2000),
        ])
    func keyExpiry(_ commands: String, _ expected: Int) {
        #expect(reply(commands).hasSuffix(":\(expected)\r\n"))
    }
}
