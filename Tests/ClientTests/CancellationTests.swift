import Grepvine
import TestSupport
import Testing

@Suite("Cancellation", .timeLimit(.minutes(5)))
struct CancellationTests {
    private static let calls: [String: @Sendable (GrepvineClient) async throws -> Void] = [
        "get": { _ = try await $0.strings.get("k") },
        "entry": { _ = try await $0.bytes.entry("k") },
        "get many": { _ = try await $0.strings.get(["k"]) },
        "set": { try await $0.strings.set("k", "v") },
        "set if": { _ = try await $0.strings.set("k", "v", if: .absent) },
        "set many": { _ = try await $0.strings.set(["k": "v"]) },
        "delete": { try await $0.strings.delete("k") },
        "delete many": { _ = try await $0.strings.delete(["k"]) },
        "expire": { try await $0.strings.setExpiration(of: "k", to: .after(.seconds(1))) },
        "ttl": { _ = try await $0.strings.timeToLive(of: "k") },
        "increment": { try await $0.strings.increment("k", expiringAfter: .seconds(1)) },
        "update": { try await $0.strings.update("k") { _ in nil } },
        "members": { _ = try await $0.members() },
        "grep": { _ = try await $0.strings.grep(GrepQuery("x")).collected() },
        "hits": { _ = try await $0.strings.grep(GrepQuery("x")).hits.collected() },
        "ids": { _ = try await $0.strings.ids().collected() },
        "session": { _ = try await $0.strings.with(session: GrepvineSession()).get("k") },
        "prefix": { _ = try await $0.keyspace("n:", of: Int.self).get("k") },
    ]

    @Test(
        "a call that waits for its reply throws CancellationError", .long,
        arguments: calls.keys.sorted())
    func inFlight(_ name: String) async throws {
        let call = try #require(Self.calls[name])
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        cluster.holdData()
        var configuration = GrepvineClientConfiguration.untimed(seeds: cluster.seeds)
        // The node ignores direct reads, so those calls must fall back to a request.
        configuration.ownerTimeout = .milliseconds(250)
        try await withGrepvineClient(configuration) { client in
            let task = Task { await throwsCancellation { try await call(client) } }
            await cluster.nodes[0].data(1)
            task.cancel()
            #expect(await task.value)
        }
    }

    @Test("a cancelled task sends nothing and throws CancellationError")
    func beforeSending() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            await Task {
                withUnsafeCurrentTask { $0?.cancel() }
                for (name, call) in Self.calls {
                    #expect(await throwsCancellation { try await call(client) }, "\(name)")
                }
                #expect(await throwsCancellation { try await client.withLease("k") { _ in } })
            }.value
            _ = try await client.members()
        }
        #expect(cluster.nodes[0].dataRequests == [.members])
    }
}
