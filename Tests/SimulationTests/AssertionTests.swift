import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineSimulation

@Suite("Assertions in the simulator", .long)
struct AssertionTests {
    /// A planted bug, the rule that it breaks, and a short scenario in which it takes effect.
    struct Fault: Sendable, CustomTestStringConvertible {
        let bug: NodeConfiguration.PlantedBug
        let rule: String
        var plan = SimulationPlan.scripted(nodes: 4, hintMemory: 0)
        let provoke: @Sendable (KeyScenario) throws -> Void

        var testDescription: String { bug.rawValue }
    }

    static let faults: [Fault] = [
        Fault(bug: .countSupersededAsAck, rule: "W1") { scenario in
            scenario.set()
            try scenario.deliverLateWrite(below: #require(scenario.version(scenario.owners[0])))
        },
        Fault(bug: .equalVersionDifferentBytes, rule: "V2") { $0.set() },
        Fault(bug: .ageBasedPurge, rule: "T1") { $0.delete() },
        Fault(bug: .replayAfterPurge, rule: "T2") { scenario in
            scenario.set()
            let version = try #require(scenario.version(scenario.owners[0]))
            scenario.delete()
            scenario.deliverLateWrite(below: version)
        },
        Fault(bug: .unsyncedPurges, rule: "T4", plan: .scripted(nodes: 4, isPersistent: true)) {
            $0.delete()
        },
        Fault(bug: .absenceDeletes, rule: "A2") { scenario in
            // Each side gets a key that the other lacks, so that either may start the exchange.
            scenario.cut(off: scenario.owners[2])
            for (owner, key) in [(0, "{k}a"), (2, "{k}b")] {
                scenario.call(
                    .set(value: Array(key.utf8), expiry: nil), GrepvineKey(key), .one,
                    at: scenario.owners[owner])
            }
            scenario.advance(5_000)
            scenario.simulator.network.heal()
            scenario.advanceUntilBroken()
        },
        Fault(
            bug: .forgottenEvictions, rule: "E1",
            plan: .scripted(nodes: 4, evictingMemory: 512 << 10)
        ) { scenario in
            scenario.set()
            let version = try #require(scenario.version(scenario.owners[0]))
            scenario.simulator.drive(scenario.owners[0]) { node, _ in
                let key = GrepvineKey("k")
                key.bytes.withUnsafeBytes {
                    node.replica.evict($0, node.store.hash(of: key), upTo: version)
                }
            }
            scenario.call(.get, "k", .all, at: scenario.owners[1])
            scenario.advance(100)
        },
        Fault(bug: .recoveringVotes, rule: "R5") { scenario in
            scenario.set()
            scenario.simulator.crash(scenario.owners[0])
            scenario.simulator.start(scenario.owners[0])
            scenario.advance(2_000)
            scenario.call(.get, "k", .all, at: scenario.owners[1])
            scenario.advance(100)
        },
        Fault(bug: .uncheckedEpochs, rule: "M1") { scenario in
            // A coordinator that has adopted the next topology before this owner.
            scenario.simulator.drive(scenario.owners[0]) { node, _ in
                let pull = RecoveryPullMessage(
                    partition: Partition(of: "k"), cursor: 0, digest: .empty, horizon: .none)
                _ = node.replica.handlePull(pull, epoch: node.context.epoch + 1, node.context)
            }
        },
        Fault(bug: .singleSource, rule: "M3") { scenario in
            scenario.remove(scenario.owners[0])
            scenario.advanceUntilBroken()
        },
        Fault(bug: .forgottenRemovals, rule: "M5") { $0.remove($0.owners[0]) },
    ]

    @Test("a planted bug fails an assertion of its rule before any checker", arguments: faults)
    func stopsAtRule(_ fault: Fault) throws {
        let scenario = try KeyScenario(fault.plan, bug: fault.bug)
        try fault.provoke(scenario)
        let broken = try #require(scenario.simulator.invariants.first)
        #expect(broken.description.contains("rule \(fault.rule) is broken"))
        #expect(broken.precedesCheckers)
        #expect(!scenario.simulator.violations.contains(broken.description))
    }

    @Test("without a planted bug, a failed assertion ends the run and names seed, rule and place")
    func endsRun() throws {
        var reported: [String] = []
        let simulator = Simulator(.scripted(nodes: 1), options: SimulationOptions()) {
            reported.append($0)
        }
        simulator.start(0)
        simulator.drive(0) { _, _ in invariant(false, rule: "W1", "a claim") }
        let hash = simulator.trace.hash
        simulator.run(until: simulator.now + Simulator.second)
        let message = try #require(reported.first)
        #expect(message.hasPrefix("seed 1: rule W1 is broken: a claim (\(#fileID):"))
        #expect(simulator.violations == [message] && simulator.trace.hash == hash)
    }

    @Test("a run fails and ends when it has too many events")
    func endsLivelock() throws {
        let simulator = Simulator(.scripted(nodes: 1), options: SimulationOptions()) { _ in }
        simulator.start(0)
        simulator.steps = Simulator.maxSteps - 3
        simulator.run(until: simulator.now + 10 * Simulator.second)
        #expect(try #require(simulator.violations.first).contains("more than 10000000 events"))
        #expect(simulator.invariants.hasEndedRun && simulator.queue.nextTime == nil)
    }
}

extension KeyScenario {
    fileprivate func set() {
        call(.set(value: Array("value\n".utf8), expiry: nil), "k", .all, at: owners[0])
        advance(100)
    }

    /// Deletes `k`, and leaves time for the purge of its tombstone.
    fileprivate func delete() {
        call(.delete, at: owners[0])
        advance(3_000)
    }

    /// Gives an owner a write of `k` that it has never seen, as a late hint would.
    fileprivate func deliverLateWrite(below version: GrepvineVersion) {
        let clock = HybridTimestamp(rawValue: version.clock.rawValue - 1)
        let record = Record(
            key: "k", version: GrepvineVersion(clock: clock, origin: 2), value: [65])
        simulator.drive(owners[0]) { node, _ in
            _ = node.replica.mergeEncoded(record.encoded(), expected: nil, node.context)
        }
    }

    fileprivate func advanceUntilBroken() {
        for _ in 0..<200 where simulator.invariants.first == nil { advance(100) }
    }
}
