import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import TestSupport
import Testing

@testable import GrepvineSimulation
@testable import GrepvineStorage

@Suite("Simulated compression of values", .long)
struct CompressionSeedTests {
    /// Runs suitable seeds until compressed values have met each of the events.
    private func expect(_ events: [String], where isSuitable: (SimulationPlan) -> Bool) {
        var missing = events
        var runs = 0
        for seed in 1...10_000 as ClosedRange<UInt64> where !missing.isEmpty && runs < 8 {
            let plan = SimulationPlan(seed: seed)
            guard plan.hasCompression, plan.nodes <= 3, isSuitable(plan) else { continue }
            let report = Simulation.run(seed: seed)
            #expect(report.violations == [], "replay: grepvine-sim --seed \(seed)")
            missing.removeAll { report.coverage["compression with \($0)"] != nil }
            runs += 1
        }
        #expect(missing == [])
    }

    @Test("compressed values are searched, spilled, evicted, moved and recovered")
    func crossings() {
        expect(["spilling", "power failure", "dictionary", "grep", "waiting write"]) {
            $0.spillingMemory != nil && $0.losesUnsyncedWrites && $0.coldKeys > 36
        }
        expect(["eviction", "move"]) {
            $0.evictingMemory != nil && $0.topologyScript != nil && $0.coldKeys > 42
        }
        expect(["eviction"]) { $0.evictsOnlyExpiring && $0.coldKeys > 42 }
        expect(["chunks", "blackout"]) {
            $0.hasRedisClients && $0.isPersistent && $0.memoryLimit == nil
        }
    }

    @Test(
        "a power failure after a dictionary is retired loses values only with a planted bug (D1)",
        arguments: [false, true])
    func powerFailure(hasBug: Bool) {
        var plan = SimulationPlan.scripted(nodes: 1)
        var options = SimulationOptions()
        plan.compressionModes = [.always]
        plan.coldKeys = 150
        if hasBug { options.plantedBug = .unsyncedDictionaries }
        let simulator = Simulator(plan, options: options)
        let machine = simulator.machines[0]
        machine.hasDisk = true
        machine.wal = SimulatedDisk(isSynced: true)
        simulator.start(0)
        simulator.wait(until: "the cluster to form", atMost: 30) { $0.quiescenceBlocker() == nil }
        simulator.beginClients()
        var hasRetired = false
        for _ in 0..<2000 where !hasRetired {
            simulator.run(until: simulator.now + Simulator.second / 50)
            hasRetired = machine.process?.node.store.table.dictionaries.retired.isEmpty == false
        }
        #expect(hasRetired)
        simulator.areClientsEnabled = false
        simulator.run(until: simulator.now + Simulator.second)
        simulator.writeCheckpoint(of: machine, leavesFiles: false)
        simulator.crash(0)
        machine.wal?.losePower(&simulator.random)
        simulator.start(0)
        simulator.wait(until: "recovery", atMost: 30) { $0.quiescenceBlocker() == nil }
        simulator.runFinalReads()
        let violations = simulator.checker.violations + simulator.violations
        #expect(violations.isEmpty != hasBug, "\(violations.prefix(3))")
    }
}
