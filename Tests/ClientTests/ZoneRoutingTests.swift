import GrepvineTransport
import TestSupport
import Testing

@testable import Grepvine

@Suite("A client with a zone")
struct ZoneRoutingTests {
    /// Runs `body` with three nodes, n1 to n3, that are in the zones a to c and each own every key.
    private func withZones(
        client zone: String, _ body: (GrepvineClient, FakeCluster) async throws -> Void
    ) async throws {
        let cluster = try FakeCluster(3, replicas: 3)
        defer { cluster.stop() }
        var members = cluster.nodes.map(\.member)
        for index in members.indices { members[index].zone = ["a", "b", "c"][index] }
        let topology = try #require(
            Topology(
                cluster: "vines", clusterID: NodeID(high: 9, low: 9), epoch: 1, replicas: 3,
                members: members, ownerTable: (0..<3 * Partition.count).map { UInt16($0 % 3) }))
        for node in cluster.nodes {
            node.onRequest(FakeCluster.script(node, topology))
            node.onHello(.welcome(keepsAllInMemory: true))
            node.onOwnerFrame(FanOutTests.owner(10, node.name))
        }
        var configuration = GrepvineClientConfiguration.untimed(seeds: cluster.seeds)
        configuration.zone = zone
        try await withGrepvineClient(configuration) { client in
            for node in cluster.nodes { _ = try await client.settings(of: node.address) }
            try await body(client, cluster)
        }
    }

    @Test(
        "the owner in the client's zone answers a read",
        arguments: [nil, GrepvineConsistency.one, .localQuorum, .quorum])
    func reads(level: GrepvineConsistency?) async throws {
        try await withZones(client: "c") { client, cluster in
            let text = try await client.strings.with(consistency: level).get("k")
            #expect(text == cluster.nodes[2].name)
        }
    }

    @Test("an increment and a delete are one request each, to the owner in the client's zone")
    func atomicCommands() async throws {
        try await withZones(client: "c") { client, cluster in
            cluster.nodes[2].onData { exchange in
                guard case .atomic = exchange.request else {
                    return .reply(.written(FakeCluster.receipt))
                }
                return .reply(.atomic(.integer(1), FakeCluster.version))
            }
            client.flights.plainCounters.insert("k")
            try await client.strings.increment("k")
            try await client.strings.delete("k")
            let requests = cluster.nodes.map { node in
                node.dataRequests.filter { if case .settings = $0 { false } else { true } }
            }
            let increment = Request.atomic("k", AtomicCommand("incrby", "1"))
            #expect(requests == [[], [], [increment, .delete("k", nil, reportsExistence: false)]])
        }
    }

    @Test("LOCAL_QUORUM is never passed to a node in another zone")
    func confined() async throws {
        try await withZones(client: "c") { client, cluster in
            cluster.nodes[2].onData { _ in
                .reply(.failure(GrepvineError.notApplied(.notReady, "starting")))
            }
            let failure = await thrown {
                try await client.strings.with(consistency: .localQuorum).get("k")
            }
            #expect(failure?.code == .notReady)
            let forwarded = cluster.nodes.map {
                $0.dataRequests.contains(.get("k", .localQuorum))
            }
            #expect(forwarded == [false, false, true])
        }
    }

    @Test("LOCAL_QUORUM becomes QUORUM if the client's zone has no owner")
    func fallback() async throws {
        try await withZones(client: "d") { client, cluster in
            try await client.strings.with(consistency: .localQuorum).setExpiration(
                of: "k", to: .never)
            #expect(cluster.nodes.flatMap(\.dataRequests).contains(.expire("k", .never, .quorum)))
        }
    }
}
