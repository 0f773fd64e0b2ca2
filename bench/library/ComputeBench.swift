import Grepvine

/// Compares the client's CPU time for a hit of `getOrCompute` and for a `get`, with concurrent
/// callers. The nodes run in other processes, so that their time does not count.
enum ComputeBench {
    private static let callers = 50

    static func measure(seeds: [GrepvineAddress]) async throws {
        try await withGrepvineClient(.init(seeds: seeds)) { client in
            try await LibraryBench.load(client)
            let cache = client.bytes
            try await TimedCall.compare(
                concurrently("compute-hit") { try await LibraryBench.hit($0, cache) },
                concurrently("plain-get") { try await LibraryBench.read($0, cache) })
        }
    }

    /// Returns a call in which each caller reads the first hundred keys.
    private static func concurrently(
        _ name: String, _ read: @escaping @Sendable (String) async throws -> Void
    ) -> TimedCall {
        let keys = LibraryBench.keys.prefix(100)
        return TimedCall(
            name: name, callsPerRound: 1, measuresCPU: true, operations: callers * keys.count
        ) { _ in
            try await withThrowingDiscardingTaskGroup { group in
                for _ in 0..<callers {
                    group.addTask { for key in keys { try await read(key) } }
                }
            }
        }
    }
}
