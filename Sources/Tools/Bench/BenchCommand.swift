extension Command {
    /// Returns the command `bench`, for an executable that was built from this commit.
    package static func makeBench(commit: String) -> Command {
        Command(
            "bench", summary: "Compare direct and proxied calls on a cluster.",
            details: [
                "Benchmarks a cluster through the Swift client in two modes: proxy (all calls go to"
                    + " the first --server) and direct (each call goes to the key's owners). The"
                    + " defaults take less than a minute. To measure the Redis port, use"
                    + " valkey-benchmark.",
                "Throughput is measured in a closed loop, where each of the --clients callers sends"
                    + " its next call as soon as it has a reply. Latency is then measured at the same"
                    + " load in both modes, \(BenchSchedule.loadPercent) % of the slower mode's"
                    + " throughput, in bursts of --clients calls at fixed intervals. A call's latency"
                    + " includes any wait for earlier bursts, but not the lateness of the timer.",
                "The report names the build and the machine of this command, not those of the nodes. It"
                    + " says \"no difference\" where the spreads of the two modes overlap.",
                "With --rate, only latency is measured. A single --mode without --rate runs only the"
                    + " closed loop, and reports its latency.",
                "The benchmark uses only keys that begin with \(BenchKey.namespace) (after --prefix)."
                    + " It deletes them when it ends, unless --keep-keys is given or it is"
                    + " interrupted. Every run uses the same keys, so the next run deletes those too.",
                "Exit code 1 means that a reply was an error, a miss or the wrong value.",
            ]
        ) { invocation in
            if !invocation.values[.benchPatterns].isEmpty {
                return try await GrepBench(invocation: invocation).run()
            }
            return try await ClusterBench(invocation, in: BenchEnvironment(commit: commit)).run()
        }
    }
}
