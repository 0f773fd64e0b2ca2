import GrepvineNodeCore
import GrepvineSimulation
import TestSupport
import Testing

@Suite("Simulation runs with near caches (N1)", .long)
struct NearCacheSeedTests {
    private static let seeds = (1...400 as ClosedRange<UInt64>).filter {
        let plan = SimulationPlan(seed: $0)
        return plan.hasNearCaches && plan.nodes >= 3 && plan.maxThinkTime > .milliseconds(5)
    }

    @Test("near caches hit, are invalidated and keep their bound while the topology changes")
    func topologyChanges() {
        var coverage: [String: Int] = [:]
        for seed in Self.seeds.filter({ SimulationPlan(seed: $0).topologyScript != nil }).prefix(2)
        {
            let report = Simulation.run(seed: seed)
            #expect(report.violations == [], "replay: grepvine-sim --seed \(seed)")
            coverage.merge(report.coverage, uniquingKeysWith: +)
        }
        #expect(coverage["near cache hit", default: 0] > 500)
        #expect(coverage["near cache invalidation", default: 0] > 50)
        #expect(coverage["unchanged key kept in a near cache", default: 0] > 5)
    }

    @Test(
        "the simulator detects a near cache that is too stale or keeps nothing",
        arguments: [
            (.lostInvalidations, "and the bound is", 6),
            (.confirmationsOnArrival, "and the bound is", 22),
            (.cachedOwnWrites, "the client itself has seen", 4),
            (.needlessInvalidations, "] after the faults", 4),
        ] as [(NodeConfiguration.PlantedBug, String, UInt64)])
    func findsPlantedBug(
        _ bug: NodeConfiguration.PlantedBug, message: String, lastFoundAt known: UInt64
    ) {
        #expect(
            SeedSearch.detects(bug, lastFoundAt: known, among: Self.seeds) { $0.contains(message) })
    }
}
