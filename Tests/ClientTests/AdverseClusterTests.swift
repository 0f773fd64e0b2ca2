import Grepvine
import GrepvineServer
import GrepvineTesting
import GrepvineTransport
import TestSupport
import Testing

@Suite("Clusters that are hung, full or out of reach", .timeLimit(.minutes(5)))
struct AdverseClusterTests {
    @Test("more callers of one key than maxInFlight get a result after all nodes have hung", .long)
    func callersDuringOutage() async throws {
        let cluster = try FakeCluster(3, replicas: 3)
        defer { cluster.stop() }
        var configuration = GrepvineClientConfiguration(seeds: cluster.seeds)
        configuration.maxInFlight = 8
        configuration.connectTimeout = .seconds(600)
        try await withGrepvineClient(configuration) { client in
            _ = try await client.strings.with(timeout: .seconds(120)).get("home")
            for node in cluster.nodes { node.hang() }
            let calls = (0..<200).map { _ in
                Task { try await client.strings.getOrCompute("home") { "page" } }
            }
            for call in calls { #expect(try await call.value == "page") }
        }
    }

    @Test("reads stop waiting for owners that never complete a handshake", .long)
    func onlySeedIsReachable() async throws {
        let cluster = try FakeCluster(5, replicas: 3)
        defer { cluster.stop() }
        for node in cluster.nodes[1...] { node.hang() }
        var configuration = GrepvineClientConfiguration(seeds: [cluster.seeds[0]])
        configuration.timeout = .seconds(120)
        configuration.reconnectDelay = .milliseconds(1) ... .milliseconds(1)
        try await withGrepvineClient(configuration) { client in
            let key = cluster.key(ownedBy: 1)
            // The claim must also hold for the connections that follow a failed one.
            while (try? await client.stringsByKey.get(key)) == nil
                || cluster.nodes[1...3].contains(where: { $0.hellos.all.count < 2 })
            {
                try await Task.sleep(for: .milliseconds(20))
            }
            func abandonedConnections() -> Int {
                cluster.nodes.map(\.closed.all.count).reduce(0, +)
            }
            let before = abandonedConnections()
            for _ in 0..<30 { #expect(try await client.stringsByKey.get(key) == "n1") }
            #expect(abandonedConnections() - before < 30)
        }
    }

    @Test("a held lease outlasts the eviction of a full cache", .long)
    func leaseInFullCache() async throws {
        try await withTestCluster(nodes: 1) {
            $0.node.limits.maxMemory = 16 << 20
            $0.node.limits.eviction = .s3fifo
            $0.node.limits.valueCompression = .off
        } body: { cluster in
            let client = try cluster.makeClient { $0.extendTimeouts() }
            let page = [UInt8](repeating: 7, count: 64 << 10)
            let rival = try await client.withLease("job", ttl: .seconds(600)) { _ in
                for number in 0..<512 { _ = try? await client.bytes.set("\(number)", page) }
                return await thrown {
                    try await client.withLease("job", acquireTimeout: .zero) { _ in }
                }
            }
            let evictions = try await cluster.servers[0].metrics().evictions
            #expect(rival?.code == .conflict && evictions > 128)
        }
    }

    @Test("withLease does not run its closure while the lease is held or the cluster is down")
    func closureNeedsLease() async throws {
        func failure(of client: GrepvineClient) async -> GrepvineError? {
            await thrown {
                try await client.withLease("job", acquireTimeout: .milliseconds(50)) { _ in
                    _ = Issue.record("the closure ran without the lease")
                }
            }
        }
        try await withSingleNode { client in
            let held = try await client.withLease("job", ttl: .seconds(600)) { _ in
                await failure(of: client)
            }
            #expect(held?.code == .conflict && held?.isDefinite == true)
        }
        let down = try await withGrepvineClient(.untimed(seeds: [FakeCluster.deadAddress()])) {
            await failure(of: $0)
        }
        #expect(down?.code == .unreachable && down?.isDefinite == true)
    }
}
