import GrepvineNodeCore
import GrepvineSimulation
import TestSupport
import Testing

@Suite("Randomised runs in which the topology changes", .long)
struct TopologySeedTests {
    /// Returns the first seeds whose plans have a script and the given property.
    private static func seeds(
        _ count: Int, where isSuitable: (SimulationPlan, TopologyScript) -> Bool
    ) -> [UInt64] {
        SeedSearch.first(count) { plan in plan.topologyScript.map { isSuitable(plan, $0) } ?? false
        }
    }

    /// Runs a seed, expects no violation, and returns the coverage.
    private static func coverage(of seed: UInt64) -> [String: Int] {
        let report = Simulation.run(seed: seed)
        #expect(report.violations == [], "replay: grepvine-sim --seed \(seed)")
        return report.coverage
    }

    @Test("every kind of script ends under faults", arguments: TopologyScript.Scenario.allCases)
    func scriptsEnd(_ scenario: TopologyScript.Scenario) throws {
        let seed = try #require(Self.seeds(1) { $1.scenario == scenario }.first)
        let coverage = Self.coverage(of: seed)
        #expect(coverage["script: \(scenario.rawValue)"] == 1)
    }

    @Test("joins and leaves without a fault fail no Redis command (M8)")
    func plannedChanges() {
        // In the last, a node exits while its long transaction holds locks.
        for seed in Self.seeds(4, where: { plan, _ in plan.isFaultless && plan.number % 5 == 0 })
            + [302_735]
        {
            #expect(Self.coverage(of: seed)["run without faults"] == 1)
        }
    }

    @Test(
        "no planned change fails a Redis command on a node that stays (M8)",
        arguments: TopologyScript.plannedChanges)
    func plannedChange(_ script: TopologyScript) throws {
        let seed = try #require(Self.seeds(1) { $1 == script }.first)
        #expect(Self.coverage(of: seed)["script: \(script.scenario.rawValue)"] == 1)
    }

    @Test("the simulator detects a move that hides an outcome while it drops an owner (M8)")
    func findsHiddenOutcome() {
        let seeds = Self.seeds(60) { $1.scenario == .plannedInCache && $1.founders == 3 }
        #expect(
            SeedSearch.detects(.earlyHistoryStart, lastFoundAt: 2687, among: seeds) {
                $0.contains("without a fault (M8)")
            })
    }

    @Test("the replicas of a destroyed machine are restored (M5)")
    func removal() throws {
        let seed = try #require(Self.seeds(1) { $1.steps == [.remove] }.first)
        let coverage = Self.coverage(of: seed)
        #expect(coverage["removal"] == 1)
        #expect(coverage["write checked at the end of a move"] != nil)
    }

    @Test(
        "runs abort plans, reroute requests and route by stale topologies",
        arguments: ["abort", "rerouted request", "direct request by a stale topology"])
    func rareEvents(_ name: String) {
        let seeds = Self.seeds(10) { plan, script in
            plan.hasDirectClients
                && script.steps.contains { if case .abortedJoin = $0 { true } else { false } }
        }
        #expect(seeds.contains { Self.coverage(of: $0)[name] != nil })
    }

    @Test(
        "the simulator detects each planted bug in removals",
        arguments: [
            (.forgottenRemovals, .removeTwo(inTurn: false), 48),
            (.forgottenRemovals, .removeTwo(inTurn: true), 28),
            (.forgottenRemovals, .removeBesideAbsentMember, 2), (.countedIsolation, .outage, 105),
        ] as [(NodeConfiguration.PlantedBug, TopologyScript.Step, UInt64)])
    func findsPlantedBug(
        _ bug: NodeConfiguration.PlantedBug, in step: TopologyScript.Step, lastFoundAt known: UInt64
    ) {
        let seeds = Self.seeds(12) { $1.steps.contains(step) }
        #expect(SeedSearch.detects(bug, lastFoundAt: known, among: seeds) { $0.hasSuffix("(M5)") })
    }

    @Test(
        "the simulator detects each planted bug in the moves of partitions",
        arguments: [
            (.uncheckedEpochs, 49), (.singleSource, 117), (.undrainedPromises, 207),
            (.nodeWideHistory, 20), (.keptPartitions, 23),
        ] as [(NodeConfiguration.PlantedBug, UInt64)])
    func findsPlantedBug(_ bug: NodeConfiguration.PlantedBug, lastFoundAt known: UInt64) {
        #expect(
            SeedSearch.detects(bug, lastFoundAt: known, among: Self.seeds(300) { _, _ in true }))
    }
}
