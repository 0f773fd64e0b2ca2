import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Blocks that only read (C10)")
struct ReadOnlyBlockTests {
    private let cluster = ThreeNodeCluster()
    private let block = [["MULTI"], ["GET", "a"], ["GET", "b"], ["EXEC"]]

    private func send(_ commands: [[String]], by client: TestRedisClient) -> String {
        client.send(commands.flatMap { TestRedisClient.command($0) })
    }

    private func finish(_ client: TestRedisClient) -> String {
        (0..<100).map { _ in
            _ = cluster.exchange()
            cluster.advance(.milliseconds(1))
            return client.proceed()
        }.joined()
    }

    private var hasLocks: Bool { cluster.nodes.contains { !$0.node.replica.promises.isEmpty } }
    private var retries: UInt64 { cluster.nodes.reduce(0) { $0 + $1.metrics.atomicCommandRetries } }

    @Test("C10 blocks on three nodes take no locks and do not conflict")
    func readers() {
        _ = cluster.call([["MSET", "a", "1", "b", "2"]])
        let clients = cluster.nodes.map { TestRedisClient($0, id: 20) }
        for client in clients { _ = send(block, by: client) }
        #expect(!hasLocks)
        for client in clients { #expect(finish(client) == "*2\r\n$1\r\n1\r\n$1\r\n2\r\n") }
        #expect(retries == 0)
    }

    @Test("a block with a write takes locks")
    func writer() {
        _ = send([["MULTI"], ["GET", "a"], ["INCR", "b"], ["EXEC"]], by: cluster.client)
        #expect(hasLocks)
    }

    /// Counter-example: A block reads x. A transaction then moves 10 from x to y, and the block
    /// reads y. With only one pass, its sum would be 10 too high.
    @Test(
        "C10 a block runs again if its keys change before the second read",
        arguments: [true, false])
    func concurrentWrite(keysExist: Bool) {
        if keysExist { _ = cluster.call([["MSET", "a", "1", "b", "2"]]) }
        // Only the second node answers, and its replies are held back.
        cluster.isolated = [2]
        cluster.delayed = (1, 0)
        _ = send(block, by: cluster.client)
        #expect(finish(cluster.client) == "")
        cluster.isolated = []
        let writer = TestRedisClient(cluster.nodes[1], id: 20)
        let reply = send([["MSET", "a", "3", "b", "4"]], by: writer) + finish(writer)
        #expect(reply == "+OK\r\n")
        cluster.delayed = nil
        #expect(finish(cluster.client) == "*2\r\n$1\r\n3\r\n$1\r\n4\r\n")
        #expect(cluster.nodes[0].metrics.atomicCommandRetries == 1)
    }
}
