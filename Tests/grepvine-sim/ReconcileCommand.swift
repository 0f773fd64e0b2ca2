import GrepvineSimulation

/// The `grepvine-sim reconcile` command, which prints the bytes that anti-entropy needs to
/// synchronise two replicas.
struct ReconcileCommand: Sendable {
    private static let usage = """
        usage: grepvine-sim reconcile [--entries N] [--differences N,…] [--seed N]
        """

    private static let help = """
        Starts two replicas with the same entries, adds new entries to one or the other, and
        prints the bytes that anti-entropy sends until both are in sync.

        \(usage)
        """

    private var entries = 1_000_000
    private var differences = [1, 10, 100, 1000, 10_000]
    private var seed: UInt64 = 1
    private var isHelp = false

    init(_ arguments: some Sequence<String>) throws(UsageError) {
        var arguments = Array(arguments)[...]
        while let flag = arguments.popFirst() {
            func value() throws(UsageError) -> String { try Arguments.value(of: flag, &arguments) }
            switch flag {
            case "--entries": entries = try Arguments.number(value())
            case "--differences": differences = try Arguments.numbers(value())
            case "--seed": seed = try Arguments.seeds(value()).lowerBound
            case "--help", "-h": isHelp = true
            default: throw UsageError(text: "unknown argument \(flag)\n\(Self.usage)")
            }
        }
    }

    /// Runs the experiment and returns the exit code: 0 if the replicas converged, otherwise 1.
    func run() -> Int32 {
        if isHelp {
            print(Self.help)
            return 0
        }
        let experiment = ReconciliationExperiment(entries: entries, seed: seed)
        let rows = differences.map { experiment.row(differences: $0) }
        print("\(entries) entries")
        print(ReconciliationExperiment.table(rows))
        return rows.allSatisfy(\.isComplete) ? 0 : 1
    }
}
