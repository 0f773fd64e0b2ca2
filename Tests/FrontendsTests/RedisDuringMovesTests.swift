import GrepvineDistCore
import GrepvineReports
import GrepvineStorage
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import GrepvineNodeCore
@testable import GrepvineQueries
@testable import NodeTestSupport

@Suite("Redis clients while partitions move")
struct RedisDuringMovesTests {
    /// The partition of the key `foo`, which the third member of a `ClusterModeFixture` owns.
    private static let partition = Partition(of: "foo")

    /// Starts the joint phase of a move of `foo` to the fixture's own node.
    private func beginMove(in cluster: ClusterModeFixture) throws {
        var draft = TopologyDraft(try #require(cluster.test.topology))
        let ids = ClusterModeFixture.ids
        draft.replan()
        draft.begin(PartitionMove(source: ids[2], destination: ids[0]), of: Self.partition)
        cluster.test.node.context.route(by: draft.build())
    }

    @Test("the destination of a move does not redirect to a source that may redirect back")
    func noLoop() throws {
        let cluster = ClusterModeFixture(replicas: 1)
        #expect(cluster.test.change { $0.redirects(Self.partition) })
        try beginMove(in: cluster)
        #expect(cluster.test.change { !$0.redirects(Self.partition) })
    }

    @Test("the destination of a move is not the master, even if the source is down")
    func destinationIsNoMaster() throws {
        let cluster = ClusterModeFixture(replicas: 1)
        cluster.stop(2)
        let before = try cluster.slots().masters
        try beginMove(in: cluster)
        #expect(try cluster.slots().masters == before)
    }

    @Test("a command in a MULTI block is queued on a node that is not its master")
    func multi() {
        let client = ClusterModeFixture(replicas: 1).client
        #expect(client.call("MULTI") == "+OK\r\n")
        #expect(client.call("INCR", "foo") == "+QUEUED\r\n")
        #expect(client.call("MGET", "foo", "bar").hasPrefix("-CROSSSLOT "))
    }

    @Test("a former master returns the keys of a moved slot in SCAN, but not in KEYS or DBSIZE")
    func formerMaster() throws {
        let cluster = ThreeNodeCluster { $0.respMode = .cluster }
        let test = cluster.nodes[0]
        // The peers have no Redis port, so the first node is the master of all slots.
        cluster.store("k", on: [0, 1, 2])
        let moved = cluster.topology(ownedBy: [1, 2])
        cluster.install(moved, on: [1, 2])
        test.change { $0.adopt(moved) }
        #expect(cluster.call([["DBSIZE"]]).reply == ":0\r\n")
        #expect(cluster.call([["KEYS", "*"]]).reply == "*0\r\n")
        let start = ScanCursor.start(of: Partition(of: "k"))
        let cursor = ScanCursor(start, of: cluster.nodes[1].node.id, since: 7).number
        #expect(cluster.call([["SCAN", "\(cursor)"]]).reply.hasSuffix("*1\r\n$1\r\nk\r\n"))
    }

    @Test("a node that has left still gets messages, and names itself in CLUSTER NODES")
    func leftNode() throws {
        let cluster = ThreeNodeCluster(owners: 1) { $0.respMode = .cluster }
        let subscriber = TestRedisClient(cluster.nodes[2])
        _ = subscriber.call("SUBSCRIBE", "news")
        cluster.install(cluster.topology(ownedBy: [1], without: 2))
        #expect(cluster.call([["PUBLISH", "news", "hello"]]).reply == ":1\r\n")
        #expect(subscriber.proceed().hasSuffix("hello\r\n"))
        let nodes = try TestRedisClient(cluster.nodes[2], id: 10).value("CLUSTER NODES").text
        #expect(
            nodes?.split(separator: "\n").map { $0.contains("myself") } == [false, false, true])
    }

    @Test("a master publishes the keyspace events that it collected before it lost the slot")
    func keyEvents() {
        let cluster = ThreeNodeCluster()
        _ = cluster.client.call("SUBSCRIBE", "__keyevent@0__:set")
        cluster.store("k", on: [0])
        let moved = cluster.topology(ownedBy: [1, 2])
        cluster.nodes[0].change { $0.adopt(moved) }
        #expect(cluster.client.proceed().hasSuffix("$1\r\nk\r\n"))
    }

    @Test("a peer that connects learns at once that keyspace events are wanted")
    func interest() {
        let cluster = ThreeNodeCluster()
        let test = cluster.nodes[0]
        let peer = cluster.nodes[1].node.id
        test.node.handle(.linkDown(peer), at: test.now)
        _ = cluster.client.call("SUBSCRIBE", "__keyevent@0__:set")
        test.node.handle(.linkUp(peer), at: test.now)
        _ = cluster.exchange()
        #expect(cluster.nodes[1].change { $0.replica.store.keyChanges.filter == .writes })
    }

    @Test("a blocked client is served after its key has moved away from its node")
    func blockedClient() {
        let cluster = ThreeNodeCluster()
        #expect(cluster.call([["BLPOP", "queue", "0"]]).reply == "")
        cluster.install(cluster.topology(ownedBy: [1, 2]))
        _ = TestRedisClient(cluster.nodes[1]).call("RPUSH", "queue", "job")
        _ = cluster.exchange()
        cluster.advance(.milliseconds(20))
        #expect(cluster.call([]).reply == "*2\r\n$5\r\nqueue\r\n$3\r\njob\r\n")
    }
}
