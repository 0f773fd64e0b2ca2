import GrepvineDistCore
import GrepvineGossip
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineSimulation

@Suite("A cluster in which every node is short of CPU time", .long)
struct StarvationScenarioTests {
    /// Lets each node run for 5 ms at a time, for about ten seconds. The first node runs every
    /// 600 ms, as if it had more work, and the others every 200 ms.
    private func starve(_ scenario: KeyScenario) {
        for turn in 0..<192 {
            for machine in scenario.simulator.machines { machine.isPaused = true }
            scenario.advance(45)
            if turn % 4 != 0 || turn % 12 == 0 { scenario.simulator.resume(turn % 4) }
            scenario.advance(5)
        }
    }

    @Test("members suspect each other only without the grace period", arguments: [false, true])
    func suspicions(_ hasGracePeriod: Bool) throws {
        let scenario = try KeyScenario(.scripted(nodes: 4)) {
            if !hasGracePeriod { $1.gossip.maxLocalHealthMultiplier = 1 }
        }
        starve(scenario)
        let counts = (0..<4).map { scenario.node($0) { $0.gossip.statistics.suspicions } }
        #expect(counts.allSatisfy { $0 == 0 } == hasGracePeriod, "\(counts)")
    }

    @Test("a grep is complete (G2)")
    func grep() throws {
        let scenario = try KeyScenario(.scripted(nodes: 4))
        scenario.simulator.areFaultsEnabled = false
        scenario.call(.set(value: Array("needle".utf8), expiry: nil), at: scenario.nonOwner)
        scenario.advance(500)
        starve(scenario)
        var query = GrepQuery("needle")
        query.renewsTimeout = true
        scenario.simulator.grep(query, of: 0, at: scenario.simulator.machines[1])
        starve(scenario)
        guard case .grep(let grep) = scenario.simulator.calls.last?.purpose else {
            Issue.record("the last call is not a grep")
            return
        }
        #expect(grep.summary?.reasons == [])
        #expect(grep.hits.map(\.key) == ["k"])
        #expect(scenario.simulator.violations == [])
    }
}
