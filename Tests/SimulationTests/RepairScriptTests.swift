import GrepvineDistCore
import GrepvineStorage
import Testing

@testable import GrepvineEngine
@testable import GrepvineSimulation

@Suite("Scripts of owners that are behind")
struct RepairScriptTests {
    /// Nothing but comparing brings missed writes to an owner.
    private static func script(
        configure: (Int, inout NodeConfiguration) -> Void = { _, _ in }
    ) throws -> KeyScript {
        try KeyScript(.scripted(nodes: 4, hintMemory: 0), configure: configure)
    }

    @Test("a write that timed out does not come back after a delete that found nothing")
    func deleteOfNothing() throws {
        let script = try Self.script()
        let lonely = script.owners[2]
        for owner in script.owners.prefix(2) {
            script.simulator.network.block(from: script.other, to: owner)
            script.simulator.network.block(from: lonely, to: owner)
            script.simulator.network.block(from: owner, to: lonely)
        }
        // It alone takes the value, and the client hears that nobody knows.
        script.call(.set(value: [1], expiry: nil), at: script.other)
        script.pass(9_000)
        try #require(script.version(lonely) != nil && script.version(script.owners[0]) == nil)
        script.call(.delete, at: script.owners[0])
        script.pass(500)
        script.call(.get, at: script.owners[0])
        script.pass(500)
        #expect(script.simulator.checker.succeeded == 2)
        script.simulator.endFaults()
        script.pass(20_000)
        script.call(.get, at: script.owners[0])
        script.pass(500)
        #expect(script.simulator.checker.violations == [])
        #expect(script.simulator.checker.succeeded == 3)
        for owner in script.owners { #expect(script.version(owner) == nil) }
        #expect(script.simulator.quiescenceBlocker() == nil)
    }

    @Test("owners hear from a coordinator that is none of them who missed a write (H1)")
    func foreignCoordinator() throws {
        let script = try Self.script()
        let missed = script.owners[2]
        script.cut(off: missed)
        script.call(.set(value: [1], expiry: nil), at: script.other)
        script.pass(10_000)
        #expect(script.node(script.other) { $0.pendingWork.dirtyPartitions } == 0)
        for owner in script.owners.prefix(2) {
            #expect(script.node(owner) { $0.pendingWork.dirtyPartitions } == 1)
        }
        script.simulator.endFaults()
        script.pass(5_000)
        #expect(script.version(missed) != nil)
        #expect(script.simulator.quiescenceBlocker() == nil)
    }

    @Test("what an owner has no room for is not sent to it again and again")
    func fullOwner() throws {
        let script = try KeyScript(.scripted(nodes: 4)) { machine, configuration in
            configuration.limits.maxMemory = machine == 0 ? 512 << 10 : nil
        }
        try #require(script.owners.contains(0))
        for number in 0..<200 {
            let value = Array("\(number)\n".utf8) + [UInt8](repeating: 46, count: 8000)
            script.call(.set(value: value, expiry: nil), Key("{k}\(number)"), at: script.owners[1])
            script.pass(20)
        }
        script.pass(60_000)
        func sent() -> UInt64 {
            script.owners.reduce(0) {
                $0 + (script.node($1) { $0.metrics.antiEntropy.sentBytes } ?? 0)
            }
        }
        let before = sent()
        script.pass(120_000)
        // Each of two others tries once or twice more, with one page.
        #expect(sent() - before <= 4 * UInt64(AntiEntropy.pageBytes))
        #expect(script.simulator.checker.violations == [])
    }

    @Test("however many reads find an owner behind, it is sent the record once (R2)")
    func sharedRepair() throws {
        let script = try Self.script()
        let missed = script.owners[2]
        script.simulator.network.block(from: script.other, to: missed)
        script.call(.set(value: [1], expiry: nil), at: script.other)
        script.pass(200)
        try #require(script.version(missed) == nil)
        for _ in 0..<20 { script.call(.get, "k", .all, at: script.owners[0]) }
        script.pass(100)
        #expect(script.simulator.checker.succeeded == 21)
        #expect(script.version(missed) != nil)
        #expect(script.node(script.owners[0]) { $0.metrics.readRepairs } == 1)
        #expect(script.simulator.checker.violations == [])
    }

    @Test("who has seen a key that was purged learns that it is gone, with an owner away (R4, T4)")
    func purgedKey() throws {
        let script = try Self.script()
        script.call(.set(value: [1], expiry: nil), at: script.other)
        script.pass(500)
        script.call(.delete, at: script.other)
        script.pass(10_000)
        for owner in script.owners { try #require(script.version(owner) == nil) }
        script.cut(off: script.owners[2])
        script.pass(10_000)
        script.call(.get, "k", .one, at: script.owners[0], namesVersion: true)
        script.pass(5_000)
        #expect(script.simulator.checker.succeeded == 3)
        #expect(script.simulator.checker.violations == [])
    }

    @Test("an owner whose record is damaged takes part in no quorum until it is whole (R5, A3)")
    func damage() throws {
        let script = try Self.script()
        let (damaged, missed) = (script.owners[0], script.owners[2])
        script.cut(off: missed)
        script.call(.set(value: Array("good".utf8), expiry: nil), at: damaged)
        script.pass(500)
        try #require(script.damage(damaged))
        // The other one that has the write cannot be reached when the damage is found.
        script.simulator.network.heal()
        script.cut(off: script.owners[1])
        script.simulator.drive(damaged) { node, _ in
            node.antiEntropy.scrub(Partition(of: "k"), &node.context, &node.replica)
            node.dispatchEvents()
        }
        script.pass(2_000)
        #expect(script.version(damaged) == nil)
        #expect(script.node(damaged) { $0.replica.recoveringCount } == 1)
        script.call(.get, at: missed)
        script.pass(9_000)
        #expect(script.simulator.checker.succeeded == 1, "no quorum is better than a wrong answer")
        script.simulator.endFaults()
        script.pass(30_000)
        script.call(.get, at: missed)
        script.pass(500)
        #expect(script.simulator.checker.succeeded == 2)
        #expect(script.simulator.checker.violations == [])
        #expect(script.simulator.quiescenceBlocker() == nil)
    }
}

extension KeyScript {
    /// Changes a byte of the value that the machine stores, as a broken memory may.
    fileprivate func damage(_ machine: Int) -> Bool {
        let key = Key("k")
        return node(machine) { node in
            key.bytes.withUnsafeBytes { bytes in
                let hash = node.store.hash(of: bytes, partition: Partition(of: key))
                guard let value = node.store.find(bytes, hash)?.value.baseAddress else {
                    return false
                }
                UnsafeMutableRawPointer(mutating: value).storeBytes(of: 0, as: UInt8.self)
                return true
            }
        } ?? false
    }
}
