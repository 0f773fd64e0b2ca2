import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineSimulation

@Suite("Handovers of a full cache", .long)
struct HandoverScenarioTests {
    @Test("six full nodes shrink to three, whatever the rate, and keep the popular keys (E2)")
    func shrinking() {
        let plan = SimulationPlan.scripted(nodes: 6, evictingMemory: 2 << 20)
        let simulator = Simulator(plan, options: SimulationOptions())
        for machine in simulator.machines {
            machine.configuration.rebalance.bandwidth = 64 << 10
            simulator.start(machine.index)
        }
        simulator.wait(until: "all nodes to be ready", atMost: 30) {
            $0.machines.allSatisfy(\.isReady)
        }
        simulator.run(until: simulator.now + 2 * Simulator.second)
        let staying = simulator.machines.prefix(3)
        let popular = (0..<40).map { GrepvineKey("popular\($0)") }
        func write(_ key: GrepvineKey) {
            let value = [UInt8](repeating: 46, count: 8000)
            simulator.runUnchecked(.set(key, value: value, .bytes, .never, .quorum), at: staying[0])
        }
        func lostKeys() -> [GrepvineKey] {
            popular.filter { key in
                simulator.machinesInService.count { $0.process?.node.store.find(key) != nil } < 3
            }
        }
        for key in popular { write(key) }
        for number in 0..<520 {
            write(GrepvineKey("unread\(number)"))
            simulator.runUnchecked(.get(popular[number % popular.count], .quorum), at: staying[0])
        }
        #expect(simulator.machines.allSatisfy { $0.process?.node.store.hasEvicted == true })
        #expect(lostKeys() == [])
        for machine in simulator.machines.suffix(3) {
            machine.isInService = false
            simulator.drive(machine.index) { node, moment in
                node.now = moment
                node.announceStop()
            }
        }
        // The configured rate would need over ten seconds.
        simulator.wait(until: "the nodes to leave", atMost: 5) { _ in
            staying.allSatisfy { $0.process?.node.topology?.members.count == 3 }
        }
        simulator.run(until: simulator.now + 3 * Simulator.second)
        #expect(lostKeys() == [])
        #expect(simulator.violations == [])
    }
}
