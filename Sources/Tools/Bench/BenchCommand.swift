extension Command {
    package static let bench = Command(
        "bench", summary: "Benchmark the throughput and latency of a server or cluster.",
        details: [
            "With --resp, benchmarks any server that speaks the Redis protocol. Several"
                + " servers are measured in alternating rounds, so that background load affects"
                + " them equally, and are compared with the first. Latency is measured from"
                + " sending a batch to each of its replies, or with --rate from each"
                + " operation's scheduled time. When client and server share cores, the"
                + " server's CPU time is more meaningful than throughput.",
            "--tls-dir, --token and --user apply to every server, with or without --resp.",
            "Without --resp, benchmarks a cluster through the Swift client in two modes:"
                + " proxy (all requests go to the first --server) and direct (each request goes"
                + " to the key's owners).",
            "The benchmark deletes its keys when it ends, unless --keep-keys is given or it is"
                + " interrupted. Every run uses the same keys, so the next run deletes those too.",
            "Exit code 1 means that a reply was an error, a miss or the wrong value.",
        ]
    ) { invocation in
        if !invocation.values.texts("grep").isEmpty { return try await GrepBench(invocation).run() }
        guard !invocation.values.addresses("resp").isEmpty else {
            return try await ClusterBench(invocation).run()
        }
        return try ServerBench(invocation).run()
    }
}
