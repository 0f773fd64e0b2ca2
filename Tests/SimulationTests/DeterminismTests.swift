import Foundation
import GrepvineSimulation
import TestSupport
import Testing

@Suite("Determinism of the simulator", .long)
struct DeterminismTests {
    @Test("the same seed gives the same trace, and a different seed a different one")
    func sameProcess() {
        let first = Simulation.run(seed: 5)
        #expect(first.traceHash == Simulation.run(seed: 5).traceHash)
        #expect(first.traceHash != Simulation.run(seed: 6).traceHash)
    }

    @Test("recording the trace does not change the run")
    func tracingIsNeutral() {
        var options = SimulationOptions()
        options.keepsTrace = true
        let traced = Simulation.run(seed: 7, options: options)
        #expect(!traced.trace.isEmpty)
        #expect(traced.traceHash == Simulation.run(seed: 7).traceHash)
    }

    @Test("the same seed gives the same trace in two processes", arguments: [8, 9, 11])
    func twoProcesses(_ seed: Int) throws {
        let first = try Self.output(of: seed)
        #expect(first.contains("trace "))
        #expect(first == (try Self.output(of: seed)))
    }

    /// Returns the output of `grepvine-sim` for a seed, without the timing line.
    private static func output(of seed: Int) throws -> String {
        let data = try ChildProcessStream(tool.path, ["--seed", "\(seed)"]).finish().output
        let lines = String(decoding: data, as: UTF8.self).split(separator: "\n")
        return lines.filter { !$0.contains(" seeds in ") }.joined(separator: "\n")
    }

    /// The `grepvine-sim` binary, which is built next to `grepvine`.
    private static let tool = URL(fileURLWithPath: ChildProcessStream.binary)
        .deletingLastPathComponent().appendingPathComponent("grepvine-sim")
}
