import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineSimulation

/// Regression scenarios for bugs found in real use.
@Suite("Writes take effect once and in order", .long)
struct WriteOnceScenarioTests {
    private static let old = HistoryChecker.Kind.set(value: [1], expiry: nil)
    private static let new = HistoryChecker.Kind.set(value: [2], expiry: nil)

    /// Drops all messages to the machine; its outgoing messages still arrive.
    private static func blockIncoming(_ machine: Int, in scenario: KeyScenario) {
        for index in 0..<4 where index != machine {
            scenario.simulator.network.block(from: index, to: machine)
        }
    }

    private static func check(_ scenario: KeyScenario) {
        for machine in 0..<4 { scenario.call(.get, at: machine) }
        scenario.advance(500)
        scenario.simulator.checker.checkLinearizability()
        #expect(scenario.simulator.checker.violations == [])
    }

    @Test(
        "a write whose acks were lost is not reapplied after the key is deleted (W2)",
        arguments: [true, false])
    func lostReplies(byOwner: Bool) throws {
        let scenario = try KeyScenario(.scripted(nodes: 4))
        let writer = byOwner ? scenario.owners[0] : scenario.nonOwner
        Self.blockIncoming(writer, in: scenario)
        scenario.call(Self.new, at: writer)
        scenario.advance(20)
        scenario.call(.get, at: scenario.owners[1])
        scenario.advance(20)
        scenario.call(.delete, at: scenario.owners[1])
        scenario.advance(300)
        try #require(scenario.simulator.checker.succeeded == 2)
        scenario.simulator.network.heal()
        scenario.advance(3_000)
        Self.check(scenario)
        #expect(scenario.version(scenario.owners[1]) == scenario.version(scenario.owners[2]))
    }

    @Test("concurrent writes to one key by two owners succeed without the dead third (W2)")
    func concurrentWrites() throws {
        let scenario = try KeyScenario(.scripted(nodes: 4))
        scenario.cut(off: scenario.owners[2])
        scenario.advance(12_000)
        for round in 0..<100 {
            let value = HistoryChecker.Kind.set(value: [UInt8(round)], expiry: nil)
            scenario.call(value, at: scenario.owners[round % 2])
            if round % 3 == 0 { scenario.advance(20) }
        }
        scenario.advance(500)
        #expect(scenario.simulator.checker.succeeded == 100)
        scenario.simulator.network.heal()
        scenario.advance(3_000)
        Self.check(scenario)
    }

    @Test("pipelined requests for one key take effect in order", arguments: 0..<4)
    func pipeline(machine: Int) throws {
        let scenario = try KeyScenario(.scripted(nodes: 4))
        scenario.call(Self.old, at: 0)
        scenario.advance(50)
        var last: Int?
        for (position, kind) in [.delete, Self.new, .get].enumerated() {
            last = scenario.simulator.call(
                .init(kind, "k", .quorum), of: 0, at: scenario.simulator.machines[machine],
                after: last, behind: position)
        }
        scenario.advance(100)
        Self.check(scenario)
        #expect(scenario.simulator.checker.succeeded == 8)
    }

    @Test("a write rejected for clock skew is stored nowhere and affects no later write (V3)")
    func rejectedTimestamp() throws {
        let scenario = try KeyScenario(.scripted(nodes: 4))
        let machine = scenario.simulator.machines[scenario.owners[0]]
        // Make the node trust its own clock, as if it had never synchronised with its peers.
        machine.setClock(ahead: .seconds(3600))
        machine.process?.node.context.updateTime { time, _ in
            time = ClusterTime(
                at: MonotonicAndWallTime(
                    instant: Instant(nanoseconds: scenario.simulator.now),
                    wall: scenario.simulator.wall + .seconds(3600)))
        }
        machine.process?.node.context.becomeSoleOwner()
        scenario.call(Self.old, at: scenario.owners[0])
        scenario.advance(30)
        machine.process?.node.context.endSoleOwnership()
        for owner in scenario.owners { #expect(scenario.version(owner) == nil) }
        scenario.call(Self.new, at: scenario.owners[1])
        scenario.advance(3_000)
        Self.check(scenario)
    }
}
