import Glibc
import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineSimulation

@Suite("Tombstone GC scenarios", .long)
struct TombstoneGCScenarioTests {
    private static func scenario(
        bug: NodeConfiguration.PlantedBug? = nil, hintMemory: Int? = nil
    ) throws -> KeyScenario {
        try KeyScenario(.scripted(nodes: 4, hintMemory: hintMemory), bug: bug)
    }

    @Test(
        "a tombstone is purged only after an unreachable owner returns (T1, T3, T4)"
    )
    func ownerUnreachable() throws {
        let scenario = try Self.scenario()
        try scenario.deleteWhileOwnerIsIsolated()
        #expect(scenario.simulator.checker.succeeded == 2)
        #expect(scenario.tombstones(scenario.owners[0]) == 1)
        #expect(scenario.tombstones(scenario.owners[1]) == 1)
        #expect(scenario.keys(scenario.owners[2]) == 1)
        scenario.healAndRead()
        #expect(scenario.simulator.quiescenceBlocker() == nil)
        for owner in scenario.owners {
            #expect(scenario.tombstones(owner) == 0 && scenario.keys(owner) == 0)
        }
        #expect(scenario.simulator.checker.succeeded == 3)
        #expect(scenario.simulator.checker.violations == [])
    }

    @Test("the checker detects a key resurrected by purging on age alone (T1)")
    func purgeByAge() throws {
        // Hints are disabled because a hint would deliver the tombstone.
        let scenario = try Self.scenario(bug: .ageBasedPurge, hintMemory: 0)
        try scenario.deleteWhileOwnerIsIsolated()
        #expect(scenario.tombstones(scenario.owners[0]) == 0)
        scenario.healAndRead()
        #expect(scenario.simulator.checker.violations.count == 1)
    }

