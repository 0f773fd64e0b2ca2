import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineSimulation

/// Atomic commands on one key while nodes and links fail and recover.
@Suite("Atomic command scenarios", .long)
struct AtomicCommandScenarioTests {
    private static func exchange(_ number: UInt8) -> HistoryChecker.Kind { .exchange([number]) }

    /// Reads the key through every node, then checks that the history is linearizable and no
    /// command is pending.
    private static func check(_ scenario: KeyScenario, succeeded: Int) {
        for machine in 0..<4 { scenario.call(.get, at: machine) }
        scenario.advance(500)
        scenario.simulator.checker.checkLinearizability()
        #expect(scenario.simulator.checker.violations == [])
        #expect(scenario.simulator.checker.succeeded == succeeded + 4)
        for machine in 0..<4 {
            #expect(scenario.node(machine) { $0.pendingWork.atomicCommands } ?? 0 == 0)
        }
    }

    @Test("concurrent atomic commands through any node are linearizable (C1)")
    func concurrent() throws {
        let scenario = try KeyScenario(.scripted(nodes: 4))
        var number: UInt8 = 0
        for _ in 0..<10 {
            for machine in 0..<4 {
                number += 1
                scenario.call(Self.exchange(number), at: machine)
            }
            scenario.advance(2)
        }
        scenario.advance(1_000)
        Self.check(scenario, succeeded: 40)
    }

    @Test("atomic commands mixed with ordinary writes and deletes are linearizable")
    func mixedWithWrites() throws {
        let scenario = try KeyScenario(.scripted(nodes: 4))
        for number in 0..<20 as Range<UInt8> {
            scenario.call(Self.exchange(number), at: Int(number) % 4)
            scenario.call(.set(value: [100 + number], expiry: nil), at: Int(number + 1) % 4)
            if number % 5 == 0 { scenario.call(.delete, at: Int(number + 2) % 4) }
            // The check is exponential in the number of concurrent calls.
            scenario.advance(number % 5 == 4 ? 100 : 1)
        }
        scenario.advance(1_000)
        Self.check(scenario, succeeded: 44)
    }

    @Test(
        "promises to an isolated proposer expire, and another owner takes over (C4, C5)",
        arguments: 0..<6)
    func isolatedProposer(tenths: Int) throws {
        let scenario = try KeyScenario(.scripted(nodes: 4))
        let proposer = try Self.proposer(scenario)
        scenario.call(Self.exchange(1), at: proposer)
        scenario.simulator.run(until: scenario.simulator.now + Int64(tenths) * 200_000)
        scenario.cut(off: proposer)
        scenario.advance(10_000)
        let second = try #require(scenario.owners.first { $0 != proposer })
        scenario.call(Self.exchange(2), at: second)
        scenario.advance(1_000)
        scenario.simulator.network.heal()
        scenario.advance(8_000)
        scenario.call(Self.exchange(3), at: proposer)
        scenario.advance(1_000)
        let known = scenario.simulator.checker.succeeded
        #expect(known >= 2)
        Self.check(scenario, succeeded: known)
    }

    private static func proposer(_ scenario: KeyScenario) throws -> Int {
        try #require(
            scenario.node(scenario.nonOwner) { node in
                ProposerChoice(node.context, node.replica).proposer(of: Partition(of: "k"))
            }.flatMap { id in scenario.simulator.machines.firstIndex { $0.id == id } })
    }

    @Test("clients of other nodes get their replies when the proposer dies (C6)", arguments: 0..<12)
    func deadProposer(fifths: Int) throws {
        let scenario = try KeyScenario(.scripted(nodes: 4))
        let proposer = try Self.proposer(scenario)
        let others = (0..<4).filter { $0 != proposer }
        for (index, machine) in others.enumerated() {
            scenario.call(Self.exchange(UInt8(index + 1)), at: machine)
        }
        scenario.simulator.run(until: scenario.simulator.now + Int64(fifths) * 200_000)
        scenario.simulator.crash(proposer)
        scenario.advance(3_000)
        #expect(scenario.simulator.checker.succeeded == 3)
        for machine in others { scenario.call(.get, at: machine) }
        scenario.advance(500)
        scenario.simulator.checker.checkLinearizability()
        #expect(scenario.simulator.checker.violations == [])
        #expect(scenario.simulator.checker.succeeded == 6)
    }

    /// Messages from a paused proposer arrive late, after other owners have proposed.
    @Test(
        "atomic commands stay linearizable while owners pause briefly (C1, C6)", arguments: 0..<200)
    func busyOwners(seed: Int) throws {
        let scenario = try KeyScenario(.scripted(nodes: 4))
        var random = SeededGenerator(testSeed: UInt64(seed))
        var number: UInt8 = 0
        var paused: (machine: Int, until: Int)?
        var next = Int.random(in: 5..<60, using: &random)
        for millisecond in 0..<1500 {
            if let (machine, end) = paused, end == millisecond {
                scenario.simulator.resume(machine)
                paused = nil
                next = millisecond + Int.random(in: 1..<300, using: &random)
            }
            if paused == nil, millisecond == next {
                let machine = scenario.owners.randomElement(using: &random)!
                scenario.simulator.machines[machine].isPaused = true
                paused = (machine, millisecond + Int.random(in: 60..<450, using: &random))
            }
            if Int.random(in: 0..<14, using: &random) == 0, number < 58 {
                number += 1
                let live = (0..<4).filter { $0 != paused?.machine }
                scenario.call(Self.exchange(number), at: live.randomElement(using: &random)!)
            }
            scenario.simulator.run(until: scenario.simulator.now + 1_000_000)
        }
        if let paused { scenario.simulator.resume(paused.machine) }
        scenario.advance(6_000)
        let known = scenario.simulator.checker.succeeded
        #expect(known > Int(number) / 2)
        Self.check(scenario, succeeded: known)
    }
}
