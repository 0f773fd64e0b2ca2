import GrepvineDistCore
import GrepvineGossip
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineSimulation
@testable import GrepvineStorage

@Suite("Scenarios in which a first node returns under another name", .long)
struct FirstNodeScenarioTests {
    /// Starts nodes, of which all but the first have the given seeds. The spares do not start.
    private func cluster(
        _ kind: Deployment.Kind, seeds: Deployment.Seeds, machines: Int = 3, spares: Int = 0
    ) -> Simulator {
        let simulator = Simulator(
            .deployments(seed: 1, machines: machines + spares), options: SimulationOptions())
        let founders = Array(simulator.machines.prefix(machines))
        let deployment = Deployment(label: "first", kind: kind, seeds: seeds, founders: founders)
        deployment.configure(namePrefix: "n")
        deployment.publishRecords()
        for machine in simulator.machines { machine.configuration.expectedNodes = nil }
        simulator.machines[0].configuration.seeds = []
        simulator.machines[0].hasDisk = false
        simulator.machines[0].wal = nil
        for machine in founders { simulator.start(machine.index) }
        simulator.wait(until: "the cluster has formed", atMost: 60) { _ in deployment.blocker == nil
        }
        return simulator
    }

    @Test(
        "it stops serving alone within two seconds, however long it was away (P5)",
        arguments: [Deployment.Seeds.firstNode, .addresses(count: 3), .name("nodes.example")],
        [0, 50] as [Int64])
    func returns(seeds: Deployment.Seeds, absence: Int64) {
        let simulator = cluster(.cache, seeds: seeds)
        let old = simulator.node(1)?.topology?.clusterID
        simulator.crash(0)
        simulator.run(until: simulator.now + absence * Simulator.second)
        simulator.startRenamed()
        simulator.wait(until: "it has given up its cluster", atMost: 2) {
            $0.node(0)?.context.gossip.clusterID == old
        }
        simulator.wait(until: "it is a ready member", atMost: 90) {
            $0.node(0)?.topology?.clusterID == old && $0.node(0)?.notReadyReason == nil
        }
        #expect(simulator.violations == [])
    }

    @Test("no node joins it if its name comes from its host, and the reason has the remedy (P5)")
    func unnamed() {
        let simulator = Simulator(.deployments(seed: 1, machines: 2), options: SimulationOptions())
        let deployment = Deployment(
            label: "first", kind: .cache, seeds: .firstNode, founders: simulator.machines)
        deployment.configure(namePrefix: "n")
        for machine in simulator.machines { machine.configuration.expectedNodes = nil }
        simulator.machines[0].configuration.seeds = []
        simulator.machines[0].configuration.isNamedByHost = true
        for machine in simulator.machines { simulator.start(machine.index) }
        simulator.run(until: simulator.now + 10 * Simulator.second)
        #expect(simulator.node(0)?.topology?.members.count == 1)
        #expect(simulator.node(1)?.notReadyReason?.contains("same --seeds and --expect") == true)
        guard case .topologyReport(let report)? = simulator.node(0)?.topologyReport(after: nil)
        else {
            Issue.record("the first node reports no topology")
            return
        }
        #expect(report.waiting.map(\.admission) == [.refused])
        #expect(report.waiting.first?.reason.contains("same --seeds and --expect") == true)
    }

    @Test("members that have restarted since they last saw it recognise it too (P5)")
    func forgotten() {
        let simulator = cluster(.storeOnDisk, seeds: .firstNode)
        for index in 0..<3 { simulator.crash(index) }
        simulator.startRenamed()
        for index in 1..<3 { simulator.start(index) }
        simulator.wait(until: "it defers", atMost: 10) { $0.deferring == [0] }
        #expect(simulator.violations == [])
    }

    @Test("a dead member that is no first node does not hide a forgotten one (P5)")
    func forgottenBesideDeadMember() {
        let simulator = cluster(.storeOnDisk, seeds: .firstNode, machines: 4)
        for index in 0..<4 { simulator.crash(index) }
        for index in 1..<4 { simulator.start(index) }
        simulator.run(until: simulator.now + 5 * Simulator.second)
        simulator.crash(3)
        simulator.wait(until: "the member is dead", atMost: 30) {
            $0.node(1)?.context.gossip.member($0.machines[3].id)?.liveness == .dead
        }
        simulator.startRenamed()
        simulator.wait(until: "it defers", atMost: 40) { $0.deferring == [0] }
        #expect(simulator.violations == [])
    }

    @Test("a cache that ran beside it stays apart when the seed comes to lead there (P5)")
    func olderStranger() {
        let simulator = cluster(.cache, seeds: .name("nodes.example"), spares: 1)
        let other = simulator.machines[3]
        other.configuration = simulator.machines[0].configuration
        other.configuration.address = simulator.addresses[3]
        other.rename("unrelated")
        other.hasDisk = false
        other.wal = nil
        simulator.start(3)
        simulator.run(until: simulator.now + 5 * Simulator.second)
        let own = simulator.node(3)?.topology?.clusterID
        simulator.crash(0)
        for machine in simulator.machines { machine.resolvedSeeds = [other.configuration.address] }
        simulator.wait(until: "the seed leads to it", atMost: 60) {
            $0.node(1)?.context.gossip.hasForeignSeed == true
        }
        simulator.run(until: simulator.now + 10 * Simulator.second)
        #expect(own != nil && simulator.node(3)?.topology?.clusterID == own)
        #expect(simulator.deferring == [])
        #expect(simulator.violations == [])
    }

    @Test("a node at its address that has a data directory is a stranger (P5)")
    func stranger() {
        let simulator = cluster(.cache, seeds: .firstNode)
        simulator.crash(0)
        simulator.machines[0].hasDisk = true
        simulator.machines[0].wal = SimulatedDisk(isSynced: true)
        simulator.startRenamed()
        simulator.run(until: simulator.now + 20 * Simulator.second)
        #expect(simulator.node(0)?.health.problem?.contains("another deployment") == true)
        #expect(simulator.node(0)?.topology?.members.count == 1)
        #expect(simulator.deferring == [])
        #expect(simulator.violations == [])
    }
}

extension Simulator {
    fileprivate func node(_ index: Int) -> Node? { machines[index].process?.node }

    fileprivate var deferring: [Int] {
        machines.indices.filter { node($0)?.context.splitBrainProblem != nil }
    }

    fileprivate func startRenamed() {
        machines[0].rename("renamed")
        machines[0].persistedState = nil
        start(0)
    }
}
