import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Transactions on a full single node")
struct FullNodeTransactionTests {
    private static let large = String(repeating: "v", count: 20_000)

    /// Returns a client of a node that holds `string`, `list` and `set` and has no space left.
    private static func fullNode() -> TestRedisClient {
        let client = TestRedisClient(TestNode { $0.limits.maxMemory = 4 << 20 })
        _ = client.complete(["SET", "string", large])
        _ = client.complete(["RPUSH", "list", large])
        _ = client.complete(["SADD", "set", large])
        let filler = String(repeating: "f", count: 500)
        for number in 0..<10_000 where client.call("SET", "fill \(number)", filler) != "+OK\r\n" {
            break
        }
        return client
    }

    private static func contents(_ client: TestRedisClient) -> [String] {
        ["string", "list", "set", "target"].map { client.complete(["DUMP", $0]) }
    }

    private static let longName = String(repeating: "n", count: 900)

    @Test(
        "a transaction that does not fit changes nothing and says so", .long,
        arguments: [
            ["RENAME", "string", longName], ["LMOVE", "list", longName, "LEFT", "LEFT"],
            [
                "EVAL", "redis.call('del', KEYS[1]) redis.call('setrange', KEYS[2], 50000, 'x')",
                "2", "set", "target",
            ],
        ])
    func rejected(_ command: [String]) {
        let client = Self.fullNode()
        let before = Self.contents(client)
        let reply = client.complete(command)
        #expect(reply.hasPrefix("-OOM") && reply.hasSuffix("; nothing was written\r\n"))
        #expect(Self.contents(client) == before)
        // The keys are not left locked, and deletes need no space.
        let delete = "return redis.call('del', unpack(KEYS))"
        #expect(client.complete(["EVAL", delete, "3", "string", "list", "set"]) == ":3\r\n")
    }

    @Test("a transaction on a full node may use the space that it frees")
    func netGrowth() {
        let client = Self.fullNode()
        #expect(client.complete(["RENAME", "string", "list"]) == "+OK\r\n")
        #expect(client.complete(["STRLEN", "list"]) == ":20000\r\n")
    }
}
