import Glibc
import GrepvineNodeCore
import GrepvineSimulation

/// `grepvine-sim explore`: runs a campaign of the `Explorer`, or replays one schedule.
struct ExploreCommand {
    private var explorer = Explorer()
    private var seeds: ClosedRange<UInt64> = 1...10_000
    private var jobs = 2
    private var maxFailures = 1
    private var isReplay = false
    private var isHelp = false

    private static let help = """
        Runs about ten operations on two keys under random schedules, and shrinks those that fail.
        usage: grepvine-sim explore [OPTION…]

          --seeds A..B        the runs (default: 1..10000)
          --jobs N            number of runs in parallel (default: 2)
          --operations A,B    use only some of: \(Explorer.operationNames.joined(separator: " "))
          --failures N        stop after this many failures (default: 1)
          --planted-bug NAME  enable a deliberate bug to verify that the checks find it
          --replay            run the schedule on standard input, and print what happens
        """

    init(_ arguments: some Sequence<String>) throws(UsageError) {
        var arguments = Array(arguments)[...]
        while let flag = arguments.popFirst() {
            func value() throws(UsageError) -> String { try Arguments.value(of: flag, &arguments) }
            switch flag {
            case "--seed", "--seeds": seeds = try Arguments.seeds(value())
            case "--jobs": jobs = try Arguments.count(value())
            case "--failures": maxFailures = try Arguments.number(value())
            case "--planted-bug": explorer.plantedBug = try Arguments.bug(value())
            case "--operations":
                let names = try value().split(separator: ",").map(String.init)
                guard explorer.select(operations: names) else {
                    throw UsageError(text: "\(flag) expects some of \(Explorer.operationNames)")
                }
            case "--replay": isReplay = true
            case "--help", "-h": isHelp = true
            default: throw UsageError(text: "unknown argument \(flag)")
            }
        }
    }

    /// Returns the exit code: 0 if all runs passed, and 1 otherwise.
    func run() async throws(UsageError) -> Int32 {
        guard !isHelp else {
            print(Self.help)
            return 0
        }
        guard isReplay else { return await runCampaign() }
        do {
            let schedule = try Schedule(AnyIterator { readLine() }.joined(separator: "\n"))
            let report = explorer.replay(schedule, keepsTranscript: true)
            show(report, as: "replay")
            return report.violation == nil ? 0 : 1
        } catch {
            throw UsageError(text: "invalid line in the schedule: \(error.line)")
        }
    }

    private func runCampaign() async -> Int32 {
        var runs = 0
        var failures = 0
        var reached = [SpecialCase: Int]()
        await withTaskGroup(of: [(UInt64, ExplorationReport)].self) { [explorer] group in
            var remaining = seeds.makeIterator()
            func addTask() {
                let batch = (0..<100).compactMap { _ in remaining.next() }
                guard !batch.isEmpty, failures < maxFailures else { return }
                group.addTask { batch.map { ($0, explorer.run(seed: $0)) } }
            }
            for _ in 0..<jobs { addTask() }
            while let batch = await group.next() {
                for (seed, report) in batch where failures < maxFailures {
                    runs += 1
                    if runs % 50_000 == 0 { StandardError.write("\(runs) runs\n") }
                    for special in report.reached { reached[special, default: 0] += 1 }
                    guard report.violation != nil else { continue }
                    failures += 1
                    show(explorer.shrink(report), as: "seed \(seed)")
                }
                addTask()
            }
        }
        let milliseconds = max(1, clock() / 1000)
        print("\(runs) runs, \(runs * 1000 / milliseconds) per CPU second; \(failures) failed")
        let counts = SpecialCase.allCases.compactMap { name in
            reached[name].map { "\($0) × \(name)" }
        }
        let missed = SpecialCase.allCases.filter { reached[$0] == nil }.map { "\($0)" }
        print("reached: \(counts.joined(separator: ", "))")
        print("never reached: \(missed.isEmpty ? "none" : missed.joined(separator: ", "))")
        return failures == 0 ? 0 : 1
    }

    private func show(_ report: ExplorationReport, as title: String) {
        print("# \(title): \(report.violation?.description ?? "passed")")
        if explorer.plantedBug != nil, let broken = report.brokenInvariant {
            print("# \(broken.summary)")
        }
        print(report.transcript.joined(separator: "\n") + "\n")
        fflush(nil)
    }
}
