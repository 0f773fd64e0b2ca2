import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("A transaction whose coordinator is paused")
struct PausedCoordinatorTests {
    private let cluster = ThreeNodeCluster()

    private func run(_ nodes: ArraySlice<TestNode>, until client: TestRedisClient) -> String {
        for _ in 0..<200 {
            _ = cluster.exchange()
            let reply = client.proceed()
            if !reply.isEmpty { return reply }
            for test in nodes { test.advance(.milliseconds(20)) }
        }
        return "no reply"
    }

    /// Counter-example: A block locks x, and its node is paused. The owners fence x, and a client
    /// sets x and then y. The node resumes and locks y. It would return the old x beside the new y,
    /// but the owners have rewritten the key of its commit record.
    @Test("a block that writes nothing starts again if its locks were recovered meanwhile (C4)")
    func recoveredLocks() {
        _ = cluster.call([["MSET", "x", "old", "y", "old"]])
        // The second node grants the locks, but its replies are held back.
        cluster.isolated = [2]
        cluster.delayed = (1, 0)
        _ = cluster.call([["MULTI"], ["GET", "x"], ["SETNX", "y", "new"], ["EXEC"]])
        #expect(cluster.nodes[1].node.replica.promises.isEmpty == false)

        cluster.isolated = [0]
        let writer = TestRedisClient(cluster.nodes[1], id: 20)
        #expect(writer.send(TestRedisClient.command(["SET", "x", "new"])) == "")
        #expect(run(cluster.nodes[1...], until: writer) == "+OK\r\n")

        cluster.nodes[0].advance(cluster.nodes[1].now.instant - cluster.nodes[0].now.instant)
        _ = cluster.exchange()
        cluster.isolated = []
        cluster.delayed = nil
        #expect(run(cluster.nodes[...], until: cluster.client) == "*2\r\n$3\r\nnew\r\n:0\r\n")
    }
}
