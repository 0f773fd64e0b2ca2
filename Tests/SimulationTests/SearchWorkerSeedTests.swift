import TestSupport
import Testing

@testable import GrepvineSimulation

@Suite("Simulation runs with search workers", .long)
struct SearchWorkerSeedTests {
    @Test("about half of the plans have search workers")
    func share() {
        let seeds: ClosedRange<UInt64> = 1...200
        let chosen = seeds.filter { SimulationPlan(seed: $0).hasSearchWorkers }
        #expect(chosen.count > 70 && chosen.count < 130)
    }
}
