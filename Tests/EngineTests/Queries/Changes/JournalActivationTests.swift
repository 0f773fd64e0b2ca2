import GrepvineDistCore
import GrepvineSimulation
import GrepvineStorage
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineQueries
@testable import NodeTestSupport

@Suite("Activation and coverage of a journal")
struct JournalActivationTests {
    private func active(_ cluster: ThreeNodeCluster) -> [Bool] {
        cluster.nodes.map { $0.node.store.keyChanges.journal != nil }
    }

    private func interval(of key: GrepvineKey, on test: TestNode) -> JournalCoverage.Interval? {
        var journal = test.node.journalService.journal
        journal?.updateCoverage(test.node.context, test.node.replica)
        return journal?.coverage[Partition(of: key)]
    }

    /// Replaces the states that the node has from starting alone, so that recovery needs its peers.
    private func resetPartitionStates(on test: TestNode) throws {
        let topology = try #require(test.topology)
        var states = PartitionStates()
        states.adopt(topology, as: test.node.id)
        test.node.replica.partitions = states
        test.node.context.markTopologyVerified()
    }

    @Test("the first reader activates all nodes, until the retention after the last has passed")
    func retention() {
        let reader = JournalReader { $0.timeouts.journalRetention = .seconds(1) }
        let cluster = reader.cluster
        #expect(active(cluster) == [false, false, false])
        let first = reader.subscribe()?.reached.journal
        cluster.delayed = nil
        cluster.run(for: .seconds(2))
        #expect(active(cluster) == [true, true, true])
        reader.send(.journalCancel)
        cluster.run(for: .milliseconds(500))
        #expect(active(cluster) == [true, true, true])
        cluster.run(for: .milliseconds(700))
        #expect(active(cluster) == [false, false, false])
        #expect(reader.subscribe(as: 2)?.reached.journal != first)
    }

    @Test("a link that comes up activates the peer")
    func linkUp() {
        let reader = JournalReader()
        let owner = reader.owner
        let peer = reader.cluster.nodes[1].node.id
        owner.node.handle(.linkDown(peer), at: owner.now)
        reader.subscribe()
        owner.node.handle(.linkUp(peer), at: owner.now)
        _ = reader.cluster.exchange()
        #expect(active(reader.cluster)[1])
    }

    @Test("a journal starts only when the node knows the cluster time")
    func unknownTime() {
        let reader = JournalReader()
        reader.owner.node.context.updateTime { time, _ in time = ClusterTime(at: reader.owner.now) }
        #expect(reader.subscribe()?.status == .closed)
        #expect(!active(reader.cluster)[0])
        reader.owner.learnTime()
        reader.advance(.milliseconds(100))
        #expect(active(reader.cluster)[0])
    }

    @Test("a broken link closes the peer's subscriptions")
    func linkDown() {
        let reader = JournalReader()
        reader.subscribe()
        #expect(reader.owner.node.pendingWork.journalSubscriptions == 1)
        reader.owner.node.handle(.linkDown(reader.cluster.nodes[2].node.id), at: reader.owner.now)
        #expect(reader.owner.node.pendingWork.journalSubscriptions == 0)
    }

    @Test("recovery is not journaled, and raises the floor")
    func recovery() throws {
        let reader = JournalReader { $0.timeouts.operation = .milliseconds(100) }
        let cluster = reader.cluster
        let owner = reader.owner
        reader.send(JournalActivationMessage(remaining: .seconds(60)))
        cluster.delayed = nil
        cluster.run(for: .milliseconds(700))
        let floor = try #require(interval(of: "b", on: owner)?.floor)
        cluster.store("a", on: [1, 2])
        try resetPartitionStates(on: owner)
        owner.change { $0.withReplica { $0.markDataLost(Partition(of: GrepvineKey("a")), $1) } }
        #expect(interval(of: "a", on: owner) == nil)
        _ = cluster.exchange()
        #expect(cluster.value(of: "a", at: 0) == "v")
        #expect(owner.node.journalService.journal?.entries.head == 0)
        #expect(interval(of: "a", on: owner)?.floor ?? .start >= owner.now.instant)
        #expect(interval(of: "b", on: owner)?.floor == floor && floor < owner.now.instant)
    }

    @Test("a purge that a recovering replica has missed raises the floor, even if it is empty")
    func missedPurge() throws {
        let reader = JournalReader()
        let owner = reader.owner
        let partition = Partition(of: GrepvineKey("a"))
        reader.subscribe()
        reader.advance(.milliseconds(100))
        try resetPartitionStates(on: owner)
        let limit = HybridTimestamp(owner.now.wall)
        owner.change { node in
            node.replica.partitions.beginRecovery(of: partition)
            let horizon = PurgeHorizon(limit: limit, stable: limit)
            _ = node.withReplica { $0.adoptHorizon(horizon, of: partition, $1) }
        }
        try resetPartitionStates(on: owner)
        #expect(interval(of: "a", on: owner)?.floor ?? .start >= owner.now.instant)
    }

    @Test("the coverage of a partition ends when the node gives it up")
    func givenUp() throws {
        let reader = JournalReader()
        let partition = Partition(of: GrepvineKey("a"))
        let floor = try #require(reader.subscribe()?.coverage?[partition]?.floor)
        reader.write("a")
        reader.advance(.milliseconds(100))
        let topology = reader.cluster.topology(ownedBy: [1, 2])
        let end = JournalCoverage.Interval.End(epoch: 2, offset: 1)
        reader.owner.change { $0.adopt(topology) }
        reader.advance(.milliseconds(500))
        reader.grant()
        reader.advance(.milliseconds(500))
        #expect(reader.batches[1]?.last?.coverage?[partition] == .init(floor: floor, end: end))
    }
}
