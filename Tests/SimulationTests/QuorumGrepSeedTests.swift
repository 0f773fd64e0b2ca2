import GrepvineNodeCore
import GrepvineSimulation
import TestSupport
import Testing

@Suite("Simulation runs with greps at QUORUM (G5)", .long)
struct QuorumGrepSeedTests {
    private static let seeds = (1...200 as ClosedRange<UInt64>).filter {
        let plan = SimulationPlan(seed: $0)
        return plan.hasQuorumGreps && plan.nodes >= 3
    }

    @Test("greps at QUORUM keep their guarantee while the topology changes")
    func topologyChanges() throws {
        let seed = try #require(Self.seeds.first { SimulationPlan(seed: $0).topologyScript != nil })
        let report = Simulation.run(seed: seed)
        #expect(report.violations == [], "replay: grepvine-sim --seed \(seed)")
        #expect(report.coverage["complete grep at QUORUM", default: 0] > 5)
    }

    @Test("the simulator detects queries that one owner answers without a read barrier")
    func findsPlantedBug() {
        #expect(
            SeedSearch.detects(.unvouchedQueries, lastFoundAt: 10, among: Self.seeds) {
                $0.contains("(G5)")
            })
    }

    @Test("greps find the text of encoded values, and count each unreadable value once")
    func encodedValues() {
        let seeds = Self.seeds.filter { SimulationPlan(seed: $0).hasEncodedValues }
        let hasCounted = seeds.contains { seed in
            let report = Simulation.run(seed: seed)
            #expect(report.violations == [], "replay: grepvine-sim --seed \(seed)")
            return report.coverage["final grep with unreadable values"] != nil
        }
        #expect(hasCounted)
    }
}
