import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineSimulation

@Suite("Scenarios of grep with minimum versions (G4)", .long)
struct GrepMinVersionScenarioTests {
    /// Returns a scenario in which the preferred owner has missed the newest write, unnoticed so
    /// far.
    private static func scenario(bug: NodeConfiguration.PlantedBug? = nil) throws -> KeyScenario {
        let scenario = try KeyScenario(.scripted(nodes: 4, hintMemory: 0), bug: bug)
        scenario.call(.set(value: Array("old needle".utf8), expiry: nil), at: scenario.nonOwner)
        scenario.advance(500)
        scenario.cut(off: scenario.owners[0])
        scenario.call(.set(value: Array("new needle".utf8), expiry: nil), at: scenario.nonOwner)
        scenario.advance(300)
        let versions = scenario.owners.map { scenario.version($0) }
        try #require(versions[1] == versions[2] && versions[0] != versions[1])
        return scenario
    }

    /// Starts a grep at ONE on each of the machines at once and returns the results.
    private static func grep(
        _ scenario: KeyScenario, _ machines: [Int], usesMinVersion: Bool = true
    ) throws -> [ClientCall.Grep] {
        var query = GrepQuery("needle")
        query.consistency = .one
        let newest = try #require(scenario.version(scenario.owners[1]))
        if usesMinVersion { query.atLeast = [.init("k", newest)] }
        let first = scenario.simulator.calls.count
        for machine in machines {
            scenario.simulator.grep(query, of: 0, at: scenario.simulator.machines[machine])
        }
        scenario.advance(1_500)
        return scenario.simulator.calls[first...].compactMap { call in
            if case .grep(let grep) = call.purpose { grep } else { nil }
        }
    }

    private static func text(_ grep: ClientCall.Grep) -> String {
        grep.hits.map { hit in
            "\(hit.key):" + hit.lines.map { String(decoding: $0.bytes, as: UTF8.self) }.joined()
        }.joined(separator: " ")
    }

    @Test("a grep skips a stale owner and uses another")
    func skipsStaleOwner() throws {
        let scenario = try Self.scenario()
        scenario.simulator.endFaults()
        let before = scenario.version(scenario.owners[0])
        let greps = try Self.grep(scenario, [0, 1, 2, 3])
        #expect(greps.allSatisfy { $0.summary?.isComplete == true })
        #expect(greps.map(Self.text) == Array(repeating: "k:new needle", count: 4))
        #expect(before != scenario.version(scenario.owners[1]))
    }

    @Test("without minimum versions, a rejoined owner gives no stale complete result (G2)")
    func withoutMinVersion() throws {
        let scenario = try Self.scenario()
        scenario.advance(10_000)
        scenario.simulator.endFaults()
        for _ in 0..<6 {
            for grep in try Self.grep(scenario, [0, 1, 2, 3], usesMinVersion: false) {
                let summary = try #require(grep.summary)
                #expect(Self.text(grep) == "k:new needle" || !summary.isComplete)
            }
        }
        let last = try Self.grep(scenario, [0, 1, 2, 3], usesMinVersion: false)
        #expect(last.allSatisfy { $0.summary?.isComplete == true })
        #expect(last.map(Self.text) == Array(repeating: "k:new needle", count: 4))
    }

    @Test(
        "the planted stale-search bug makes a grep return the old value", arguments: [true, false])
    func planted(usesMinVersion: Bool) throws {
        let scenario = try Self.scenario(bug: .staleSearches)
        scenario.simulator.endFaults()
        let greps = try Self.grep(scenario, [0, 1, 2, 3], usesMinVersion: usesMinVersion)
        #expect(greps.map(Self.text).contains("k:old needle"))
    }

    @Test(
        "the checker detects a default grep without a read barrier (G5)",
        arguments: [nil, .unvouchedQueries] as [NodeConfiguration.PlantedBug?])
    func quorum(bug: NodeConfiguration.PlantedBug?) throws {
        let simulator = try Self.scenario(bug: bug).simulator
        simulator.endFaults()
        let query = GrepQuery("old")
        for machine in simulator.machines { simulator.grep(query, of: 0, at: machine) }
        simulator.run(until: simulator.now + 1_500_000_000)
        #expect(simulator.violations.contains { $0.contains("(G5)") } == (bug != nil))
    }

    @Test("a grep is incomplete while no up-to-date owner is reachable, and complete after")
    func stale() throws {
        let scenario = try Self.scenario()
        scenario.advance(10_000)
        let alone = try Self.grep(scenario, [scenario.owners[0]])
        let summary = try #require(alone.first?.summary)
        #expect(summary.reasons == [.stale, .unreachable] && alone[0].hits.isEmpty)
        #expect(summary.missing.contains(Partition(of: "k")))
        scenario.simulator.endFaults()
        scenario.advance(10_000)
        let later = try Self.grep(scenario, [scenario.owners[0]])
        #expect(later.first?.summary?.isComplete == true)
        #expect(later.map(Self.text) == ["k:new needle"])
    }

    @Test("a grep waits for a required version that is still in flight")
    func waits() throws {
        let scenario = try Self.scenario()
        scenario.advance(10_000)
        var query = GrepQuery("needle")
        query.consistency = .one
        query.atLeast = [.init("k", try #require(scenario.version(scenario.owners[1])))]
        query.keyPrefix = Array("k".utf8)
        let owner = scenario.owners[0]
        let number = scenario.simulator.calls.count
        scenario.simulator.grep(query, of: 0, at: scenario.simulator.machines[owner])
        scenario.advance(50)
        // Merge the record as if another owner had sent it.
        let record = Record(
            key: "k", version: try #require(scenario.version(scenario.owners[1])),
            contentType: .text,
            value: Array("new needle".utf8))
        scenario.simulator.drive(owner) { node, _ in
            _ = node.replica.mergeEncoded(record.encoded(), expected: nil, node.context)
        }
        scenario.advance(1_000)
        guard case .grep(let grep) = scenario.simulator.calls[number].purpose else { return }
        // The owner is still isolated, so it may lack other writes.
        #expect(grep.summary?.reasons == [.stale, .unreachable])
        #expect(Self.text(grep) == "k:new needle")
    }
}
