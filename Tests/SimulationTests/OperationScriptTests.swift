import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineSimulation

/// Operations on one key while machines and connections come and go.
@Suite("Operations read and write in one step")
struct OperationScriptTests {
    private static func exchange(_ number: UInt8) -> HistoryChecker.Kind { .exchange([number]) }

    /// Reads the key everywhere; then one order must explain all answers, and nothing may be left.
    private static func check(_ script: KeyScript, succeeded: Int) {
        for machine in 0..<4 { script.call(.get, at: machine) }
        script.pass(500)
        script.simulator.checker.checkLinearizability()
        #expect(script.simulator.checker.violations == [])
        #expect(script.simulator.checker.succeeded == succeeded + 4)
        for machine in 0..<4 {
            #expect(script.node(machine) { $0.pendingWork.atomicCommands } ?? 0 == 0)
        }
    }

    @Test("whichever node is asked, and however many ask at once (C1)")
    func together() throws {
        let script = try KeyScript(.scripted(nodes: 4))
        var number: UInt8 = 0
        for _ in 0..<10 {
            for machine in 0..<4 {
                number += 1
                script.call(Self.exchange(number), at: machine)
            }
            script.pass(2)
        }
        script.pass(1_000)
        Self.check(script, succeeded: 40)
    }

    @Test("beside plain writes and deletes")
    func besideWrites() throws {
        let script = try KeyScript(.scripted(nodes: 4))
        for number in 0..<20 as Range<UInt8> {
            script.call(Self.exchange(number), at: Int(number) % 4)
            script.call(.set(value: [100 + number], expiry: nil), at: Int(number + 1) % 4)
            if number % 5 == 0 { script.call(.delete, at: Int(number + 2) % 4) }
            script.pass(1)
        }
        script.pass(1_000)
        Self.check(script, succeeded: 44)
    }

    @Test("what a lost leader was promised ends, and others go on (C4, C5)", arguments: 0..<6)
    func lostLeader(tenths: Int) throws {
        let script = try KeyScript(.scripted(nodes: 4))
        let leader = try Self.leader(script)
        script.call(Self.exchange(1), at: leader)
        script.simulator.run(until: script.simulator.now + Int64(tenths) * 200_000)
        script.cut(off: leader)
        script.pass(10_000)
        let second = try #require(script.owners.first { $0 != leader })
        script.call(Self.exchange(2), at: second)
        script.pass(1_000)
        script.simulator.network.heal()
        script.pass(8_000)
        script.call(Self.exchange(3), at: leader)
        script.pass(1_000)
        let known = script.simulator.checker.succeeded
        #expect(known >= 2)
        Self.check(script, succeeded: known)
    }

    private static func leader(_ script: KeyScript) throws -> Int {
        try #require(
            script.node(script.other) { node in
                node.atomicCommands.proposer(of: Partition(of: "k"), node.context, node.replica)
            }.flatMap { id in script.simulator.machines.firstIndex { $0.id == id } })
    }

    @Test("clients of other nodes get their answers when the leader dies (C6)", arguments: 0..<12)
    func deadLeader(fifths: Int) throws {
        let script = try KeyScript(.scripted(nodes: 4))
        let leader = try Self.leader(script)
        let others = (0..<4).filter { $0 != leader }
        for (index, machine) in others.enumerated() {
            script.call(Self.exchange(UInt8(index + 1)), at: machine)
        }
        script.simulator.run(until: script.simulator.now + Int64(fifths) * 200_000)
        script.simulator.crash(leader)
        script.pass(3_000)
        #expect(script.simulator.checker.succeeded == 3)
        for machine in others { script.call(.get, at: machine) }
        script.pass(500)
        script.simulator.checker.checkLinearizability()
        #expect(script.simulator.checker.violations == [])
        #expect(script.simulator.checker.succeeded == 6)
    }

    /// What the leader has begun comes late, and meanwhile others lead.
    @Test(
        "owners that stand still for a moment among many operations (C1, C6)", arguments: 0..<200)
    func busyOwners(seed: Int) throws {
        let script = try KeyScript(.scripted(nodes: 4))
        var dice = SeededGenerator(seed: UInt64(seed))
        var number: UInt8 = 0
        var paused: (machine: Int, until: Int)?
        var next = Int.random(in: 5..<60, using: &dice)
        for millisecond in 0..<1500 {
            if let (machine, end) = paused, end == millisecond {
                script.simulator.resume(machine)
                paused = nil
                next = millisecond + Int.random(in: 1..<300, using: &dice)
            }
            if paused == nil, millisecond == next {
                let machine = script.owners.randomElement(using: &dice)!
                script.simulator.machines[machine].isPaused = true
                paused = (machine, millisecond + Int.random(in: 60..<450, using: &dice))
            }
            if Int.random(in: 0..<14, using: &dice) == 0, number < 58 {
                number += 1
                let live = (0..<4).filter { $0 != paused?.machine }
                script.call(Self.exchange(number), at: live.randomElement(using: &dice)!)
            }
            script.simulator.run(until: script.simulator.now + 1_000_000)
        }
        if let paused { script.simulator.resume(paused.machine) }
        script.pass(6_000)
        let known = script.simulator.checker.succeeded
        #expect(known > Int(number) / 2)
        Self.check(script, succeeded: known)
    }
}