    /// Resends a write, as a coordinator or client might, after the key was deleted and its
    /// tombstone purged.
    private func replay(_ scenario: KeyScenario) throws {
        scenario.call(.set(value: [1], expiry: nil), at: scenario.nonOwner)
        scenario.advance(500)
        let written = scenario.version(scenario.owners[0])
        let version = try #require(written)
        scenario.call(.delete, at: scenario.nonOwner)
        scenario.advance(10_000)
        for owner in scenario.owners { try #require(scenario.tombstones(owner) == 0) }
        let request = Request.set(
            "k", value: [1], .text, .never, .quorum, retrying: version)
        scenario.simulator.drive(scenario.nonOwner) { node, now in
            let id = RequestID(session: 1, number: 0)
            node.handle(.request(request, id, deadline: nil), at: now)
        }
        scenario.advance(1_000)
        scenario.call(.get, at: scenario.owners[1])
        scenario.advance(20_000)
    }

    @Test("a write replayed after the purge is rejected (T2)")
    func lateWrite() throws {
        let scenario = try Self.scenario()
        try replay(scenario)
        for owner in scenario.owners { #expect(scenario.keys(owner) == 0) }
        #expect(scenario.simulator.checker.succeeded == 3)
        #expect(scenario.simulator.checker.violations == [])
        #expect(scenario.simulator.quiescenceBlocker() == nil)
    }

    @Test("the checker detects a replayed write when owners ignore the purge horizon (T2)")
    func replayAfterPurge() throws {
        let scenario = try Self.scenario(bug: .replayAfterPurge)
        try replay(scenario)
        #expect(scenario.simulator.checker.violations.count == 1)
    }

    /// A coordinator that holds hints is isolated while the hinted keys are deleted and their
    /// tombstones purged. `GREPVINE_AWAY` sets the length of the isolation in minutes.
    @Test(
        "old hints from a long-isolated coordinator resurrect no key (H2, T2)",
        arguments: [nil, .replayAfterPurge] as [NodeConfiguration.PlantedBug?])
    func coordinatorUnreachable(bug: NodeConfiguration.PlantedBug?) throws {
        let minutes = getenv("GREPVINE_AWAY").flatMap { Int64(String(cString: $0)) } ?? 2
        let scenario = try Self.scenario(bug: bug)
        let writer = scenario.nonOwner
        let missed = scenario.owners[2]
        // Choose keys from the partition that the writer does not own.
        let keys = (0..<100_000).lazy.map { GrepvineKey("k\($0)") }.filter {
            Partition(of: $0) == Partition(of: "k")
        }.prefix(20)
        scenario.cut(off: missed)
        for key in keys {
            // At QUORUM, the write could be a round, and its proposer would keep the hint.
            scenario.call(.set(value: key.bytes, expiry: nil), key, .one, at: writer)
            scenario.advance(100)
        }
        scenario.advance(5_000)
        #expect(scenario.hints(writer) == keys.count)
        scenario.simulator.network.heal()
        scenario.cut(off: writer)
        scenario.advance(20_000)
        for key in keys {
            scenario.call(.delete, key, at: missed)
            scenario.advance(100)
        }
        scenario.advance(minutes * 60_000)
        for owner in scenario.owners { #expect(scenario.tombstones(owner) == 0) }
        #expect(scenario.hints(writer) == keys.count)
        scenario.simulator.network.heal()
        for _ in 0..<300 where scenario.hints(writer) != 0 { scenario.advance(100) }
        #expect(scenario.hints(writer) == 0)
        guard bug == nil else {
            // The other owners mask the resurrected keys from readers, but the replicas diverge.
            return #expect(scenario.simulator.replicaDivergence() != nil)
        }
        scenario.advance(30_000)
        for key in keys {
            scenario.call(.get, key, at: scenario.owners[0])
            scenario.advance(50)
        }
        #expect(scenario.simulator.quiescenceBlocker() == nil)
        #expect(scenario.simulator.checker.succeeded == 3 * keys.count)
        #expect(scenario.simulator.checker.violations == [])
        #expect(scenario.rejectedWrites(missed) == UInt64(keys.count))
    }

    @Test("an owner that restarts empty adopts the stable point of its peers (T4)")
    func lostMemory() throws {
        let scenario = try Self.scenario()
        scenario.call(.set(value: [1], expiry: nil), at: scenario.nonOwner)
        scenario.advance(500)
        scenario.call(.delete, at: scenario.nonOwner)
        scenario.advance(10_000)
        let stable = scenario.stablePoint(scenario.owners[0])
        let initialStablePoint = try #require(stable)
        #expect(initialStablePoint > HybridTimestamp(rawValue: 0))
        scenario.simulator.crash(scenario.owners[2])
        scenario.advance(200)
        scenario.simulator.start(scenario.owners[2])
        scenario.advance(15_000)
        #expect(scenario.simulator.quiescenceBlocker() == nil)
        // The next tombstone GC round gives all owners the same stable point.
        scenario.call(.set(value: [2], expiry: nil), at: scenario.nonOwner)
        scenario.advance(500)
        scenario.call(.delete, at: scenario.nonOwner)
        scenario.advance(10_000)
        #expect(scenario.simulator.quiescenceBlocker() == nil)
        let stablePoints = scenario.owners.map { scenario.stablePoint($0) }
        #expect(
            Set(stablePoints).count == 1 && stablePoints[0].map { $0 > initialStablePoint } == true)
        #expect(scenario.simulator.checker.violations == [])
    }

    @Test(
        "an in-flight write holds the watermark back until it finishes (T1)",
        arguments: [true, false])
    func watermark(isAcknowledged: Bool) throws {
        let scenario = try Self.scenario()
        let coordinator = scenario.simulator.machines[scenario.nonOwner]
        func distance() throws -> Duration {
            let now = scenario.simulator.moment(coordinator)
            let watermark = coordinator.process.map { $0.node.watermark }
            return now.wall - (try #require(watermark)).wall
        }
        #expect(try distance() <= .zero)
        for owner in scenario.owners.suffix(isAcknowledged ? 1 : 2) {
            scenario.simulator.network.block(from: scenario.nonOwner, to: owner)
        }
        scenario.call(.set(value: [1], expiry: nil), at: scenario.nonOwner)
        // An acknowledged write becomes a hint once the owner that lacks it is lagging.
        let wait: Int64 = isAcknowledged ? 100 : 2_000
        scenario.advance(wait)
        #expect(scenario.simulator.checker.succeeded == (isAcknowledged ? 1 : 0))
        #expect(try distance() > .milliseconds(wait * 3 / 4))
        scenario.simulator.endFaults()
        scenario.advance(3_000)
        #expect(try distance() <= .zero)
    }
}

/// Accessors and steps for the tombstone GC scenarios.
extension KeyScenario {
    fileprivate func tombstones(_ machine: Int) -> Int? {
        simulator.machines[machine].process?.node.store.statistics.tombstones
    }

    fileprivate func hints(_ machine: Int) -> Int? {
        simulator.machines[machine].process?.node.pendingWork.hints
    }

    fileprivate func rejectedWrites(_ machine: Int) -> UInt64? {
        simulator.machines[machine].process?.node.metrics.tombstoneGC.rejectedWrites
    }

    fileprivate func stablePoint(_ machine: Int) -> HybridTimestamp? {
        simulator.machines[machine].process.map {
            $0.node.replica.horizons[Partition(of: "k")].stable
        }
    }

    fileprivate func keys(_ machine: Int) -> Int? {
        simulator.machines[machine].process?.node.store.statistics.liveKeys
    }

    /// Writes the key, isolates one owner that has it, and deletes the key.
    fileprivate func deleteWhileOwnerIsIsolated() throws {
        call(.set(value: [1], expiry: nil), at: nonOwner)
        advance(500)
        try #require(keys(owners[2]) == 1)
        cut(off: owners[2])
        // Wait until the other nodes declare the owner dead.
        advance(10_000)
        call(.delete, at: nonOwner)
        advance(10_000)
    }

    fileprivate func healAndRead() {
        simulator.endFaults()
        advance(20_000)
        call(.get, at: owners[2])
        advance(1_000)
    }
}
