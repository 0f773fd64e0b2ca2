import GrepvineDistCore
import GrepvineNodeCore
import GrepvineSimulation
import GrepvineTransport

/// Runs one simulation per requested random seed, in parallel. Progress and failures go to stderr,
/// and the summary goes to stdout.
struct SimulationRunner {
    private let arguments: Arguments
    private let startTime = SystemClock.instant()
    private var runs = 0
    private var failures: [UInt64] = []
    private var calls = 0
    private var succeeded = 0
    private var greps = 0
    private var retries = 0
    private var steps = 0
    private var virtualTime = Duration.zero
    private var faults: [String: Int] = [:]
    private var coverage: [String: Int] = [:]
    private var lastHash: UInt64 = 0

    init(_ arguments: Arguments) { self.arguments = arguments }

    private func options(keepsTrace: Bool) -> SimulationOptions {
        var options = SimulationOptions()
        options.plantedBug = arguments.plantedBug
        options.recordsSpans = arguments.recordsSpans
        options.runsDeployments = arguments.runsDeployments
        options.keepsTrace = keepsTrace
        return options
    }

    /// Runs a simulation for each seed and returns the exit code: 0 if all passed, 1 if any
    /// violated an invariant. If a bug was planted to test the checks, no new seed starts after the
    /// first violation.
    mutating func run() async -> Int32 {
        let runOptions = options(keepsTrace: arguments.isVerbose)
        await withTaskGroup(of: SimulationReport.self) { group in
            var seeds = arguments.seeds.lazy.filter(arguments.selects).makeIterator()
            for _ in 0..<arguments.jobs {
                guard let seed = seeds.next() else { break }
                group.addTask { Simulation.run(seed: seed, options: runOptions) }
            }
            while let report = await group.next() {
                record(report)
                if arguments.plantedBug != nil, !failures.isEmpty { continue }
                guard let seed = seeds.next() else { continue }
                group.addTask { Simulation.run(seed: seed, options: runOptions) }
            }
        }
        summarize()
        return failures.isEmpty ? 0 : 1
    }

    private mutating func record(_ report: SimulationReport) {
        runs += 1
        calls += report.calls
        succeeded += report.succeeded
        greps += report.greps
        retries += report.retries
        steps += report.steps
        virtualTime += report.virtualTime
        lastHash = report.traceHash
        faults.merge(report.faults, uniquingKeysWith: +)
        coverage.merge(report.coverage, uniquingKeysWith: +)
        if !report.violations.isEmpty { reportFailure(report) }
        if arguments.plantedBug != nil, let broken = report.brokenInvariant {
            print(broken.summary)
        }
        if report.violations.isEmpty, arguments.isVerbose { printToStandardError(report.trace) }
        if runs % 50 == 0 {
            printToStandardError(["\(runs) seeds, \(Self.decimal(seconds)) s"])
        }
    }

    private mutating func reportFailure(_ report: SimulationReport) {
        failures.append(report.seed)
        var trace = report.trace
        if trace.isEmpty, failures.count == 1, isReplay {
            trace = Simulation.run(seed: report.seed, options: options(keepsTrace: true)).trace
        }
        printToStandardError(trace)
        printToStandardError(["seed \(report.seed) with \(report.nodes) nodes:"])
        printToStandardError(report.violations.prefix(20).map { "  \($0)" })
        if !isReplay { printToStandardError(["  replay: \(replayCommand(report.seed))"]) }
    }

    private var seconds: Double { (SystemClock.instant() - startTime) / .seconds(1) }
    private var isReplay: Bool { arguments.seeds.count == 1 }

    private func replayCommand(_ seed: UInt64) -> String {
        let bug = arguments.plantedBug.map { " --planted-bug \($0.rawValue)" } ?? ""
        let spans = arguments.recordsSpans ? " --spans" : ""
        let kind = arguments.runsDeployments ? " --second-cluster" : ""
        return "grepvine-sim --seed \(seed)\(kind)\(bug)\(spans)"
    }

    private func summarize() {
        let rate = Double(runs) / max(seconds, 0.001)
        print(
            "\(runs) seeds in \(Self.decimal(seconds)) s (\(Self.decimal(rate))/s),"
                + " \(virtualTime.components.seconds) s of virtual time, \(steps) events,"
                + " \(calls) operations (\(succeeded) succeeded, \(retries) retried),"
                + " \(greps) greps; \(failures.count) failed")
        print("faults: \(Self.list(faults))")
        if !coverage.isEmpty { print("coverage: \(Self.list(coverage))") }
        if isReplay { print("trace \(String(lastHash, radix: 16))") }
        guard let first = failures.sorted().first else { return }
        let seeds = failures.sorted().prefix(50).map(String.init).joined(separator: " ")
        print("failed seeds: \(seeds)\nreplay the first: \(replayCommand(first))")
    }

    private static func list(_ counts: [String: Int]) -> String {
        counts.sorted { $0.key < $1.key }.map { "\($0.value) × \($0.key)" }.joined(separator: ", ")
    }

    private func printToStandardError(_ lines: [String]) {
        for line in lines { StandardError.write(line + "\n") }
    }

    private static func decimal(_ number: Double) -> String {
        "\((number * 10).rounded() / 10)"
    }
}
