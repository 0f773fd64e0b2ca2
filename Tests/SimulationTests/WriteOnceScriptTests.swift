import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineSimulation

/// Faults that real use found, as scripts: each failed before it was mended.
@Suite("Writes take effect once, and in their order")
struct WriteOnceScriptTests {
    private static let old = HistoryChecker.Kind.set(value: [1], expiry: nil)
    private static let new = HistoryChecker.Kind.set(value: [2], expiry: nil)

    /// Nobody's answers reach the machine, which everybody hears.
    private static func deafen(_ machine: Int, in script: KeyScript) {
        for index in 0..<4 where index != machine {
            script.simulator.network.block(from: index, to: machine)
        }
    }

    private static func check(_ script: KeyScript) {
        for machine in 0..<4 { script.call(.get, at: machine) }
        script.pass(500)
        script.simulator.checker.checkLinearizability()
        #expect(script.simulator.checker.violations == [])
    }

    @Test(
        "what was read and deleted while its writer heard no answers stays deleted (W2)",
        arguments: [true, false])
    func unheardAnswers(byOwner: Bool) throws {
        let script = try KeyScript(.scripted(nodes: 4))
        let writer = byOwner ? script.owners[0] : script.other
        Self.deafen(writer, in: script)
        script.call(Self.new, at: writer)
        script.pass(20)
        script.call(.get, at: script.owners[1])
        script.pass(20)
        script.call(.delete, at: script.owners[1])
        script.pass(300)
        try #require(script.simulator.checker.succeeded == 2)
        script.simulator.network.heal()
        script.pass(3_000)
        Self.check(script)
        #expect(script.version(script.owners[1]) == script.version(script.owners[2]))
    }

    @Test("two owners that write one key at once need not ask the third, which is dead (W2)")
    func crossingWrites() throws {
        let script = try KeyScript(.scripted(nodes: 4))
        script.cut(off: script.owners[2])
        script.pass(12_000)
        for round in 0..<100 {
            let value = HistoryChecker.Kind.set(value: [UInt8(round)], expiry: nil)
            script.call(value, at: script.owners[round % 2])
            if round % 3 == 0 { script.pass(20) }
        }
        script.pass(500)
        #expect(script.simulator.checker.succeeded == 100)
        script.simulator.network.heal()
        script.pass(3_000)
        Self.check(script)
    }

    @Test("a pipeline of one connection about one key takes effect in its order", arguments: 0..<4)
    func pipeline(machine: Int) throws {
        let script = try KeyScript(.scripted(nodes: 4))
        script.call(Self.old, at: 0)
        script.pass(50)
        var last: Int?
        for (place, kind) in [.delete, Self.new, .get].enumerated() {
            last = script.simulator.call(
                .init(kind, "k", .quorum), of: 0, at: script.simulator.machines[machine],
                after: last, behind: place)
        }
        script.pass(100)
        Self.check(script)
        #expect(script.simulator.checker.succeeded == 8)
    }

    @Test("what a node with a wrong clock was refused is nowhere, and harms no other (V3)")
    func refusedStamp() throws {
        let script = try KeyScript(.scripted(nodes: 4))
        let machine = script.simulator.machines[script.owners[0]]
        // It believes its clock, as if nobody had told it the time.
        machine.setClock(ahead: .seconds(3600))
        machine.process?.node.context.time = ClusterTime(
            at: EventTime(
                instant: Instant(nanoseconds: script.simulator.now),
                wall: script.simulator.wall + .seconds(3600)))
        machine.process?.node.context.isSoleOwner = true
        script.call(Self.old, at: script.owners[0])
        script.pass(30)
        machine.process?.node.context.isSoleOwner = false
        for owner in script.owners { #expect(script.version(owner) == nil) }
        script.call(Self.new, at: script.owners[1])
        script.pass(3_000)
        Self.check(script)
    }
}
