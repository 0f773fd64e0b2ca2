import GrepvineNodeCore
import GrepvineSimulation

/// An error in the command-line arguments.
struct UsageError: Error {
    let text: String
}

/// The parsed command-line options of a simulation run.
struct Arguments: Sendable {
    static let usage = """
        usage: grepvine-sim [--seed N | --seeds A..B] [--jobs N] [--planted-bug NAME] [--verbose]
                            [--topology-changes] [--followers] [--spans] [--power-failures]
                            [--caches] [--second-cluster]
               grepvine-sim explore [--seeds A..B | --replay] [--jobs N] [--help]
               grepvine-sim membership EXPERIMENT [--nodes N,…] [--seeds A..B] [--jobs N]
               grepvine-sim reconcile [--entries N] [--differences N,…]
        Unstable: the flags and output of this tool for testing may change in any release.
        """

    private(set) var seeds: ClosedRange<UInt64> = 1...200
    /// Number of simulations to run in parallel.
    private(set) var jobs = 2
    private(set) var plantedBug: NodeConfiguration.PlantedBug?
    /// Whether to skip the seeds whose plans do not change the topology.
    private(set) var requiresTopologyChanges = false
    /// Whether to skip the seeds whose plans have no followers.
    private(set) var requiresFollowers = false
    /// Whether to skip the seeds in which no power failure loses unsynced writes.
    private(set) var requiresPowerFailures = false
    /// Whether to skip the seeds whose policy is not `s3fifo`.
    private(set) var requiresCache = false
    private(set) var runsDeployments = false
    private(set) var recordsSpans = false
    private(set) var isVerbose = false
    private(set) var isHelp = false

    init(_ arguments: some Sequence<String>) throws(UsageError) {
        var arguments = Array(arguments)[...]
        while let argument = arguments.popFirst() {
            switch argument {
            case "--seed", "--seeds": seeds = try Self.seeds(Self.value(of: argument, &arguments))
            case "--jobs": jobs = try Self.count(Self.value(of: argument, &arguments))
            case "--planted-bug": plantedBug = try Self.bug(Self.value(of: argument, &arguments))
            case "--topology-changes": requiresTopologyChanges = true
            case "--followers": requiresFollowers = true
            case "--power-failures": requiresPowerFailures = true
            case "--caches": requiresCache = true
            case "--second-cluster": runsDeployments = true
            case "--spans": recordsSpans = true
            case "--verbose", "-v": isVerbose = true
            case "--help", "-h": isHelp = true
            default: throw UsageError(text: "unknown argument \(argument)")
            }
        }
    }

    /// Whether the options ask for a run of this seed.
    func selects(_ seed: UInt64) -> Bool {
        let plan = SimulationPlan(seed: seed)
        return (plan.topologyScript != nil || !requiresTopologyChanges)
            && (plan.hasFollowers || !requiresFollowers)
            && (plan.losesUnsyncedWrites || !requiresPowerFailures)
            && (plan.isCache || !requiresCache)
    }

    static func value(
        of flag: String, _ arguments: inout ArraySlice<String>
    ) throws(UsageError) -> String {
        guard let value = arguments.popFirst() else {
            throw UsageError(text: "\(flag) requires a value")
        }
        return value
    }

    /// Parses a seed or an inclusive range of seeds, such as `17` or `1..200`.
    static func seeds(_ text: String) throws(UsageError) -> ClosedRange<UInt64> {
        let ends = text.split(separator: "..", omittingEmptySubsequences: false)
        guard (1...2).contains(ends.count), let first = UInt64(ends[0]),
            let last = UInt64(ends[ends.count - 1]), first <= last
        else {
            throw UsageError(
                text: "invalid seeds '\(text)': expected a number or a range such as 1..200")
        }
        return first...last
    }

    static func count(_ text: String) throws(UsageError) -> Int {
        guard let count = Int(text), (1...64).contains(count) else {
            throw UsageError(text: "invalid job count '\(text)': expected a number from 1 to 64")
        }
        return count
    }

    static func number(_ text: String) throws(UsageError) -> Int {
        guard let number = Int(text), (1...10_000_000).contains(number) else {
            throw UsageError(text: "invalid value '\(text)': expected a number from 1 to 10000000")
        }
        return number
    }

    static func numbers(_ text: String) throws(UsageError) -> [Int] {
        var numbers: [Int] = []
        for part in text.split(separator: ",") { numbers.append(try number(String(part))) }
        return numbers
    }

    static func bug(_ text: String) throws(UsageError) -> NodeConfiguration.PlantedBug {
        if let bug = NodeConfiguration.PlantedBug(rawValue: text) {
            if PlantedBugs(bug).contains(bug) { return bug }
            throw UsageError(text: "this build has no planted bugs: build it with TEST_BUILD=1")
        }
        let names = NodeConfiguration.PlantedBug.allCases.map(\.rawValue).joined(separator: ", ")
        throw UsageError(text: "unknown planted bug '\(text)': expected one of \(names)")
    }

    static func printHelp() -> Int32 {
        print(
            """
            Runs deterministic simulations of a cluster under faults and checks its guarantees.

            \(usage)

              --seed N            run one seed, and print its trace if it fails
              --seeds A..B        run a range of seeds (default: 1..200)
              --jobs N            number of seeds to run in parallel (default: 2)
              --planted-bug NAME  enable a deliberate bug to verify that the checkers find it
              --topology-changes  run only the seeds in which the topology changes
              --followers         run only the seeds in which clients follow changes
              --power-failures    run only the seeds that lose unsynced writes
              --caches            run only the seeds with the policy s3fifo
              --second-cluster    simulate nodes that meet a second cluster of the same name
              --spans             trace all requests, and check the spans
              --verbose           print the trace of every run

            See grepvine-sim membership --help for experiments with the gossip protocol.
            """)
        return 0
    }
}
