import GrepvineDistCore
import GrepvineStorage
import Testing

@testable import GrepvineEngine
@testable import GrepvineSimulation

/// An owner is cut off while tombstones take more memory than they may, so that the others go on
/// without it. All keys lie in one partition.
@Suite("Scripts of owners that are left out")
struct LeftOutScriptTests {
    private static let deleted: Key = "k"
    private static let replaced: Key = "{k}replaced"
    private static let kept: Key = "{k}kept"
    private static let new: Key = "{k}new"

    /// The last owner holds three keys when it is cut off. One is deleted behind its back, one gets
    /// a value that expires, and a new one is written.
    private static func script(hintMemory: Int? = nil) throws -> KeyScript {
        let script = try KeyScript(.scripted(nodes: 4, hintMemory: hintMemory)) {
            $1.repair.maxTombstoneBytes = 0
        }
        for (number, key) in [deleted, replaced, kept].enumerated() {
            script.call(.set(value: [UInt8(number)], expiry: nil), key, at: script.other)
            script.pass(200)
        }
        try #require(script.version(script.owners[2], deleted) != nil)
        script.cut(off: script.owners[2])
        script.pass(10_000)
        let expiry = script.simulator.wall + .seconds(2)
        script.call(.delete, deleted, at: script.other)
        script.pass(200)
        script.call(.set(value: [7], expiry: expiry), replaced, at: script.other)
        script.pass(200)
        script.call(.set(value: [8], expiry: nil), new, at: script.other)
        script.pass(10_000)
        for owner in script.owners[..<2] {
            try #require(script.node(owner) { $0.store.statistics.tombstones } == 0)
            try #require(script.version(owner, deleted) == nil)
            try #require(script.version(owner, replaced) == nil)
        }
        return script
    }

    /// Everybody reads everything again and again; the checker knows what there must be.
    private static func read(_ script: KeyScript, for milliseconds: Int64) {
        for step in 0..<milliseconds / 20 {
            let key = [deleted, replaced, kept, new][Int(step % 4)]
            let reader = (script.owners + [script.other])[Int(step / 4 % 4)]
            script.call(.get, key, at: reader)
            script.pass(20)
        }
    }

    private static func expectTheSame(_ script: KeyScript) {
        #expect(script.simulator.quiescenceBlocker() == nil)
        #expect(script.simulator.checker.violations == [])
        for owner in script.owners {
            #expect(script.version(owner, deleted) == nil)
            #expect(script.version(owner, replaced) == nil)
            #expect(script.version(owner, kept) != nil)
            #expect(script.version(owner, new) != nil)
        }
    }

    @Test(
        "what went without it stays away when it returns, and what was written is there (T5)",
        arguments: [nil, 0])
    func comesBack(hintMemory: Int?) throws {
        let script = try Self.script(hintMemory: hintMemory)
        script.simulator.network.heal()
        Self.read(script, for: 6_000)
        script.pass(15_000)
        Self.expectTheSame(script)
        #expect(script.node(script.owners[2]) { $0.metrics.tombstoneGC.partitionResets } ?? 0 > 0)
        Self.read(script, for: 400)
        #expect(script.simulator.checker.violations == [])
    }

    @Test("an owner that lost its memory learns nothing wrong from the one that was left out (T5)")
    func recovery() throws {
        let script = try Self.script()
        script.simulator.crash(script.owners[0])
        script.pass(500)
        script.simulator.network.heal()
        script.simulator.start(script.owners[0])
        Self.read(script, for: 6_000)
        script.pass(20_000)
        Self.expectTheSame(script)
    }

    @Test("with room for tombstones they wait for it (T1)")
    func waits() throws {
        let script = try KeyScript(.scripted(nodes: 4))
        script.call(.set(value: [1], expiry: nil), at: script.other)
        script.pass(500)
        script.cut(off: script.owners[2])
        script.pass(10_000)
        script.call(.delete, at: script.other)
        script.pass(30_000)
        #expect(script.node(script.owners[0]) { $0.store.statistics.tombstones } == 1)
        script.simulator.network.heal()
        script.pass(20_000)
        #expect(script.simulator.quiescenceBlocker() == nil)
        #expect(script.node(script.owners[2]) { $0.metrics.tombstoneGC.partitionResets } == 0)
    }
}
