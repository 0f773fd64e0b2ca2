import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineSimulation

@Suite("Scenarios in which one owner lacks a record", .long)
struct MissingRecordScenarioTests {
    /// Runs once per owner, because the owner with the lower id starts the Merkle comparison.
    @Test(
        "anti-entropy copies a missing record and never treats it as deleted (A2)", arguments: 0..<3
    )
    func behind(_ index: Int) throws {
        // With hints disabled, only anti-entropy can deliver the record.
        let scenario = try KeyScenario(.scripted(nodes: 4, hintMemory: 0))
        let behind = scenario.owners[index]
        let others = scenario.owners.filter { $0 != behind }
        scenario.cut(off: behind)
        scenario.call(.set(value: [1], expiry: nil), at: scenario.nonOwner)
        scenario.advance(10_000)
        let stored = scenario.version(others[0])
        let version = try #require(stored)
        #expect(scenario.version(behind) == nil)
        scenario.simulator.endFaults()
        for _ in 0..<200 {
            scenario.advance(100)
            for owner in others { #expect(scenario.version(owner) == version) }
        }
        #expect(scenario.version(behind) == version)
        #expect(scenario.version(scenario.nonOwner) == nil, "this node does not own the key")
        #expect(scenario.simulator.quiescenceBlocker() == nil)
        #expect(scenario.simulator.checker.violations == [])
    }
}
