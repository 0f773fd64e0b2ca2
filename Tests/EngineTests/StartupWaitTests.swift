import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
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

    @Test(
        "a node that finds no cluster says why after one second",
        arguments: [("GET", "looking for cluster"), ("AUTH", "cannot check credentials")])
    func noCluster(command: String, reason: String) {
        let lone = TestNode {
            $0.seeds = [GrepvineAddress(host: "127.0.0.1", port: 1)]
            $0.requiresAuthentication = command == "AUTH"
        }
        lone.node.holdRequestsWhileConnecting()
        let client = TestRedisClient(lone)
        #expect(client.call(command, "word") == "")
        lone.advance(.milliseconds(1100))
        let reply = client.proceed()
        #expect(reply.hasPrefix("-CLUSTERDOWN") && reply.contains(reason))
    }

    @Test("over RPC, a command waits for the cluster, and a request for diagnosis does not")
    func rpc() throws {
        let lone = TestNode { $0.seeds = [GrepvineAddress(host: "127.0.0.1", port: 1)] }
        lone.node.holdRequestsWhileConnecting()
        let start = lone.now.instant
        let client = TestRPCClient(lone)
        #expect(try client.logIn() == nil)
        _ = try client.call(.health)
        #expect(lone.now.instant == start)
        #expect(try client.failure(of: .get("key", nil)) == .notReady)
        #expect(lone.now.instant - start >= StartupWait.limit)
    }

    @Test("over RPC, a login waits until the node can know the users", arguments: [false, true])
    func rpcLogin(isHolding: Bool) throws {
        let lone = TestNode {
            $0.seeds = [GrepvineAddress(host: "127.0.0.1", port: 1)]
            $0.requiresAuthentication = true
        }
        if isHolding { lone.node.holdRequestsWhileConnecting() }
        let start = lone.now.instant
        let failure = try TestRPCClient(lone).logIn(Credentials(secret: Array("word".utf8)))
        #expect(failure?.code == .notReady)
        #expect((lone.now.instant - start >= StartupWait.limit) == isHolding)
    }

    @Test("requests wait for each step towards an admission, but never beyond their timeout")
    func admission() {
        let lone = TestNode { $0.seeds = [GrepvineAddress(host: "127.0.0.1", port: 1)] }
        var wait = StartupWait(lone.node.context)
        let steps: [(seconds: Int, admission: ClusterFormation.Admission?, holds: Bool)] = [
            (0, nil, true), (0, .topology, true), (3, .rebalance(epoch: 2), true),
            (1, .rebalance(epoch: 2), false), (9, .rebalance(epoch: 2), false),
            (1, .decision(after: 7), true), (3, .decision(after: 7), true), (0, nil, false),
        ]
        for (number, step) in steps.enumerated() {
            lone.advance(.seconds(step.seconds))
            let holds = wait.holdsRequests(expecting: step.admission, lone.node.context)
            #expect(holds == step.holds, "step \(number)")
        }
    }

    @Test("a single node does not wait")
    func alone() {
        let single = TestNode()
        single.node.holdRequestsWhileConnecting()
        #expect(TestRedisClient(single).call("INCR", "visits") == ":1\r\n")
    }
}
