import Grepvine
import GrepvineTransport
import Testing

@Suite("Spans and trace context", .timeLimit(.minutes(5)))
struct TracingTests {
    private let hooks = RecordingHooks()

    /// Runs `body` with a traced client that is connected to three scripted owners of every key.
    private func withOwners(
        _ body: (GrepvineClient, FakeCluster) async throws -> Void
    ) async throws {
        let cluster = try FakeCluster(3, replicas: 3)
        defer { cluster.stop() }
        for node in cluster.nodes {
            node.onHello(.welcome())
            node.onOwnerFrame(FanOutTests.owner(10, "purple"))
        }
        var configuration = GrepvineClientConfiguration.untimed(
            seeds: cluster.seeds, cluster: "vines")
        configuration.hooks.tracer = hooks
        try await withGrepvineClient(configuration) { client in
            try await RecordingHooks.$traceFlags.withValue(nil) {
                _ = try await client.strings.get("first")
                for node in cluster.nodes { _ = try await client.settings(of: node.address) }
            }
            try await body(client, cluster)
        }
    }

    private static func context(span: UInt64) -> TraceContext {
        TraceContext(traceHigh: 0xA, traceLow: 0xB, span: span)
    }

    @Test("a read of several keys is one span, which all of its requests carry")
    func batch() async throws {
        try await withOwners { client, cluster in
            _ = try await client.strings.get(["a", "b", "c"])
            let traced = cluster.nodes.flatMap(\.requests.all).filter { $0.header.trace != .none }
            #expect(traced.map(\.header.trace) == Array(repeating: Self.context(span: 1), count: 3))
            let expected: [String: GrepvineSpanAttribute] = [
                "db.system.name": .string("grepvine"), "db.namespace": .string("vines"),
                "db.operation.name": .string("getMany"), "db.operation.batch.size": .integer(3),
                "server.address": .string(cluster.seeds[0].host),
                "server.port": .integer(Int(cluster.seeds[0].port)),
            ]
            #expect(hooks.spans.all.map(\.attributes) == [expected])
        }
    }

    @Test("direct requests of a sampled span leave the batch and carry its context")
    func direct() async throws {
        try await withOwners { client, cluster in
            try await client.stringsByKey.with(consistency: .all).set(FanOutTests.key, "purple")
            _ = try await client.stringsByKey.with(consistency: .all).get(FanOutTests.key)
            for node in cluster.nodes {
                let traces = node.ownerFrames.all.map(\.header.trace)
                #expect(traces == [Self.context(span: 1), Self.context(span: 2)])
                #expect(node.batches.all == [])
            }
        }
    }

    @Test("direct requests of an unsampled span stay batched and carry no context")
    func unsampled() async throws {
        try await withOwners { client, cluster in
            try await RecordingHooks.$traceFlags.withValue("00") {
                try await client.stringsByKey.with(consistency: .all).set(FanOutTests.key, "purple")
                _ = try await client.stringsByKey.with(consistency: .all).get(FanOutTests.key)
            }
            for node in cluster.nodes {
                #expect(node.ownerFrames.all.map(\.header.trace) == [.none, .none])
                #expect(node.batches.all == [1, 1])
            }
            #expect(hooks.spans.all.map(\.name) == ["set", "get"])
        }
    }

    @Test("the span of a failed or cancelled operation names the error")
    func failures() async throws {
        try await withOwners { client, cluster in
            _ = try? await client.strings.increment("k")
            cluster.holdData()
            let read = Task { try await client.strings.get("k") }
            read.cancel()
            _ = await read.result
            #expect(
                hooks.spans.all.map { $0.attributes["error.type"] }
                    == [.string("bad-request"), .string("cancelled")])
        }
    }
}
