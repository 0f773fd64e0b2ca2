import GrepvineTesting

/// Compares the CPU time of hits with and without a tag. The three nodes run in this process, so
/// that their time counts too.
enum TagBench {
    static func measure() async throws {
        try await withTestCluster(nodes: 3) { cluster in
            func hit(_ name: String, tags: [String]) async throws -> TimedCall {
                let cache = cluster.client.keyspace(
                    "\(name):", of: [UInt8].self, policy: .init(tags: tags))
                for key in LibraryBench.keys {
                    _ = try await cache.getOrCompute(key) { LibraryBench.value }
                }
                return TimedCall(name: name, callsPerRound: 200, measuresCPU: true) { key in
                    try await LibraryBench.hit(key, cache)
                }
            }
            try await TimedCall.compare(
                hit("tagged-hit", tags: ["prices"]), hit("untagged-hit", tags: []))
        }
    }
}
