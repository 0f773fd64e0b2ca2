import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineReplication
@testable import GrepvineSimulation

@Suite("Scenarios in which a cache changes its eviction policy", .long)
struct PolicyChangeScenarioTests {
    private let simulator = Simulator(
        .scripted(nodes: 3, spares: 0, evictingMemory: 512 << 10), options: SimulationOptions())

    init() {
        for machine in simulator.machinesInService { simulator.start(machine.index) }
        simulator.wait(until: "the cluster to form", atMost: 30) { $0.quiescenceBlocker() == nil }
    }

    /// The policy and the setting `witnesses` that a member applies.
    private func settings(of index: Int) -> [String?] {
        let values = simulator.machines[index].process?.node.topology?.settings.values
        return [values?["eviction"], values?["witnesses"]]
    }

    private func requestNoEviction() {
        simulator.submit(.set(name: "eviction", value: "noeviction"))
        simulator.wait(until: "the reply", atMost: 20) { $0.clusterOperator.awaited == nil }
    }

    @Test("a cache that has never been full changes its policy, and no other setting")
    func neverFull() {
        requestNoEviction()
        #expect((0..<3).contains { settings(of: $0) == ["noeviction", "on"] })
    }

    @Test("the policy stays while a member has not confirmed that it makes no witnesses")
    func silentMember() {
        simulator.machines[2].isPaused = true
        requestNoEviction()
        #expect(settings(of: 0) == ["s3fifo", "off"])
    }

    @Test("a cache with single copies keeps its settings")
    func singleCopies() throws {
        try #require(!simulator.makeSingleCopies().isEmpty)
        requestNoEviction()
        #expect((0..<3).allSatisfy { settings(of: $0) == ["s3fifo", "on"] })
    }
}
