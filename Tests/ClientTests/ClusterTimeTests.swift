import Grepvine
import GrepvineTransport
import Testing

/// Tests expiry when the client's wall clock differs from the nodes' clocks.
@Suite("TTLs under client clock skew", .timeLimit(.minutes(5)))
struct ClusterTimeTests {
    private static let key = GrepvineKey("grape")

    /// Runs `body` with a client connected to three owners whose clocks are `offset` ahead of its
    /// own.
    private func withOwners(
        ahead offset: Duration, _ body: (GrepvineClient, FakeCluster) async throws -> Void
    ) async throws {
        let cluster = try FakeCluster(3, replicas: 3)
        defer { cluster.stop() }
        for node in cluster.nodes {
            node.setClock(ahead: offset)
            node.onOwnerFrame {
                if case .write = $0 { .write(.accepted) } else { .read(.absent()) }
            }
        }
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            for owner in 0..<3 {
                _ = try await client.stringsByKey.with(consistency: .quorum).get(
                    cluster.key(ownedBy: owner))
            }
            for node in cluster.nodes { _ = try await client.settings(of: node.address) }
            try await body(client, cluster)
        }
    }

    private func written(_ cluster: FakeCluster) -> [Record] {
        cluster.nodes.flatMap(\.ownerFrames.all).compactMap {
            if case .write(let record) = $0.body { record } else { nil }
        }
    }

    @Test(
        "with a skewed clock the client leaves a relative TTL for a node to resolve",
        arguments: [-5400, 90])
    func relative(seconds: Int) async throws {
        try await withOwners(ahead: .seconds(seconds)) { client, cluster in
            try await client.allKeys.with(consistency: .quorum).set(
                Self.key, [1], expiration: .after(.seconds(60)))
            let requests = cluster.nodes.flatMap(\.dataRequests)
            #expect(
                requests.contains(
                    .set(Self.key, value: [1], .bytes, .after(.seconds(60)), .quorum)))
            #expect(written(cluster).isEmpty)
        }
    }

    @Test("without skew the client coordinates the write and adds the TTL to its timestamp")
    func synchronisedClocks() async throws {
        try await withOwners(ahead: .zero) { client, cluster in
            try await client.allKeys.with(consistency: .all).set(
                Self.key, [1], expiration: .after(.seconds(60)))
            let records = written(cluster)
            #expect(records.count == 3)
            for record in records {
                #expect(record.expiry == record.version.clock.wall + .seconds(60))
            }
        }
    }

    @Test("the remaining TTL is computed from cluster time", arguments: [-5400, 0, 90])
    func remaining(seconds: Int) async throws {
        let offset = Duration.seconds(seconds)
        try await withOwners(ahead: offset) { client, cluster in
            let expiry = SystemClock.wall() + offset + .seconds(1000)
            for node in cluster.nodes {
                node.onData { _ in
                    var entry = FakeCluster.entry("v")
                    entry.expiry = expiry
                    return .reply(.entry(entry))
                }
            }
            let time = try #require(try await client.allKeys.timeToLive(of: Self.key))
            #expect(time <= .seconds(1000) && time > .seconds(900))
        }
    }
}
