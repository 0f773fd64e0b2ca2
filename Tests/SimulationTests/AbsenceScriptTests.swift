import GrepvineDistCore
import Testing

@testable import GrepvineSimulation

@Suite("Scripts of records that one owner lacks")
struct AbsenceScriptTests {
    /// Each owner in turn, because the one with the lower id compares.
    @Test("what an owner lacks is brought to it, never taken for deleted (A2)", arguments: 0..<3)
    func behind(_ place: Int) throws {
        // Without hints nothing but comparing can bring it.
        let script = try KeyScript(.scripted(nodes: 4, hintMemory: 0))
        let behind = script.owners[place]
        let others = script.owners.filter { $0 != behind }
        script.cut(off: behind)
        script.call(.set(value: [1], expiry: nil), at: script.other)
        script.pass(10_000)
        let stored = script.version(others[0])
        let version = try #require(stored)
        #expect(script.version(behind) == nil)
        script.simulator.endFaults()
        for _ in 0..<200 {
            script.pass(100)
            for owner in others { #expect(script.version(owner) == version) }
        }
        #expect(script.version(behind) == version)
        #expect(script.version(script.other) == nil, "it is no owner")
        #expect(script.simulator.quiescenceBlocker() == nil)
        #expect(script.simulator.checker.violations == [])
    }
}
