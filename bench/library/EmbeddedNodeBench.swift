import GrepvineTesting

/// Compares a client inside a node's process with one that uses loopback, at level ONE. Each of the
/// three nodes owns every key.
enum EmbeddedNodeBench {
    static func measure() async throws {
        try await withTestCluster(nodes: 3) { cluster in
            let client = try cluster.servers[0].makeClient()
            let inside = client.bytes.with(consistency: .one)
            let outside = cluster.client.bytes.with(consistency: .one)
            try await LibraryBench.load(cluster.client)
            try await TimedCall.compare(
                TimedCall(name: "embedded-get", callsPerRound: 1000) {
                    try await LibraryBench.read($0, inside)
                },
                TimedCall(name: "loopback-get", callsPerRound: 100) {
                    try await LibraryBench.read($0, outside)
                },
                TimedCall(name: "embedded-set", callsPerRound: 100) {
                    try await inside.set($0, LibraryBench.value)
                },
                TimedCall(name: "loopback-set", callsPerRound: 100) {
                    try await outside.set($0, LibraryBench.value)
                })
            await client.shutdown()
        }
    }
}
