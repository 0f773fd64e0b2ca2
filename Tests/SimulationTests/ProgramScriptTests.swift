import GrepvineDataTypes
import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineSimulation

@Suite("Programs on several keys")
struct ProgramScriptTests {
    /// Cuts off the node that coordinates a program some time after it was asked, and tells whether
    /// the others have what the program was to write.
    private static func takesEffect(cutAfter microseconds: Int64) throws -> Bool {
        let script = try KeyScript(.scripted(nodes: 4))
        let simulator = script.simulator
        let number = simulator.ledger.history.beginTransfer(to: [0, 1])
        let commands = LedgerWorkload.lists[0...1].map { list in
            [Array("rpush".utf8), list.bytes, Array("\(number)".utf8)]
        }
        simulator.send(
            Transaction(.commands(commands)), .transfer(number), of: 0,
            at: simulator.machines[script.other])
        simulator.run(until: simulator.now + microseconds * 1_000)
        script.cut(off: script.other)
        script.pass(8_000)
        simulator.readLists(of: 1, at: simulator.machines[script.owners[0]])
        script.pass(2_000)
        #expect(simulator.ledger.history.readCount == 1, "cut after \(microseconds) µs")
        #expect(simulator.ledger.history.violations() == [], "cut after \(microseconds) µs")
        simulator.network.heal()
        script.pass(8_000)
        for machine in 0..<4 {
            #expect(script.node(machine) { $0.pendingWork.atomicCommands } ?? 0 == 0)
        }
        return script.version(script.owners[0], LedgerWorkload.lists[0]) != nil
            || script.version(script.owners[1], LedgerWorkload.lists[0]) != nil
    }

    @Test("whenever their node is lost, all of it is there or nothing (C5)")
    func lostCoordinator() throws {
        let effects = try stride(from: 300, to: 4_000, by: 250).map {
            try Self.takesEffect(cutAfter: $0)
        }
        #expect(effects.contains(true) && effects.contains(false))
    }
}
