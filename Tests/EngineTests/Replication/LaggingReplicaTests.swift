import GrepvineDistCore
import GrepvineSimulation
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Quorums with a lagging replica")
struct LaggingReplicaTests {
    private static let keys = (0..<30).map { "key\($0)" }
    private static let writes = keys.map { ["SET", $0, "new"] }
    private static let allOK = String(repeating: "+OK\r\n", count: 30)
    private static let third = NodeID(high: 3, low: 1)

    private func disconnectThird(_ cluster: ThreeNodeCluster) {
        cluster.isolated = [2]
        for test in cluster.nodes.prefix(2) {
            test.node.handle(.linkDown(Self.third), at: test.now)
        }
    }

    private func reconnectThird(_ cluster: ThreeNodeCluster, to index: Int = 0) -> [PeerMessageKind:
        Int]
    {
        cluster.isolated = []
        cluster.nodes[index].node.handle(
            .linkUp(Self.third), at: cluster.nodes[index].now)
        return cluster.exchange()
    }

    @Test("writes and reads share frames while a replica is disconnected, and leave hints (H1)")
    func disconnected() {
        let cluster = ThreeNodeCluster()
        disconnectThird(cluster)
        let (reply, frames) = cluster.call(Self.writes)
        #expect(reply == Self.allOK && frames[.writeBatch] == 1)
        let work = cluster.nodes[0].node.pendingWork
        #expect(work.hints == 30 && work.writes == 0)
        let reads = cluster.call(Self.keys.map { ["GET", $0] }).frames
        #expect(reads[.versionBatch] == 1)
        #expect(reconnectThird(cluster)[.behind] == 1)
        #expect(Self.keys.allSatisfy { cluster.value(of: $0, at: 2) == "new" })
        #expect(cluster.nodes[0].node.pendingWork.hints == 0)
    }

    @Test("without memory for hints, writes share frames and the replica learns that it is behind")
    func fullQueue() {
        let cluster = ThreeNodeCluster { $0.hints.memoryPerNode = 0 }
        disconnectThird(cluster)
        for _ in 0..<2 {
            let (reply, frames) = cluster.call(Self.writes)
            #expect(reply == Self.allOK && frames[.writeBatch] == 1)
        }
        let hints = cluster.nodes[0].node.handoff.targets[Self.third]
        #expect(hints?.count == 0 && hints?.counts.dropped == 60)
        let partitions = PartitionSet(Self.keys.map { Partition(of: GrepvineKey($0)) })
        let dirty = cluster.nodes[0].node.antiEntropy.peerStates[Self.third]?.dirty
        #expect(hints?.missed == partitions && dirty == partitions)
        #expect(reconnectThird(cluster)[.behind] == 1)
    }

    @Test("a skipped replica does not count towards the quorum, and gets no hint too early (W3)")
    func noQuorum() {
        let cluster = ThreeNodeCluster()
        disconnectThird(cluster)
        cluster.isolated = [1, 2]
        #expect(cluster.call([["SET", "k", "v"]]).reply == "")
        cluster.advance(.seconds(6))
        #expect(cluster.client.proceed().hasPrefix("-INDETERMINATE"))
        let work = cluster.nodes[0].node.pendingWork
        #expect(work.hints == 0 && cluster.value(of: "k", at: 0) == nil)
    }

