import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineReplication
@testable import NodeTestSupport

@Suite("Requests to a node that has just restarted")
struct StartupWaitTests {
    private let cluster = ThreeNodeCluster()
    private var test: TestNode { cluster.nodes[0] }
    private var peers: [NodeID] { cluster.nodes.dropFirst().map { $0.node.id } }
    private var isHolding: Bool { !test.node.canAcceptRequests }

    /// Leaves the first node with a topology and without connections.
    init() {
        for peer in peers { test.node.handle(.linkDown(peer), at: test.now) }
        test.node.holdRequestsWhileConnecting()
    }

    @Test("a command waits for the first connections, and then succeeds")
    func connected() {
        #expect(cluster.client.call("INCR", "visits") == "")
        for peer in peers {
            #expect(isHolding)
            test.node.handle(.linkUp(peer), at: test.now)
        }
        #expect(cluster.call([]).reply == ":1\r\n")
    }

    @Test("the wait ends when every connection attempt has failed")
    func refused() {
        for peer in peers {
            #expect(isHolding)
            test.node.handle(.linkDown(peer), at: test.now)
        }
        #expect(!isHolding)
    }

    @Test("the wait ends after one second if the members do not respond")
    func silent() {
        test.advance(.milliseconds(900))
        #expect(isHolding)
        test.advance(.milliseconds(200))
        #expect(!isHolding)
    }

    @Test("a single node does not wait")
    func alone() {
        let single = TestNode()
        single.node.holdRequestsWhileConnecting()
        #expect(TestRedisClient(single).call("INCR", "visits") == ":1\r\n")
    }
}
