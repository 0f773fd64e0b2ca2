import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineQueries
@testable import NodeTestSupport

@Suite("FLUSHALL, key counts and reservations while partitions move")
struct KeyspaceDuringMovesTests {
    @Test("DBSIZE on a node that is behind counts on the new owner")
    func count() {
        let cluster = ThreeNodeCluster(owners: 1)
        cluster.install(cluster.topology(ownedBy: [2]), on: [1, 2])
        cluster.store("k", on: [2])
        #expect(cluster.call([["DBSIZE"]]).reply == ":1\r\n")
    }

    @Test("a node does not count the keys of a partition that is still moving to it")
    func ownedKeys() {
        let cluster = ThreeNodeCluster(owners: 2)
        cluster.install(cluster.jointTopology(moving: Partition(of: "k")))
        cluster.store("k", on: [0, 1])
        #expect(cluster.value(of: "k", at: 0) == "v")
        #expect(cluster.nodes.map { $0.change { $0.replica.ownedKeys($0.context) } } == [0, 1, 0])
    }

    @Test("a duplicated reply to phase one of FLUSHALL does not count for phase two")
    func lateReply() {
        let cluster = ThreeNodeCluster(owners: 1)
        let test = cluster.nodes[0]
        let owner = cluster.nodes[1].node.id
        cluster.isolated = [1]
        let before = test.node.context.nextID()
        #expect(cluster.call([["FLUSHALL"]]).reply == "")
        let flushIDs = before..<test.node.context.nextID()
        func reply(_ message: FlushReplyMessage) -> String {
            for flushID in flushIDs {
                test.change {
                    let header = $0.context.header(of: .flushReply, request: flushID)
                    let envelope = MessageEnvelope(header: header, sender: owner, deadline: nil)
                    IncomingMessage(.flushReply, local: message, envelope).deliver(to: $0)
                }
            }
            _ = cluster.exchange()
            return cluster.client.proceed()
        }
        #expect(reply(.suspended) == "")
        #expect(reply(.suspended) == "")
        #expect(reply(.dropped) == "+OK\r\n")
    }

    @Test("FLUSHALL reaches an owner that its coordinator did not know at first")
    func newMember() throws {
        let cluster = ThreeNodeCluster(owners: 1)
        let new = cluster.topology(ownedBy: [2])
        let old = try #require(
            Topology(
                cluster: new.cluster, clusterID: new.clusterID, epoch: 2, replicas: 1,
                members: Array(new.members.prefix(2)), ownerTable: Partition.all.map { _ in 1 }))
        cluster.install(old, on: [0])
        cluster.install(new, on: [1, 2])
        cluster.store("k", on: [2])
        #expect(cluster.call([["FLUSHALL"]]).reply == "+OK\r\n")
        #expect(cluster.value(of: "k", at: 2) == nil)
    }

    @Test("FLUSHALL and space reservations need a joint quorum")
    func jointQuorum() {
        let cluster = ThreeNodeCluster(owners: 2)
        cluster.install(cluster.jointTopology(moving: Partition(of: "k")))
        let ids = cluster.nodes.map { $0.node.id }
        var claim = cluster.nodes[0].change {
            SpaceClaim(TransactionWrites(creating: ["k"], size: 1), $0.context)
        }
        claim.granted = [ids[0], ids[1]]
        #expect(!claim.isGranted(at: .quorum))
        claim.granted = ids
        #expect(claim.isGranted(at: .quorum))

        let test = cluster.nodes[1]
        test.node.handle(.linkDown(ids[0]), at: test.now)
        #expect(TestRedisClient(test).call("FLUSHALL").hasPrefix("-NOREPLICAS "))
    }
}
