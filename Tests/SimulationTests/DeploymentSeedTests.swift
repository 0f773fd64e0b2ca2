import TestSupport
import Testing

@testable import GrepvineSimulation

@Suite("Simulated runs with a second cluster of the same name", .long)
struct DeploymentSeedTests {
    @Test("deployments stay apart, halves merge, and a repeated name costs only its newcomer (P5)")
    func randomDeployments() {
        var options = SimulationOptions()
        options.runsDeployments = true
        var coverage: Set<String> = []
        for seed in 1...30 as ClosedRange<UInt64> {
            let report = Simulation.run(seed: seed, options: options)
            #expect(report.violations == [], "replay: grepvine-sim --second-cluster --seed \(seed)")
            coverage.formUnion(report.coverage.keys)
        }
        let scenarios = DeploymentRun.Scenario.allCases.map { "run with \($0.rawValue)" }
        #expect(coverage.isSuperset(of: scenarios + ["equal node names", "different node names"]))
    }
}
