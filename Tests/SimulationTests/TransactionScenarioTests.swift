import GrepvineDataTypes
import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineSimulation

@Suite("Multi-key transaction scenarios", .long)
struct TransactionScenarioTests {
    /// Isolates a transaction's coordinator the given time after the request, and returns whether
    /// the transaction was applied on the other nodes.
    private static func takesEffect(cutAfter microseconds: Int64) throws -> Bool {
        let scenario = try KeyScenario(.scripted(nodes: 4))
        let simulator = scenario.simulator
        let number = simulator.ledger.history.beginTransfer(to: [0, 1])
        let commands = CoordinationWorkloads.lists[0...1].map { list in
            ArgumentVector([Array("rpush".utf8), list.bytes, Array("\(number)".utf8)])
        }
        simulator.send(
            Transaction(.commands(commands)), .transfer(number), of: 0,
            at: simulator.machines[scenario.nonOwner])
        simulator.run(until: simulator.now + microseconds * 1_000)
        scenario.cut(off: scenario.nonOwner)
        scenario.advance(8_000)
        simulator.readLists(of: 1, at: simulator.machines[scenario.owners[0]])
        scenario.advance(2_000)
        #expect(simulator.ledger.history.readCount == 1, "cut after \(microseconds) µs")
        #expect(simulator.ledger.history.violations() == [], "cut after \(microseconds) µs")
        simulator.network.heal()
        scenario.advance(8_000)
        for machine in 0..<4 {
            #expect(scenario.node(machine) { $0.pendingWork.atomicCommands } ?? 0 == 0)
        }
        return scenario.version(scenario.owners[0], CoordinationWorkloads.lists[0]) != nil
            || scenario.version(scenario.owners[1], CoordinationWorkloads.lists[0]) != nil
    }

    @Test("a transaction is all-or-nothing whenever its coordinator is isolated (C5)")
    func lostCoordinator() throws {
        let effects = try stride(from: 300, to: 4_000, by: 250).map {
            try Self.takesEffect(cutAfter: $0)
        }
        #expect(effects.contains(true) && effects.contains(false))
    }
}
