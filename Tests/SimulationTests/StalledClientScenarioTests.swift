import GrepvineNodeCore
import TestSupport
import Testing

@testable import GrepvineSimulation

@Suite("Clients that stop reading (W6)", .long)
struct StalledClientScenarioTests {
    private static func run(nodes: Int, bug: NodeConfiguration.PlantedBug? = nil) -> Simulator {
        var plan = SimulationPlan.scripted(nodes: nodes)
        var options = SimulationOptions()
        plan.clientMemory = 512 << 10
        options.plantedBug = bug
        let simulator = Simulator(plan, options: options)
        for machine in simulator.machinesInService { simulator.start(machine.index) }
        simulator.wait(until: "the cluster to form", atMost: 30) { $0.quiescenceBlocker() == nil }
        simulator.stalledClients.step()
        simulator.run(until: simulator.now + 15 * Simulator.second)
        simulator.areFaultsEnabled = false
        simulator.stalledClients.checkClientMemory()
        return simulator
    }

    @Test("clients wait, catch up or are evicted, and the budget returns to zero")
    func returnsToZero() {
        let simulator = Self.run(nodes: 3)
        #expect(simulator.violations == [])
        for name in ["wait for client memory", "stalled client that caught up", "evicted client"] {
            #expect(simulator.coverage[name] != nil, "\(name)")
        }
    }

    @Test("the check finds memory that a closed connection still holds")
    func plantedBug() {
        let violations = Self.run(nodes: 1, bug: .unreleasedClientMemory).violations
        #expect(violations.contains { $0.contains("bytes of client memory") })
    }
}
