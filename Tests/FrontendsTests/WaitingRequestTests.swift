import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineDataTypes
@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Large requests wait for the memory budget (W6)", .long)
struct WaitingRequestTests {
    private static let unread = MemoryHolder(.replies, session: 999)

    /// Returns a client of a node that holds large values, and whose other clients have left their
    /// user's share of the budget unread.
    private static func clientOfExhaustedNode() -> TestRedisClient {
        let client = TestRedisClient(TestNode { $0.limits.maxMemory = 16 << 20 })
        let elements = (0..<40).map { "\($0)" + String(repeating: "x", count: 10_000) }
        _ = client.complete(["SET", "string", elements.joined()])
        _ = client.complete(["RPUSH", "list"] + elements)
        _ = client.complete(["SADD", "set"] + elements)
        _ = client.complete(["ZADD", "zset"] + elements.flatMap { ["1", $0] })
        client.test.node.context.budget.setUser("default", of: unread.session)
        client.test.node.context.budget.hold(32 << 20, for: unread)
        return client
    }

    @Test(
        "a large read waits beyond its timeout for room, and the pipeline stays in order",
        arguments: [
            ["GET", "string"], ["LRANGE", "list", "0", "-1"], ["SMEMBERS", "set"],
            ["ZRANGEBYSCORE", "zset", "0", "5"], ["SUNION", "set", "other"],
        ])
    func waits(_ command: [String]) {
        let client = Self.clientOfExhaustedNode()
        let pipeline = [command, command, ["DEL", command[1]]].flatMap(TestRedisClient.command)
        #expect(client.send(pipeline).isEmpty)
        client.test.advance(.seconds(6))
        #expect(client.proceed().isEmpty)
        client.test.node.context.budget.release(Self.unread)
        let reply = (0..<6).map { _ in client.proceed() }.joined().utf8
        #expect(reply.count > 800_000 && reply.suffix(4).elementsEqual(":1\r\n".utf8))
        let reserved = client.test.node.context.budget.bytes
        #expect(reserved == 0)
    }

    @Test(
        "a small read of a large collection does not wait",
        arguments: [
            ["LRANGE", "list", "-3", "-1"], ["SISMEMBER", "set", "a"], ["LPOP", "list"],
            ["ZRANGEBYSCORE", "zset", "0", "5", "LIMIT", "0", "2"],
        ])
    func smallReads(_ command: [String]) {
        let reply = Self.clientOfExhaustedNode().send(TestRedisClient.command(command))
        #expect(!reply.isEmpty && !reply.hasPrefix("-"))
    }

    @Test(
        "a read that repeats a small element many times waits",
        arguments: ["SRANDMEMBER s -400", "HMGET h" + String(repeating: " f", count: 400)])
    func repeats(_ command: String) {
        let client = Self.clientOfExhaustedNode()
        let element = String(repeating: "x", count: 1000)
        _ = client.complete(["SADD", "s", element])
        _ = client.complete(["HSET", "h", "f", element])
        #expect(client.send(Array("\(command)\r\n".utf8)).isEmpty)
        client.test.node.context.budget.release(Self.unread)
        #expect(client.proceed().hasPrefix("*400\r\n"))
    }

    @Test("a write that has waited beyond its timeout is not executed")
    func lateWrite() {
        let client = Self.clientOfExhaustedNode()
        #expect(client.call("LPOP", "list", "40").isEmpty)
        client.test.advance(.seconds(6))
        client.test.node.context.budget.release(Self.unread)
        #expect(client.proceed().hasSuffix("nothing was written\r\n"))
        #expect(client.complete(["LLEN", "list"]) == ":40\r\n")
    }

    @Test("KEYS waits between its pages, and then returns every key")
    func keys() {
        let client = Self.clientOfExhaustedNode()
        _ = client.complete(["MSET"] + (0..<12_000).flatMap { ["key\($0)", "v"] })
        #expect(client.call("KEYS", "key*").isEmpty)
        client.test.node.context.budget.release(Self.unread)
        #expect(client.proceed().hasPrefix("*12000\r\n"))
        let held = client.test.node.context.budget.bytes
        #expect(held == 0)
    }

    @Test("the waiting reads of a closed connection are dropped")
    func closed() {
        let client = Self.clientOfExhaustedNode()
        _ = client.call("SMEMBERS", "set")
        let before = client.test.node.context.budget.waiterCount
        client.test.node.handle(.sessionClosed(client.session.id), at: client.test.now)
        let after = client.test.node.context.budget.waiterCount
        #expect(before == 1 && after == 0)
    }

    @Test("the estimate for a range follows from its ranks, however extreme")
    func ranks() {
        let size = ValueSize(of: StoredValue(Array("a\nb\nc\nd\n".utf8), .list))
        let all = ReadExtent.all.replySize(of: size)
        #expect(ReadExtent.ranks(.min, .max).replySize(of: size) == all)
        #expect(ReadExtent.ranks(-2, -1).replySize(of: size) == all / 2)
        #expect(ReadExtent.ranks(.max, .min).replySize(of: size) == 0)
    }
}
