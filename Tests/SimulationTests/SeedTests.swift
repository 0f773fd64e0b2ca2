import Foundation
import GrepvineEngine
import GrepvineSimulation
import Testing

@Suite("Simulated clusters keep their promises")
struct SeedTests {
    @Test("under faults of many kinds", arguments: 1...4 as ClosedRange<UInt64>)
    func keepPromises(_ seed: UInt64) {
        let report = Simulation.run(seed: seed)
        #expect(report.violations == [], "replay: grepvine-sim --seed \(seed)")
        #expect(report.succeeded > 20)
        #expect(report.greps > 0 && report.checkedGreps > 0)
    }

    @Test("with every seed that once broke one", arguments: Self.brokenOnce)
    func brokenSeeds(_ seed: UInt64) {
        #expect(Simulation.run(seed: seed).violations == [], "replay: grepvine-sim --seed \(seed)")
    }

    /// The first number of each line that is no comment.
    private static let brokenOnce: [UInt64] = {
        let file = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
            .appendingPathComponent("seeds.txt")
        let text = (try? String(contentsOf: file, encoding: .utf8)) ?? ""
        return text.split(separator: "\n").compactMap { line in
            line.split(separator: " ").first.flatMap { UInt64($0) }
        }
    }()

    @Test("the list of those seeds is there")
    func hasBrokenSeeds() {
        #expect(Self.brokenOnce.count >= 10)
    }

    @Test(
        "each fault on purpose is found",
        arguments: [
            .countSupersededAsAck, .equalVersionDifferentBytes, .absenceDeletes, .ageBasedPurge,
            .replayAfterPurge,
        ] as [NodeConfiguration.PlantedBug])
    func findsPlantedBug(_ bug: NodeConfiguration.PlantedBug) {
        var options = SimulationOptions()
        options.plantedBug = bug
        let found = (1...500 as ClosedRange<UInt64>).first { seed in
            !Simulation.run(seed: seed, options: options).violations.isEmpty
        }
        #expect(found != nil)
    }

    @Test("a promise that an owner forgets is found (C2)")
    func findsForgottenPromises() {
        var options = SimulationOptions()
        options.plantedBug = .forgottenPromises
        let found = (1...100 as ClosedRange<UInt64>).first { seed in
            !Simulation.run(seed: seed, options: options).violations.isEmpty
        }
        #expect(found != nil)
    }

    @Test("an operation that is simply done again when its leader was lost is found (C6)")
    func findsRepeatedOperations() {
        var options = SimulationOptions()
        options.plantedBug = .repeatedCommands
        let found = (1...200 as ClosedRange<UInt64>).first { seed in
            !Simulation.run(seed: seed, options: options).violations.isEmpty
        }
        #expect(found != nil)
    }

    @Test("programs on several keys are whole, whoever dies meanwhile (C5)")
    func programs() {
        let report = Simulation.run(seed: 6)
        #expect(report.violations == [], "replay: grepvine-sim --seed 6")
        #expect(report.transfers > 20 && report.faults["crash", default: 0] > 0)
        #expect(report.jobs > 50)
    }

    @Test("a program that its node leaves half written is found (C5)")
    func findsHalfPrograms() {
        var options = SimulationOptions()
        options.plantedBug = .partialTransactions
        let found = stride(from: 6, to: 600, by: 6).first { seed in
            Simulation.run(seed: UInt64(seed), options: options).violations.contains {
                $0.hasPrefix("ledger")
            }
        }
        #expect(found != nil)
    }

    @Test("all nodes come back with what they acknowledged, whenever they end (D1, D2)")
    func blackouts() {
        for seed in [7, 10] as [UInt64] {
            let report = Simulation.run(seed: seed)
            #expect(report.violations == [], "replay: grepvine-sim --seed \(seed)")
            #expect(report.faults["blackout", default: 0] > 0)
        }
    }

    @Test("an answer that leaves before its record is written is found (D1)")
    func findsUnwrittenAnswers() {
        var options = SimulationOptions()
        options.plantedBug = .repliesBeforePersist
        let found = stride(from: 7, to: 200, by: 12).first { seed in
            !Simulation.run(seed: UInt64(seed), options: options).violations.isEmpty
        }
        #expect(found != nil)
    }

    @Test("a search by an owner that is behind what was seen is found (G4)")
    func findsBlindSearches() {
        var options = SimulationOptions()
        options.plantedBug = .staleSearches
        let found = (1...100 as ClosedRange<UInt64>).first { seed in
            Simulation.run(seed: seed, options: options).violations.contains {
                $0.contains("older than") || $0.contains("lost write")
            }
        }
        #expect(found != nil)
    }

    @Test("values really go for room where memory is scarce (E1)")
    func evictionsHappen() {
        #expect(Simulation.run(seed: 7).faults["evicted value", default: 0] > 0)
    }

    @Test("the faults of a plan really happen", arguments: SimulationPlan.Fault.allCases)
    func faultsHappen(_ fault: SimulationPlan.Fault) throws {
        let seed = try #require(
            (1...200 as ClosedRange<UInt64>).first { seed in
                let plan = SimulationPlan(seed: seed)
                return plan.nodes > 2
                    && plan.faultSchedules.contains {
                        $0.fault == fault && $0.interval < .seconds(1)
                    }
            })
        #expect(Simulation.run(seed: seed).faults[fault.rawValue, default: 0] > 0)
    }
}
