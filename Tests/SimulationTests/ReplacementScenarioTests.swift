import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineSimulation

/// Scenarios with three members and a fourth machine that is not yet known to them.
@Suite("Member replacement scenarios", .long)
struct ReplacementScenarioTests {
    private let simulator: Simulator

    init() { self.init(autoJoin: true) }

    private init(autoJoin: Bool) {
        simulator = Simulator(.scripted(nodes: 4), options: SimulationOptions())
        for machine in simulator.machines {
            machine.configuration.expectedNodes = 3
            machine.configuration.rebalance.autoJoin = autoJoin
        }
        simulator.machines[3].configuration.replaces = "n2"
        for index in 0..<3 { simulator.start(index) }
        advance(5)
    }

    private func advance(_ seconds: Int64) {
        simulator.run(until: simulator.now + seconds * 1_000_000_000)
    }

    private func call(_ kind: HistoryChecker.Kind, _ key: GrepvineKey, at machine: Int) {
        let client = simulator.calls.count % simulator.clients.count
        simulator.call(
            .init(kind, key, .quorum, usesMinVersion: false), of: client,
            at: simulator.machines[machine])
    }

    private func value(_ key: GrepvineKey, at machine: Int) -> [UInt8]? {
        simulator.isFinalPhase = true
        call(.get, key, at: machine)
        advance(1)
        return simulator.finalEntries[key]??.value
    }

    /// Returns a machine's node id, or nil until the machine has recovered.
    private func identity(of machine: Int) -> NodeID? {
        guard simulator.machines[machine].isRecovered else { return nil }
        return simulator.machines[machine].process?.node.id
    }

    private func notReadyReason(_ machine: Int) -> String? {
        simulator.machines[machine].process?.node.notReadyReason
    }

    @Test("a replacement takes a dead member's id, recovers and joins quorums (S1, R5)")
    func replaced() {
        call(.set(value: [7], expiry: nil), "k", at: 0)
        simulator.crash(2)
        simulator.start(3)
        advance(20)
        #expect(identity(of: 3) == simulator.machines[2].id)
        // The replacement also serves as a recovery source for the next node that restarts empty.
        simulator.crash(1)
        simulator.start(1)
        advance(10)
        #expect(identity(of: 1) == simulator.machines[1].id)
        simulator.crash(0)
        advance(10)
        #expect(value("k", at: 3) == [7])
        // The replaced machine starts again and must halt, because its id is taken.
        simulator.start(0)
        advance(10)
        simulator.start(2)
        advance(3)
        let violation = simulator.violations.first
        #expect(violation?.hasPrefix("n2 halted: ") == true)
        #expect(violation?.contains("\(simulator.addresses[2])") == true)
        #expect(violation?.contains("\(simulator.addresses[3])") == true)
        simulator.crash(2)
        advance(20)
        #expect(identity(of: 3) == simulator.machines[2].id)
        #expect(simulator.violations.allSatisfy { $0.hasPrefix("n2 ") })
        #expect(simulator.checker.violations == [])
    }

    @Test("a live member is not replaced, and the new node reports both addresses")
    func memberStillAlive() {
        simulator.start(3)
        advance(30)
        #expect(simulator.machines[3].process?.node.topology == nil)
        let reason = notReadyReason(3)
        #expect(reason?.contains("\(simulator.addresses[2])") == true)
        #expect(reason?.contains("\(simulator.addresses[3])") == true)
        #expect(identity(of: 2) == simulator.machines[2].id)
        simulator.crash(2)
        advance(20)
        #expect(identity(of: 3) == simulator.machines[2].id)
    }

    @Test("a node that waits to be admitted suggests --replace")
    func withoutReplaceFlag() {
        let scenario = Self(autoJoin: false)
        let simulator = scenario.simulator
        simulator.machines[3].configuration.replaces = nil
        simulator.crash(2)
        simulator.start(3)
        scenario.advance(20)
        #expect(simulator.machines[3].process?.node.topology == nil)
        let reason = scenario.notReadyReason(3)
        #expect(reason?.contains("--replace NAME (down: n2)") == true)
    }

    @Test("a member replaced while isolated counts towards no quorum and halts (S1, R5)")
    func replacedAlive() {
        call(.set(value: [1], expiry: nil), "k", at: 2)
        advance(12)
        for other in [0, 1, 3] {
            simulator.network.block(from: 2, to: other)
            simulator.network.block(from: other, to: 2)
        }
        advance(5)
        simulator.start(3)
        advance(20)
        #expect(identity(of: 3) == simulator.machines[2].id)
        call(.set(value: [2], expiry: nil), "k", at: 3)
        advance(1)
        // After healing, a client request reaches the replaced member before any peer does.
        simulator.network.heal()
        for number in UInt8(3)...22 where simulator.violations.isEmpty {
            call(.get, "k", at: 2)
            call(.set(value: [number], expiry: nil), "k", at: 2)
            simulator.run(until: simulator.now + 50_000_000)
        }
        advance(5)
        #expect(simulator.violations.first?.hasPrefix("n2 halted: ") == true)
        simulator.crash(2)
        advance(10)
        #expect(identity(of: 3) == simulator.machines[2].id)
        #expect(simulator.violations.allSatisfy { $0.hasPrefix("n2 ") })
        #expect(simulator.checker.violations == [])
    }
}
