import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineSimulation

@Suite("Scenarios in which a member of a full cache goes away", .long)
struct FullCacheScenarioTests {
    private func startCache(nodes: Int) -> Simulator {
        let simulator = Simulator(
            .scripted(nodes: nodes, spares: 0, evictingMemory: 512 << 10),
            options: SimulationOptions())
        for machine in simulator.machinesInService { simulator.start(machine.index) }
        simulator.wait(until: "the cluster to form", atMost: 30) { $0.quiescenceBlocker() == nil }
        return simulator
    }

    @Test(
        "one failure costs no session, and leaves every grep and export complete",
        arguments: SingleFailure.allCases, [3, 5])
    func singleFailure(_ failure: SingleFailure, nodes: Int) {
        let simulator = startCache(nodes: nodes)
        simulator.checkFullCache(through: failure)
        #expect(simulator.checker.violations + simulator.violations == [])
        #expect(simulator.coverage["\(failure) in a full cache"] == 1)
        let stores = simulator.machinesInService.compactMap { $0.process?.node.store.statistics }
        #expect(stores.contains { $0.evictions.unread + $0.evictions.byPeer > 0 })
    }

    @Test("the check fails if a second member is down")
    func secondFailure() {
        let simulator = startCache(nodes: 3)
        simulator.checkFullCache(through: .kill)
        for machine in simulator.machines.dropFirst() { simulator.crash(machine.index) }
        simulator.useSessions(through: simulator.machines[0], "with two members down")
        #expect(simulator.violations.map { $0.suffix(4) } == ["(E1)", "(G2)", "(G2)"])
    }

    @Test("the checker of strings rejects only values that were overwritten or never written")
    func staleStrings() {
        var checker = StaleStringChecker()
        for call in [2, 4] { checker.beginWrite(call, of: 0) }
        checker.acknowledgeWrite(2, of: 0, at: 6)
        checker.beginWrite(8, of: 0)
        checker.acknowledgeWrite(8, of: 0, at: 10)
        let floor = checker.floor(of: 0)
        let valid = [2, 4, 6, 8].filter { checker.fault(ofReading: $0, of: 0, floor: floor) == nil }
        #expect(valid == [4, 8])
    }
}
