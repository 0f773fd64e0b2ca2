import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineSimulation

/// Three members, and a fourth machine that no member knows.
@Suite("Scripts of members that are replaced")
struct SuccessionScriptTests {
    private let simulator: Simulator

    init() {
        simulator = Simulator(.scripted(nodes: 4), options: SimulationOptions())
        for machine in simulator.machines { machine.configuration.expectedNodes = 3 }
        simulator.machines[3].configuration.replaces = "n2"
        for index in 0..<3 { simulator.start(index) }
        pass(5)
    }

    private func pass(_ seconds: Int64) {
        simulator.run(until: simulator.now + seconds * 1_000_000_000)
    }

    private func call(_ kind: HistoryChecker.Kind, _ key: Key, at machine: Int) {
        let client = simulator.calls.count % simulator.clients.count
        simulator.call(
            .init(kind, key, .quorum, usesMinVersion: false), of: client,
            at: simulator.machines[machine])
    }

    private func value(_ key: Key, at machine: Int) -> [UInt8]? {
        simulator.isFinalPhase = true
        call(.get, key, at: machine)
        pass(1)
        return simulator.finalEntries[key]??.value
    }

    /// Who a machine is, once it holds all that it must.
    private func identity(of machine: Int) -> NodeID? {
        guard simulator.machines[machine].isRecovered else { return nil }
        return simulator.machines[machine].process?.node.id
    }

    private func waiting(_ machine: Int) -> String? {
        simulator.machines[machine].process?.node.notReadyReason
    }

    @Test("who names a dead member takes its place, is filled, and votes (S1, R5)")
    func replaced() {
        call(.set(value: [7], expiry: nil), "k", at: 0)
        simulator.crash(2)
        simulator.start(3)
        pass(20)
        #expect(identity(of: 3) == simulator.machines[2].id)
        // The next one that loses its memory is filled by the newcomer, too.
        simulator.crash(1)
        simulator.start(1)
        pass(10)
        #expect(identity(of: 1) == simulator.machines[1].id)
        simulator.crash(0)
        pass(10)
        #expect(value("k", at: 3) == [7])
        // The lost machine is found and started: its place is taken.
        simulator.start(0)
        pass(10)
        simulator.start(2)
        pass(3)
        let complaint = simulator.violations.first
        #expect(complaint?.hasPrefix("n2 halted: ") == true)
        #expect(complaint?.contains("\(simulator.addresses[2])") == true)
        #expect(complaint?.contains("\(simulator.addresses[3])") == true)
        simulator.crash(2)
        pass(20)
        #expect(identity(of: 3) == simulator.machines[2].id)
        #expect(simulator.violations.allSatisfy { $0.hasPrefix("n2 ") })
        #expect(simulator.checker.violations == [])
    }

    @Test("while the member lives nobody takes its place, and the newcomer names both addresses")
    func taken() {
        simulator.start(3)
        pass(30)
        #expect(simulator.machines[3].process?.node.topology == nil)
        let reason = waiting(3)
        #expect(reason?.contains("\(simulator.addresses[2])") == true)
        #expect(reason?.contains("\(simulator.addresses[3])") == true)
        #expect(identity(of: 2) == simulator.machines[2].id)
        simulator.crash(2)
        pass(20)
        #expect(identity(of: 3) == simulator.machines[2].id)
    }

    @Test("who has no name in the cluster is told how to replace somebody")
    func unnamed() {
        simulator.machines[3].configuration.replaces = nil
        simulator.crash(2)
        simulator.start(3)
        pass(20)
        #expect(simulator.machines[3].process?.node.topology == nil)
        let reason = waiting(3)
        #expect(reason?.contains("--replace NAME (down: n2)") == true)
    }

    @Test("a member that was replaced while it was cut off is not counted, and ends (S1, R5)")
    func replacedAlive() {
        call(.set(value: [1], expiry: nil), "k", at: 2)
        pass(12)
        for other in [0, 1, 3] {
            simulator.network.block(from: 2, to: other)
            simulator.network.block(from: other, to: 2)
        }
        pass(5)
        simulator.start(3)
        pass(20)
        #expect(identity(of: 3) == simulator.machines[2].id)
        call(.set(value: [2], expiry: nil), "k", at: 3)
        pass(1)
        // The first thing that it hears again is a client.
        simulator.network.heal()
        for number in UInt8(3)...22 where simulator.violations.isEmpty {
            call(.get, "k", at: 2)
            call(.set(value: [number], expiry: nil), "k", at: 2)
            simulator.run(until: simulator.now + 50_000_000)
        }
        pass(5)
        #expect(simulator.violations.first?.hasPrefix("n2 halted: ") == true)
        simulator.crash(2)
        pass(10)
        #expect(identity(of: 3) == simulator.machines[2].id)
        #expect(simulator.violations.allSatisfy { $0.hasPrefix("n2 ") })
        #expect(simulator.checker.violations == [])
    }
}
