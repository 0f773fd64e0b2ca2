import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineSimulation

@Suite("Scenarios in a cluster with few replicas and data directories", .long)
struct FewReplicasScenarioTests {
    private let simulator = Simulator(
        .scripted(nodes: 3, isPersistent: true), options: SimulationOptions())

    private func start(configure: (inout NodeConfiguration) -> Void = { _ in }) {
        for machine in simulator.machines {
            machine.configuration.replicas = 1
            configure(&machine.configuration)
            simulator.start(machine.index)
        }
        simulator.wait(until: "the cluster to form", atMost: 30) { $0.quiescenceBlocker() == nil }
    }

    private var nodes: [Node] { simulator.machines.compactMap { $0.process?.node } }

    @Test("a learner misses no purge, so it never recovers in the joint phase (M8)")
    func purgeDuringCopy() {
        start { $0.repair.maxTombstoneBytes = 0 }
        let machine = simulator.machines[0]
        let expiry = simulator.wall + .seconds(5)
        for number in 0..<200 {
            for (name, expiration) in [("kept", GrepvineExpiration.never), ("gone", .at(expiry))] {
                let key = GrepvineKey("{\(number)}\(name)")
                simulator.runUnchecked(
                    .set(key, value: [1], .bytes, expiration, .quorum), at: machine)
            }
        }
        let deadline = simulator.now + 10 * Simulator.second
        while simulator.now < deadline, nodes.allSatisfy({ $0.tombstoneGC.inProgressCount < 20 }) {
            simulator.run(until: simulator.now + 200_000)
        }
        #expect(simulator.now < deadline)
        simulator.submit(.set(name: "replicas", value: "2"))
        simulator.wait(until: "the moves to end", atMost: 60) { _ in
            nodes.allSatisfy { $0.topology?.replicas == 2 && $0.topology?.plan == nil }
        }
        #expect(nodes.map(\.metrics.tombstoneGC.partitionResets) == [0, 0, 0])
        #expect(simulator.violations == [])
    }

    @Test("a node that crashes while it recovers one partition keeps its intents in another (C4)")
    func intentDuringRecovery() throws {
        start { $0.replicas = 2 }
        let machine = simulator.machines[0]
        let topology = try #require(nodes[0].topology)
        let keys = (0..<50).map { GrepvineKey("k\($0)") }
            .filter { topology.isOwner(machine.id, of: Partition(of: $0)) }
        for other in [1, 2] { simulator.crash(other) }
        var ballot = GrepvineVersion.zero
        simulator.drive(0) { node, time in
            node.replica.partitions.beginRecovery(of: Partition(of: keys[1]))
            let partition = Partition(of: keys[0])
            ballot = node.context.clock.nextBallot(at: time.wall)
            let id = CommitRecord.ID(partition: partition, index: 1, ballot: ballot)
            let prepare = PaxosPrepareMessage(ballot, for: id)
            _ = keys[0].bytes.withUnsafeBytes {
                node.replica.promise(
                    prepare, on: $0, node.replica.store.hash(of: keys[0]), node.context)
            }
        }
        simulator.run(until: simulator.now + Simulator.second / 2)
        #expect(nodes[0].replica.promisedBallot(for: keys[0]) == ballot)
        simulator.crash(0)
        simulator.start(0)
        #expect(!nodes[0].replica.persistence.isIntact)
        #expect(nodes[0].replica.promisedBallot(for: keys[0]) == ballot)
    }
}
