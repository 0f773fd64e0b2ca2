import GrepvineDistCore
import GrepvineNodeCore
import TestSupport
import Testing

@testable import GrepvineSimulation

@Suite("Simulated power failures that lose unsynced writes (D2)", .long)
struct PowerFailureScenarioTests {
    /// Forms a cluster with disks, and runs only the power failures that end some random runs.
    static func run(nodes: Int, seed: UInt64, bug: NodeConfiguration.PlantedBug?) -> Simulator {
        var options = SimulationOptions()
        options.plantedBug = bug
        let simulator = Simulator(.scripted(nodes: nodes), options: options)
        simulator.random = SeededGenerator(testSeed: seed)
        for machine in simulator.machines {
            machine.hasDisk = true
            machine.wal = SimulatedDisk(isSynced: false)
            machine.configuration.timeouts.operation = .milliseconds(800)
            simulator.start(machine.index)
        }
        simulator.wait(until: "the cluster to form", atMost: 30) { $0.quiescenceBlocker() == nil }
        simulator.checkPowerFailures()
        return simulator
    }

    @Test(
        "transactions and collections stay whole, unless a planted bug is enabled",
        arguments: [
            (1, .recordsAfterGaps), (3, .rootsWithoutChunks), (3, .receivedRootsWithoutChunks),
            (3, .unsyncedPurges),
        ]
            as [(Int, NodeConfiguration.PlantedBug)])
    func findsPlantedBug(nodes: Int, bug: NodeConfiguration.PlantedBug) throws {
        let found = (1...40 as ClosedRange<UInt64>).first {
            !Self.run(nodes: nodes, seed: $0, bug: bug).violations.isEmpty
        }
        let simulator = Self.run(nodes: nodes, seed: try #require(found), bug: nil)
        #expect(simulator.violations == [])
        #expect(
            simulator.coverage["write lost in a power failure"] != nil || bug == .unsyncedPurges)
    }
}
