import GrepvineDistCore
import GrepvineSimulation
import TestSupport
import Testing

@Suite("Simulation runs with counts and pages by time", .long)
struct RecordSeedTests {
    @Test("complete counts and pages equal the model's while the topology changes")
    func topologyChanges() {
        let seeds = (1...500 as ClosedRange<UInt64>).filter {
            let plan = SimulationPlan(seed: $0)
            return plan.hasRecords && plan.nodes >= 3 && plan.topologyScript != nil
        }
        var covered: Set<String> = []
        for seed in seeds.prefix(3) {
            let report = Simulation.run(seed: seed)
            #expect(report.violations == [], "replay: grepvine-sim --seed \(seed)")
            covered.formUnion(report.coverage.keys)
        }
        for kind in ["count", "page by time"] {
            #expect(covered.contains("complete \(kind) at ONE"))
            #expect(covered.contains("complete \(kind) at QUORUM"))
        }
    }

    @Test("order and time bounds hold for segments that were loaded from the log")
    func restart() throws {
        let padding = String(repeating: ".", count: 16_000)
        let keys = (0..<40).map { "doc/\($0 * 7 % 40)" }
        try #require(SimulationPlan(basicSeed: 12).isPersistent)
        let cluster = try SimulatedGrepCluster(
            seed: 12, keys.map { ($0, Array("needle \($0)\n\(padding)".utf8)) })
        for index in 0..<3 {
            cluster.kill(index)
            cluster.restart(index)
        }
        var query = GrepQuery("needle")
        query.order = .oldestFirst
        let all = try #require(try cluster.page(query, at: 0)).hits
        try #require(all.map { "\($0.key)" } == keys)
        query.order = .newestFirst
        query.filter.notBefore = all[10].version.clock.wall
        query.filter.before = all[30].version.clock.wall
        let period = try #require(try cluster.page(query, at: 1)).hits
        #expect(period.map { "\($0.key)" } == Array(keys[10..<30].reversed()))
    }
}
