import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("The local replica")
struct LocalReplicaTests {
    private let test = TestNode()
    private let partition = Partition(of: "k")
    private let peers = [NodeID(high: 2, low: 1), NodeID(high: 3, low: 1)]

    private var state: PartitionState { test.node.replica.state(of: partition, test.node.context) }

    /// Makes the node member 0 of three, with the same owners for every partition.
    private func adopt(owners: [UInt16], on node: TestNode? = nil) {
        let test = node ?? test
        let members = ([test.node.id] + peers).map { id in
            Member(
                id: id, name: "n\(id.high)", address: GrepvineAddress(host: "h\(id.high)", port: 1),
                bootEpoch: 7)
        }
        let topology = Topology(
            cluster: "grepvine", clusterID: NodeID(high: 9, low: 9), epoch: 2,
            replicas: owners.count, members: members,
            ownerTable: (0..<Partition.count).flatMap { _ in owners })
        test.node.withReplica { replica, context in
            context.route(by: topology)
            if let topology = context.topology {
                replica.partitions.adopt(topology, as: context.id)
            }
        }
    }

    private func clock(_ seconds: Int64) -> HybridTimestamp {
        HybridTimestamp(TestNode.start + .seconds(seconds))
    }

    private func write(at seconds: Int64) -> WriteCoordinator.Reply {
        let version = GrepvineVersion(clock: clock(seconds), origin: 1)
        let record = Record(key: "k", version: version, value: [1]).encoded()
        return test.node.withReplica { $0.mergeEncoded(record, expected: nil, $1) }
    }

    @Test("a partition is not owned once the topology omits the node")
    func notOwned() {
        #expect(state == .inSync)
        adopt(owners: [1, 2])
        #expect(state == .notOwned)
        #expect(!state.countsForQuorum)
    }

    @Test("a partition that missed writes counts for quorums until it matches another owner")
    func catchingUp() {
        adopt(owners: [0, 1, 2])
        test.node.withReplica { $0.markAllBehind($1) }
        #expect(state == .catchingUp)
        #expect(write(at: -1) == .accepted)
        test.node.replica.partitions.missed.recordMatch(
            partition, by: peers[0], at: test.now.instant, needed: 1)
        #expect(state == .inSync)
    }

    @Test("a write refused for memory leaves a partition behind only if it has other owners")
    func refusedWrite() {
        let test = TestNode { $0.limits.maxMemory = 512 << 10 }
        let record = Record(
            key: "k", version: GrepvineVersion(clock: clock(-1), origin: 1),
            value: [UInt8](repeating: 1, count: 1 << 20)
        ).encoded()
        for (owners, expected) in [([0], PartitionState.inSync), ([0, 1, 2], .catchingUp)] {
            adopt(owners: owners.map(UInt16.init), on: test)
            let reply = test.node.withReplica { $0.mergeEncoded(record, expected: nil, $1) }
            let state = test.node.replica.state(of: partition, test.node.context)
            #expect(reply == .overloaded)
            #expect(state == expected)
        }
    }

    @Test("a partition that lost data counts for no quorum until it is copied from both peers")
    func recovering() {
        adopt(owners: [0, 1, 2])
        test.node.withReplica { $0.markDataLost(partition, $1) }
        #expect(state == .recovering && !test.node.replica.partitions.missed.contains(partition))
        #expect(write(at: -1) == .acceptedWhileRecovering)
        test.node.withReplica { $0.markAllBehind($1) }
        test.node.replica.partitions.recordCopy(partition, from: peers[0], peerIsInSync: true)
        #expect(state == .recovering && test.node.replica.partitions.missed.contains(partition))
        test.node.replica.partitions.recordCopy(partition, from: peers[1], peerIsInSync: true)
        #expect(state == .catchingUp)
    }

    @Test("a reset drops the records up to its limit and rejects their replay")
    func reset() {
        #expect(write(at: -10) == .accepted)
        test.node.replica.reset(partition, upTo: clock(-20))
        #expect(test.node.store.liveKeys == 1)
        test.node.replica.reset(partition, upTo: clock(-5))
        #expect(test.node.store.liveKeys == 0)
        #expect(test.node.replica.horizons[partition].stable == clock(-5))
        _ = write(at: -10)
        #expect(test.node.store.liveKeys == 0)
        #expect(write(at: -1) == .accepted)
    }

    @Test("a horizon agreed without the replica resets the partition and starts recovery")
    func leftOut() {
        adopt(owners: [0, 1, 2])
        #expect(write(at: -10) == .accepted)
        let horizon = PurgeHorizon(limit: clock(-5), stable: clock(-5))
        let wasReset = test.node.withReplica { $0.adoptHorizon(horizon, of: partition, $1) }
        #expect(wasReset)
        #expect(test.node.store.liveKeys == 0)
        #expect(state.isRecovering)
    }
}
