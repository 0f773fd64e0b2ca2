import Foundation
import GrepvineNodeCore
import GrepvineSimulation
import TestSupport
import Testing

@Suite("Randomised simulation runs")
struct SeedTests {
    /// A seed takes up to minutes in the debug build. `make check` runs fifty, optimised.
    @Test("all invariants hold under random faults")
    func invariantsHold() {
        let report = Simulation.run(seed: 1)
        #expect(report.violations == [], "replay: grepvine-sim --seed 1")
        #expect(report.succeeded > 20)
        #expect(report.greps > 0 && report.checkedGreps > 0)
    }

    @Test(
        "all invariants hold for every seed that once failed", .long,
        arguments: Self.regressionSeeds)
    func regressions(_ seed: UInt64) {
        #expect(
            Simulation.run(seed: seed).violations == [],
            "replay: grepvine-sim --seed \(seed)")
    }

    /// The seeds in `seeds.txt`: the first word of each line.
    private static let regressionSeeds: [UInt64] = {
        let file = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
            .appendingPathComponent("seeds.txt")
        let text = (try? String(contentsOf: file, encoding: .utf8)) ?? ""
        return text.split(separator: "\n").compactMap { UInt64($0.prefix(while: \.isNumber)) }
    }()

    @Test("the list of regression seeds is loaded", .long)
    func hasRegressionSeeds() {
        #expect(Self.regressionSeeds.count >= 10)
    }

    @Test(
        "the simulator detects each planted bug", .long,
        arguments: [
            (.countSupersededAsAck, 1), (.equalVersionDifferentBytes, 1), (.absenceDeletes, 9),
            (.ageBasedPurge, 2), (.replayAfterPurge, 20),
        ] as [(NodeConfiguration.PlantedBug, UInt64)])
    func findsPlantedBug(_ bug: NodeConfiguration.PlantedBug, lastFoundAt known: UInt64) {
        #expect(SeedSearch.detects(bug, lastFoundAt: known, among: 1...500))
    }

    @Test("the simulator detects an owner that forgets a Paxos promise (C2)", .long)
    func findsForgottenPromises() {
        #expect(SeedSearch.detects(.forgottenPromises, lastFoundAt: 6, among: 1...100))
    }

    @Test("the simulator detects a command applied twice after its proposer fails (C6)", .long)
    func findsRepeatedCommands() {
        #expect(SeedSearch.detects(.repeatedCommands, lastFoundAt: 22, among: 1...200))
    }

    @Test("multi-key transactions stay atomic when nodes crash (C13)", .long)
    func transactions() {
        let report = Simulation.run(seed: 6)
        #expect(report.violations == [], "replay: grepvine-sim --seed 6")
        #expect(report.transfers > 20 && report.faults["crash", default: 0] > 0)
        #expect(report.jobs > 50)
    }

    @Test("transactions that commit in groups stay serializable under faults", .long)
    func groupedTransactions() {
        let reports = ([6, 12, 18] as [UInt64]).map { Simulation.run(seed: $0) }
        #expect(reports.flatMap(\.violations) == [])
        #expect(reports.contains { $0.coverage["grouped transaction"] != nil })
    }

    @Test("the simulator detects a partially applied transaction (C13)", .long)
    func findsPartialTransactions() {
        let seeds = stride(from: 6 as UInt64, to: 600, by: 6)
        #expect(
            SeedSearch.detects(.partialTransactions, lastFoundAt: 210, among: seeds) {
                $0.hasPrefix("ledger")
            })
    }

    @Test("acknowledged writes survive a crash of all nodes at any time (D1, D2)", .long)
    func blackouts() {
        for seed in [7, 10] as [UInt64] {
            let report = Simulation.run(seed: seed)
            #expect(report.violations == [], "replay: grepvine-sim --seed \(seed)")
            #expect(report.faults["blackout", default: 0] > 0)
        }
    }

    @Test("the simulator detects a reply sent before its record is persisted (D1)", .long)
    func findsRepliesBeforePersist() {
        let seeds = stride(from: 7 as UInt64, to: 200, by: 12)
        #expect(SeedSearch.detects(.repliesBeforePersist, lastFoundAt: 43, among: seeds))
    }

    @Test("the simulator detects a search on an owner below the minimum version (G4)", .long)
    func findsStaleSearches() {
        #expect(
            SeedSearch.detects(.staleSearches, lastFoundAt: 19, among: 1...100) {
                $0.contains("older than") || $0.contains("lost write")
            })
    }

    @Test("a run with little memory evicts values (E1)", .long)
    func evictionsHappen() {
        #expect(Simulation.run(seed: 7).faults["evicted value", default: 0] > 0)
    }

    @Test(
        "every kind of fault in a plan is injected", .long, arguments: SimulationPlan.Fault.allCases
    )
    func faultsHappen(_ fault: SimulationPlan.Fault) throws {
        let seed = try #require(
            (1...200 as ClosedRange<UInt64>).first { seed in
                let plan = SimulationPlan(seed: seed)
                return plan.nodes > 2 && plan.topologyScript == nil
                    && plan.faultSchedules.contains {
                        $0.fault == fault && $0.interval < .seconds(1)
                    }
            })
        #expect(Simulation.run(seed: seed).faults[fault.rawValue, default: 0] > 0)
    }
}
