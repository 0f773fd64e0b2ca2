import Grepvine
import GrepvineServer
import Testing

@Suite("Observed operations", .timeLimit(.minutes(5)))
struct ObservedOperationTests {
    private let hooks = RecordingHooks()

    /// Runs `body` with an observed client of a real node.
    private func withNode(
        nearCache: GrepvineNearCacheConfiguration? = nil,
        _ body: (GrepvineClient) async throws -> Void
    ) async throws {
        var node = GrepvineServerConfiguration()
        node.listenHost = FakeNode.unusedHost()
        node.port = 0
        node.respPort = nil
        node.httpPort = nil
        try await withServer(node) { server in
            var configuration = GrepvineClientConfiguration.untimed(seeds: [server.address])
            configuration.hooks = hooks.all
            configuration.nearCache = nearCache
            configuration.computesDuringOutage = false
            try await withGrepvineClient(configuration, body)
        }
    }

    /// The ended spans, each as its name followed by its error, if it has one.
    private var spans: [String] {
        hooks.spans.all.map {
            guard case .string(let error) = $0.attributes["error.type"] else { return $0.name }
            return "\($0.name) \(error)"
        }
    }

    /// Waits until a counter has reached `total`, and returns its value.
    private func count(_ name: String, reaching total: Double) async -> Double {
        await hooks.updates.first { updates in
            updates.filter { $0.series.contains("client_" + name) }.map(\.value).reduce(0, +)
                >= total
        }
        return hooks.values(name).reduce(0, +)
    }

    @Test("every public operation is exactly one span")
    func names() async throws {
        try await withNode { client in
            let strings = client.strings
            try await strings.set("k", "v")
            _ = try await strings.set("k", "w", if: .absent)
            _ = try await strings.with(session: GrepvineSession()).get("k")
            try await strings.setExpiration(of: "k", to: .after(.seconds(600)))
            _ = try await strings.timeToLive(of: "k")
            try await strings.update("k") { $0 }
            try await strings.increment("n")
            _ = try await strings.set(["a": "v", "b": "v"])
            _ = try await strings.get(["a", "b"])
            for try await _ in strings.grep(GrepQuery("v")) {}
            for try await _ in strings.ids() {}
            _ = try await strings.delete(["a", "b"])
            try await strings.delete("k")
            _ = try await client.members()
        }
        #expect(
            spans.joined(separator: " ") == "set set get setExpiration timeToLive update"
                + " increment setMany getMany grep keys deleteMany delete members")
    }

    @Test("failed keys of a batch, a closure's error and a bad pattern end their spans as errors")
    func errors() async throws {
        struct Refusal: Error {}
        try await withNode { client in
            _ = try await client.strings.set(["a": "v", "": "v"])
            _ = try? await client.strings.update("k") { _ in throw Refusal() }
            _ = await thrown { for try await _ in client.strings.grep(GrepQuery("(")) {} }
        }
        #expect(spans == ["setMany bad-request", "update _OTHER", "grep bad-pattern"])
    }

    @Test("the calls under a lease are operations of their own")
    func lease() async throws {
        try await withNode { client in
            _ = try await client.withLease("lock", ttl: .seconds(600)) { _ in
                try await client.strings.get("k")
            }
        }
        #expect(spans == ["acquireLease", "get", "releaseLease"])
    }

    @Test("get-or-compute is one span, apart from its closure's calls, and counts its outcomes")
    func compute() async throws {
        try await withNode { client in
            for _ in 0..<3 {
                _ = try await client.bytes.getOrCompute("k") {
                    try await client.bytes.get("db") ?? [1]
                }
            }
            #expect(spans == ["get", "getOrCompute", "getOrCompute", "getOrCompute"])
            #expect(await count("compute_hits_total", reaching: 2) == 2)
            #expect(await count("compute_misses_total", reaching: 1) == 1)
            #expect(await count("computations_total", reaching: 1) == 1)
        }
    }

    @Test("near-cache hits are counted but have no span")
    func nearCache() async throws {
        try await withNode(nearCache: .init(maxStaleness: .seconds(600))) { client in
            while client.nearCacheStatistics?.hits ?? 0 < 3 {
                _ = try await client.strings.get("k")
            }
            let misses = client.nearCacheStatistics?.misses ?? 0
            #expect(spans == Array(repeating: "get", count: misses))
            #expect(await count("near_cache_hits_total", reaching: 3) == 3)
            #expect(await count("near_cache_misses_total", reaching: 1) >= 1)
        }
    }
}
