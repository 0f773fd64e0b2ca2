import TestSupport
import Testing

@testable import GrepvineSimulation

@Suite("Simulation runs with search workers", .long)
struct SearchWorkerSeedTests {
    @Test("about half of the plans have search workers, and none before revision 14")
    func share() {
        let seeds: ClosedRange<UInt64> = 1...200
        let chosen = seeds.filter { SimulationPlan(seed: $0).hasSearchWorkers }
        #expect(chosen.count > 70 && chosen.count < 130)
        #expect(!chosen.contains { SimulationPlan(seed: $0, revision: 13).hasSearchWorkers })
    }
}