    @Test("a superseded write is retried without the disconnected replica (W2)")
    func superseded() {
        let cluster = ThreeNodeCluster()
        let other = cluster.nodes[1]
        other.setWall(other.now.wall + .milliseconds(400))
        cluster.isolated = [0]
        _ = TestRedisClient(other).call("SET", "k", "from the future")
        _ = cluster.exchange()
        disconnectThird(cluster)
        #expect(cluster.call([["SET", "k", "present"]]).reply == "+OK\r\n")
        _ = reconnectThird(cluster)
        for index in 0..<3 { #expect(cluster.value(of: "k", at: index) == "present") }
    }

    @Test(
        "atomic commands and deletes share frames while a replica is disconnected (H1)",
        arguments: ["INCR", "DEL"])
    func afterRead(command: String) {
        let cluster = ThreeNodeCluster()
        _ = cluster.call(Self.keys.map { ["SET", $0, "0"] })
        disconnectThird(cluster)
        let (reply, frames) = cluster.call(Self.keys.map { [command, $0] })
        #expect(reply == String(repeating: ":1\r\n", count: 30) && frames[.acceptBatch] == 1)
        _ = reconnectThird(cluster, to: 1)
        _ = reconnectThird(cluster)
        let expected = command == "INCR" ? "1" : ""
        #expect(Self.keys.allSatisfy { cluster.value(of: $0, at: 2) == expected })
    }

    @Test("a non-owner runs writes as rounds while an owner is down, in batches (W2)")
    func nonOwner() {
        let cluster = ThreeNodeCluster()
        let members = cluster.nodes[0].node.topology?.members ?? []
        let absent = Member(
            id: NodeID(high: 4, low: 1), name: "n4", address: GrepvineAddress(host: "h4", port: 1))
        for test in cluster.nodes {
            test.node.context.route(
                by: Topology(
                    cluster: "grepvine", clusterID: NodeID(high: 9, low: 9), epoch: 2, replicas: 3,
                    members: members + [absent],
                    ownerTable: (0..<Partition.count).flatMap { _ in [1, 2, 3] }))
            test.node.context.updatePeers()
        }
        let (reply, frames) = cluster.call(Self.writes)
        #expect(reply == Self.allOK && frames[.forwardBatch] == 1 && frames[.acceptBatch] == 1)
        #expect(frames[.writeBatch] == nil)
        #expect(cluster.nodes[1].node.pendingWork.hints == 30)
    }

    @Test("a suspected replica that replies gets no hints")
    func suspectedButHealthy() {
        let cluster = ThreeNodeCluster()
        cluster.nodes[0].node.context.peers.all[1].liveness = .suspect
        let (reply, frames) = cluster.call(Self.writes)
        #expect(reply == Self.allOK && frames[.writeBatch] == 2)
        #expect(cluster.nodes[0].node.pendingWork == .zero)
    }

    @Test("writes that a suspected replica does not acknowledge become hints (H1)")
    func suspectedAndSilent() {
        let cluster = ThreeNodeCluster { $0.limits.maxPendingOperations = 160 }
        cluster.nodes[0].node.context.peers.all[1].liveness = .suspect
        cluster.isolated = [2]
        #expect(cluster.call(Self.writes).reply == Self.allOK)
        var work = cluster.nodes[0].node.pendingWork
        #expect(work.writes == 20 && work.hints == 10, "the backlog is an eighth of the limit")
        cluster.advance(.milliseconds(600))
        work = cluster.nodes[0].node.pendingWork
        #expect(work.writes == 0 && work.hints == 30)
    }

    @Test("reads avoid a suspected replica")
    func reads() {
        let cluster = ThreeNodeCluster()
        cluster.nodes[0].node.context.peers.all[0].liveness = .suspect
        cluster.isolated = [1]
        #expect(cluster.call([["GET", "k"]]).reply == "$-1\r\n")
    }

    @Test("a relative TTL counts from the version of a batched write (V2)")
    func relativeTTL() {
        let cluster = ThreeNodeCluster()
        disconnectThird(cluster)
        let request = Request.set("k", value: [1], .bytes, .after(.seconds(90)), .quorum)
        cluster.nodes[0].node.handle(
            .request(request, RequestID(session: 9, number: 1 << 40), deadline: nil),
            at: cluster.nodes[0].now)
        #expect(cluster.exchange()[.writeBatch] == 1)
        #expect(cluster.call([["PTTL", "k"]]).reply == ":90000\r\n")
    }
}
