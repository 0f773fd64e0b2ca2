import GrepvineDistCore
import GrepvineEngine
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineNodeCore
@testable import GrepvineSimulation

@Suite("Eviction scenarios", .long)
struct EvictionScenarioTests {
    private static func scenario(bug: NodeConfiguration.PlantedBug? = nil) throws -> KeyScenario {
        try KeyScenario(.scripted(nodes: 4, hintMemory: 0, evictingMemory: 512 << 10), bug: bug)
    }

    @Test("evicting a value does not expose the older one on an owner that was isolated (E1)")
    func ownerUnreachable() throws {
        let scenario = try Self.scenario()
        try scenario.evictWhileOwnerIsIsolated()
        scenario.simulator.endFaults()
        // Read right after healing, and again after anti-entropy has run.
        for pause in [200, 300, 500, 20_000] as [Int64] {
            scenario.advance(pause)
            for owner in scenario.owners { scenario.call(.get, at: owner) }
            scenario.advance(500)
        }
        #expect(scenario.simulator.checker.violations == [])
        #expect(scenario.version(scenario.owners[2]) == nil)
        #expect(scenario.simulator.quiescenceBlocker() == nil)
    }

    @Test("an owner that restarts empty learns about evictions during recovery (E1, R5)")
    func restart() throws {
        let scenario = try Self.scenario()
        try scenario.evictWhileOwnerIsIsolated()
        scenario.simulator.crash(scenario.owners[0])
        scenario.simulator.endFaults()
        for _ in 0..<40 {
            scenario.advance(500)
            for owner in scenario.owners { scenario.call(.get, at: owner) }
        }
        scenario.advance(10_000)
        #expect(scenario.simulator.checker.violations == [])
        #expect(scenario.version(scenario.owners[2]) == nil)
        #expect(scenario.simulator.quiescenceBlocker() == nil)
    }

    @Test(
        "a popular key stays, and the checker detects its loss if reads are not reported (E2)",
        arguments: [GrepvineConsistency.one, .quorum], [false, true])
    func popularKey(level: GrepvineConsistency, hasBug: Bool) throws {
        let simulator = try Self.scenario(bug: hasBug ? .unreportedReads : nil).simulator
        // The first owner is the first to evict, so it must not be the one that counts the reads.
        let topology = simulator.machines[0].process?.node.topology
        let first = try #require(topology).owners(of: Partition(of: "{popular}"))[0]
        let reader = simulator.machines[simulator.machines[0].id == first ? 1 : 0]
        simulator.checkPopularKey(readAt: level, through: reader)
        #expect(simulator.violations.contains { $0.hasSuffix("(E2)") } == hasBug)
        #expect(simulator.coverage["popular key that outlasted others"] == (hasBug ? nil : 1))
    }

    @Test("the checker detects the stale read when owners do not share evictions (E1)")
    func planted() throws {
        let scenario = try Self.scenario(bug: .forgottenEvictions)
        try scenario.evictWhileOwnerIsIsolated()
        scenario.simulator.endFaults()
        for _ in 0..<10 {
            scenario.advance(200)
            for owner in scenario.owners { scenario.call(.get, at: owner) }
        }
        scenario.advance(1_000)
        #expect(scenario.simulator.checker.violations.contains { $0.contains("older than") })
    }
}

/// Steps for scenarios with a small memory limit.
extension KeyScenario {
    /// Writes more than fits in memory to the partition of `k`, so that the unread `k` is evicted.
    fileprivate func fill() {
        for number in 0..<100 {
            let value = Array("\(number)\n".utf8) + [UInt8](repeating: 46, count: 8000)
            call(.set(value: value, expiry: nil), GrepvineKey("{k}\(number)"), at: owners[0])
            advance(60)
        }
    }

    /// Leaves an old value on an isolated owner while the other owners evict a newer one.
    fileprivate func evictWhileOwnerIsIsolated() throws {
        call(.set(value: [UInt8](repeating: 1, count: 2000), expiry: nil), at: nonOwner)
        advance(500)
        for owner in owners { try #require(version(owner) != nil) }
        cut(off: owners[2])
        advance(10_000)
        // A value of the same size would be overwritten in place, which counts as a read.
        call(.set(value: [UInt8](repeating: 2, count: 2100), expiry: nil), at: owners[0])
        advance(500)
        fill()
        advance(1_000)
        try #require(version(owners[0]) == nil && version(owners[1]) == nil)
        try #require(version(owners[2]) != nil)
    }
}
