extension Command {
    package static let bench = Command(
        "bench", summary: "Benchmark the throughput and latency of a cluster.",
        details: [
            "Benchmarks a cluster through the Swift client in two modes: proxy (all requests go to"
                + " the first --server) and direct (each request goes to the key's owners). To"
                + " measure the Redis port, use valkey-benchmark.",
            "The benchmark uses only keys that begin with \(BenchKey.namespace) (after --prefix)."
                + " It deletes them when it ends, unless --keep-keys is given or it is"
                + " interrupted. Every run uses the same keys, so the next run deletes those too.",
            "Exit code 1 means that a reply was an error, a miss or the wrong value.",
        ]
    ) { invocation in
        if !invocation.values[.benchPatterns].isEmpty {
            return try await GrepBench(invocation: invocation).run()
        }
        return try await ClusterBench(invocation).run()
    }
}
