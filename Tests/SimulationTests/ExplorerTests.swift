import Foundation
import GrepvineNodeCore
import TestSupport
import Testing

@testable import GrepvineSimulation

@Suite("The explorer of small schedules")
struct ExplorerTests {
    private static let folder = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
        .appendingPathComponent("Schedules")

    @Test(
        "every schedule that once failed passes", .long,
        arguments: try FileManager.default.contentsOfDirectory(atPath: folder.path).sorted())
    func regressions(_ name: String) throws {
        let text = try String(contentsOf: Self.folder.appendingPathComponent(name), encoding: .utf8)
        let report = Explorer().replay(try Schedule(text), keepsTranscript: true)
        #expect(report.violation == nil, "\(report.transcript.joined(separator: "\n"))")
    }

    @Test(
        "a run's transcript is a schedule that repeats the run",
        arguments: 1...5 as ClosedRange<UInt64>)
    func replay(_ seed: UInt64) throws {
        let first = Explorer().run(seed: seed)
        let second = Explorer().replay(first.schedule, keepsTranscript: true)
        #expect(first.violation == nil && first.schedule.steps.count > 20)
        #expect(second.schedule == first.schedule && second.reached == first.reached)
        #expect(try Schedule(second.transcript.joined(separator: "\n")) == first.schedule)
    }

    @Test(
        "an invalid line is an error",
        arguments: ["crash n3", "deliver n0 n0 write", "start n0 set z", "wait -1", "nodes 9"])
    func invalidLines(_ line: String) {
        #expect(throws: Schedule.SyntaxError.self) { try Schedule(line) }
    }

    @Test("a campaign passes, and reaches the special cases", .long)
    func campaign() {
        // Thousands of runs can pass without a write below a purge horizon.
        var missed = Set(SpecialCase.allCases).subtracting([.writeBelowHorizon])
        for seed in 1...3000 as ClosedRange<UInt64> {
            let report = Explorer().run(seed: seed)
            #expect(report.violation == nil, "replay: grepvine-sim explore --seed \(seed)")
            missed.subtract(report.reached)
        }
        #expect(missed == [])
    }

    @Test(
        "a planted bug is found, and its schedule is shrunk", .long,
        arguments: [
            NodeConfiguration.PlantedBug.countSupersededAsAck, .forgottenPromises,
            .repeatedCommands, .forgottenRefusals,
        ])
    func plantedBug(_ bug: NodeConfiguration.PlantedBug) throws {
        var explorer = Explorer()
        explorer.plantedBug = bug
        let runs = (1...3000 as ClosedRange<UInt64>).lazy.map(explorer.run)
        let failed = try #require(runs.first { $0.violation?.kind == .history })
        let shrunk = explorer.shrink(failed)
        #expect(shrunk.violation?.kind == .history)
        #expect(shrunk.schedule.steps.count < failed.schedule.steps.count / 2)
        #expect(Explorer().replay(shrunk.schedule).violation == nil)
    }

    @Test(
        "a value may be read after its DEL only if that DEL has not completed",
        arguments: [true, false])
    func history(hasCompleted: Bool) {
        func call(_ kind: ClientOperation.Kind, at time: Int, _ reply: ModelReply?)
            -> KeyHistory.Call
        {
            KeyHistory.Call(
                operation: ClientOperation(kind: kind, key: 0, node: 0), number: time, start: time,
                end: reply == nil ? .max : time, reply: reply, isCertain: reply != nil)
        }
        let history = KeyHistory(calls: [
            call(.set, at: 0, .done), call(.delete, at: 1, hasCompleted ? .existed(true) : nil),
            call(.get, at: 2, .value(ModelValue(letters: ClientOperation.letter(0)))),
        ])
        #expect(history.isSerializable == !hasCompleted)
    }
}
