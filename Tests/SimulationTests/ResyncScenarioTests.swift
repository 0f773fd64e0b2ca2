import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineSimulation

/// Scenarios in which tombstones exceed their memory limit while an owner is isolated, so the other
/// owners purge without it. All keys are in one partition.
@Suite("Scenarios in which an owner must resync after tombstone GC", .long)
struct ResyncScenarioTests {
    private static let deleted: GrepvineKey = "k"
    private static let replaced: GrepvineKey = "{k}replaced"
    private static let unchanged: GrepvineKey = "{k}kept"
    private static let new: GrepvineKey = "{k}new"

    /// Returns a scenario in which the last owner is isolated with three keys. Meanwhile one key is
    /// deleted, one is overwritten with an expiring value, and a new key is written.
    private static func scenario(hintMemory: Int? = nil) throws -> KeyScenario {
        let scenario = try KeyScenario(.scripted(nodes: 4, hintMemory: hintMemory)) {
            $1.repair.maxTombstoneBytes = 0
        }
        for (number, key) in [deleted, replaced, unchanged].enumerated() {
            scenario.call(.set(value: [UInt8(number)], expiry: nil), key, at: scenario.nonOwner)
            scenario.advance(200)
        }
        try #require(scenario.version(scenario.owners[2], deleted) != nil)
        scenario.cut(off: scenario.owners[2])
        scenario.advance(10_000)
        let expiry = scenario.simulator.wall + .seconds(2)
        scenario.call(.delete, deleted, at: scenario.nonOwner)
        scenario.advance(200)
        scenario.call(.set(value: [7], expiry: expiry), replaced, at: scenario.nonOwner)
        scenario.advance(200)
        scenario.call(.set(value: [8], expiry: nil), new, at: scenario.nonOwner)
        scenario.advance(10_000)
        for owner in scenario.owners[..<2] {
            try #require(scenario.node(owner) { $0.store.statistics.tombstones } == 0)
            try #require(scenario.version(owner, deleted) == nil)
            try #require(scenario.version(owner, replaced) == nil)
        }
        return scenario
    }

    /// Reads every key through every node repeatedly; the history checker validates the results.
    private static func read(_ scenario: KeyScenario, for milliseconds: Int64) {
        for step in 0..<milliseconds / 20 {
            let key = [deleted, replaced, unchanged, new][Int(step % 4)]
            let reader = (scenario.owners + [scenario.nonOwner])[Int(step / 4 % 4)]
            scenario.call(.get, key, at: reader)
            scenario.advance(20)
        }
    }

    private static func expectConverged(_ scenario: KeyScenario) {
        #expect(scenario.simulator.quiescenceBlocker() == nil)
        #expect(scenario.simulator.checker.violations == [])
        for owner in scenario.owners {
            #expect(scenario.version(owner, deleted) == nil)
            #expect(scenario.version(owner, replaced) == nil)
            #expect(scenario.version(owner, unchanged) != nil)
            #expect(scenario.version(owner, new) != nil)
        }
    }

    @Test(
        "a rejoining owner drops the purged keys and receives the new writes (T5)",
        arguments: [nil, 0])
    func rejoins(hintMemory: Int?) throws {
        let scenario = try Self.scenario(hintMemory: hintMemory)
        scenario.simulator.network.heal()
        Self.read(scenario, for: 6_000)
        scenario.advance(15_000)
        Self.expectConverged(scenario)
        #expect(
            scenario.node(scenario.owners[2]) { $0.metrics.tombstoneGC.partitionResets } ?? 0 > 0)
        Self.read(scenario, for: 400)
        #expect(scenario.simulator.checker.violations == [])
    }

    /// Counter-example: C has missed a `DEL`, and the purge of its tombstone. B restarts without
    /// its data, and recovers from C. B would take the deleted value, and together they are a
    /// quorum.
    @Test("an owner that restarts empty recovers no purged key from the stale owner (T5)")
    func recovery() throws {
        let scenario = try Self.scenario()
        scenario.simulator.crash(scenario.owners[0])
        scenario.advance(500)
        scenario.simulator.network.heal()
        scenario.simulator.start(scenario.owners[0])
        Self.read(scenario, for: 6_000)
        scenario.advance(20_000)
        Self.expectConverged(scenario)
    }

    @Test("tombstones within their memory limit are retained for the isolated owner (T1)")
    func waits() throws {
        let scenario = try KeyScenario(.scripted(nodes: 4))
        scenario.call(.set(value: [1], expiry: nil), at: scenario.nonOwner)
        scenario.advance(500)
        scenario.cut(off: scenario.owners[2])
        scenario.advance(10_000)
        scenario.call(.delete, at: scenario.nonOwner)
        scenario.advance(30_000)
        #expect(scenario.node(scenario.owners[0]) { $0.store.statistics.tombstones } == 1)
        scenario.simulator.network.heal()
        scenario.advance(20_000)
        #expect(scenario.simulator.quiescenceBlocker() == nil)
        #expect(scenario.node(scenario.owners[2]) { $0.metrics.tombstoneGC.partitionResets } == 0)
    }
}
