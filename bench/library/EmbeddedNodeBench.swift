import GrepvineTesting

/// Compares a client inside a node's process with one that uses loopback, at level ONE. Each of the
/// three nodes owns every key.
enum EmbeddedNodeBench {
    static func measure() async throws {
        try await withTestCluster(nodes: 3) { cluster in
            let (inside, outside) = (try cluster.servers[0].makeClient(), cluster.client)
            try await LibraryBench.load(outside)
            try await TimedCall.compare(
                TimedCall(name: "embedded-get", callsPerRound: 1000) {
                    try await LibraryBench.read($0, inside, at: .one)
                },
                TimedCall(name: "loopback-get", callsPerRound: 100) {
                    try await LibraryBench.read($0, outside, at: .one)
                },
                TimedCall(name: "embedded-set", callsPerRound: 100) {
                    try await inside.set($0, LibraryBench.value, consistency: .one)
                },
                TimedCall(name: "loopback-set", callsPerRound: 100) {
                    try await outside.set($0, LibraryBench.value, consistency: .one)
                })
            await inside.shutdown()
        }
    }
}
