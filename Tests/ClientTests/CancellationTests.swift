import GrepvineClient
import TestSupport
import Testing

@Suite("Cancellation", .timeLimit(.minutes(5)))
struct CancellationTests {
    private static let calls: [String: @Sendable (GrepvineClient) async throws -> Void] = [
        "get": { _ = try await $0.get("k") },
        "get as": { _ = try await $0.get("k", as: Int.self) },
        "get many": { _ = try await $0.get(["k"]) },
        "set": { try await $0.set("k", "v") },
        "set if": { _ = try await $0.set("k", "v", if: .absent) },
        "set many": { _ = try await $0.set(["k": "v"]) },
        "delete": { try await $0.delete("k") },
        "delete many": { _ = try await $0.delete(["k"]) },
        "expire": { try await $0.expire("k", after: .seconds(1)) },
        "ttl": { _ = try await $0.ttl("k") },
        "increment": { try await $0.increment("k", expiringAfter: .seconds(1)) },
        "update": { try await $0.update("k") { _ in nil } },
        "members": { _ = try await $0.members() },
        "grep": { _ = try await $0.grep(GrepQuery("x")).collected() },
        "hits": { _ = try await $0.grep(GrepQuery("x")).hits.collected() },
        "keys": { _ = try await $0.keys().collected() },
        "session": { _ = try await $0.session().get("k") },
        "namespace": { _ = try await $0.namespace("n", of: Int.self).get("k") },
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
        try await withClient(configuration) { client in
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
        try await withClient(.untimed(seeds: cluster.seeds)) { client in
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
