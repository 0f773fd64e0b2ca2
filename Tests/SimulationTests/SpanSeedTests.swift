import GrepvineSimulation
import TestSupport
import Testing

@Suite("Randomised runs with tracing", .long)
struct SpanSeedTests {
    @Test(
        "under faults every span ends and has its parent, and the guarantees hold",
        arguments: [false, true])
    func spans(changesTopology: Bool) throws {
        let seed = try #require(
            (1...10_000 as ClosedRange<UInt64>).first { seed in
                let plan = SimulationPlan(seed: seed)
                guard plan.nodes >= 3, plan.allowsOnePhaseRounds else { return false }
                return changesTopology
                    ? plan.topologyScript != nil
                    : plan.topologyScript == nil && plan.hasRedisClients
            })
        var options = SimulationOptions()
        options.recordsSpans = true
        let report = Simulation.run(seed: seed, options: options)
        #expect(report.violations == [], "replay: grepvine-sim --seed \(seed) --spans")
        let expected =
            changesTopology
            ? ["rebalance copy", "rebalance catch-up", "replica/pull"]
            : ["SET", "EXEC", "replica/write", "replica/prepare", "replica/accept"]
        for name in expected { #expect(report.coverage["span \(name)"] != nil, "\(name)") }
    }
}
