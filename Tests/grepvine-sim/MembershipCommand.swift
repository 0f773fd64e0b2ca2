import GrepvineSimulation

/// The `grepvine-sim membership` command, which runs an experiment on the gossip protocol and
/// prints a table.
struct MembershipCommand: Sendable {
    /// The experiments that can be named on the command line.
    enum Experiment: String, CaseIterable {
        case crash, traffic, lifeguard, partition, restart, apart
    }

    static let usage = """
        usage: grepvine-sim membership EXPERIMENT [--nodes N,…] [--seeds A..B] [--jobs N]
                                       [--crashes N] [--stalling N,…] [--seconds N]
        """

    private static let help = """
        Runs the membership protocol of many nodes in virtual time and prints a table.

        \(usage)

          crash      time until a crash is suspected, declared, and known to all nodes
          traffic    packets and bytes per node per second in a healthy cluster
          lifeguard  false positives while some nodes stall, with and without Lifeguard
          partition  split the cluster for --seconds; views must converge within 30 s
          restart    kill and restart all nodes at once; no stale members may remain
          apart      start two halves during a partition; views must converge once it heals
        """

    private var experiment: Experiment?
    private var nodes = [100]
    private var seeds: ClosedRange<UInt64> = 1...1
    private var jobs = 2
    private var crashes = 20
    private var stalling = [1, 2, 4, 8, 16]
    private var seconds = 120

    init(_ arguments: some Sequence<String>) throws(UsageError) {
        var arguments = Array(arguments)[...]
        while let flag = arguments.popFirst() {
            func value() throws(UsageError) -> String { try Arguments.value(of: flag, &arguments) }
            switch flag {
            case "--nodes": nodes = try Arguments.numbers(value())
            case "--seed", "--seeds": seeds = try Arguments.seeds(value())
            case "--jobs": jobs = try Arguments.count(value())
            case "--crashes": crashes = try Arguments.number(value())
            case "--stalling": stalling = try Arguments.numbers(value())
            case "--seconds": seconds = try Arguments.number(value())
            case "--help", "-h": experiment = nil
            default:
                guard let named = Experiment(rawValue: flag) else {
                    throw UsageError(text: "unknown argument \(flag)\n\(Self.usage)")
                }
                experiment = named
            }
        }
    }

    /// Runs the experiment and returns the exit code: 0 if it passed, 1 if it failed.
    func run() async -> Int32 {
        switch experiment {
        case nil: print(Self.help)
        case .crash:
            let runs = nodes.map {
                CrashExperiment(nodes: $0, crashes: crashes, seed: seeds.lowerBound)
            }
            print(CrashExperiment.table(runs))
            return runs.allSatisfy(\.isComplete) ? 0 : 1
        case .traffic:
            print(
                TrafficExperiment.table(
                    nodes.map {
                        TrafficExperiment(nodes: $0, seconds: seconds, seed: seeds.lowerBound)
                    }))
        case .lifeguard: await lifeguard()
        case .partition:
            return await runHealingExperiment { [seconds, nodes] in
                MembershipConvergenceExperiment.partition(
                    nodes: nodes[0], lasting: .seconds(seconds), seed: $0)
            }
        case .restart:
            return await runHealingExperiment { [nodes] in
                MembershipConvergenceExperiment.massRestart(nodes: nodes[0], seed: $0)
            }
        case .apart:
            return await runHealingExperiment { [nodes] in
                MembershipConvergenceExperiment.bootedApart(nodes: nodes[0], seed: $0)
            }
        }
        return 0
    }

    private func lifeguard() async {
        typealias Row = (
            variant: StallExperiment.Variant, stalling: Int, outcome: StallExperiment.Outcome
        )
        var rows: [Row] = []
        for count in stalling {
            for variant in StallExperiment.Variant.all {
                let nodes = nodes[0]
                let length = seconds
                let runs = seeds.flatMap { seed in
                    StallExperiment.StallPattern.all.map { (seed, $0) }
                }
                let outcomes = await concurrently(runs) { seed, pattern in
                    StallExperiment.run(
                        nodes: nodes, stalling: count, pattern: pattern,
                        lifeguard: variant.lifeguard, length: .seconds(length), seed: seed)
                }
                let sum = outcomes.reduce(into: StallExperiment.Outcome()) { $0 += $1 }
                rows.append((variant, count, sum))
            }
        }
        let runs = StallExperiment.StallPattern.all.count * seeds.count
        print(StallExperiment.table(rows, runs: runs))
    }

    /// Runs an experiment on recovery from a partition or restart for every random seed, and prints
    /// a summary and the seeds that failed.
    private func runHealingExperiment(_ run: @escaping @Sendable (UInt64) -> Duration?) async
        -> Int32
    {
        let times = await concurrently(Array(seeds)) { ($0, run($0)) }
        let failed = times.filter { $0.1 == nil }.map(\.0).sorted()
        print(MembershipConvergenceExperiment.summary(times.compactMap(\.1), failed: failed))
        return failed.isEmpty ? 0 : 1
    }

    private func concurrently<Input: Sendable, Output: Sendable>(
        _ inputs: [Input], _ work: @escaping @Sendable (Input) -> Output
    ) async -> [Output] {
        await withTaskGroup(of: Output.self) { group in
            var waiting = inputs.makeIterator()
            for _ in 0..<jobs {
                if let input = waiting.next() { group.addTask { work(input) } }
            }
            var outputs: [Output] = []
            while let output = await group.next() {
                outputs.append(output)
                if let input = waiting.next() { group.addTask { work(input) } }
            }
            return outputs
        }
    }
}
