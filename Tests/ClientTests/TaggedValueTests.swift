import Grepvine
import GrepvineServer
import GrepvineTesting
import GrepvineTransport
import TestSupport
import Testing

@Suite("Values with tags", .timeLimit(.minutes(5)))
struct TaggedValueTests {
    private let policy = GrepvineComputePolicy(notFoundTTL: .seconds(600), tags: ["shop:prices"])

    @Test("clients do not take turns at a value whose tag keeps changing", .long)
    func busyTag() async throws {
        try await withTestCluster(nodes: 1) { [policy] cluster in
            let clients = try (0..<16).map { _ in try cluster.makeClient { $0.extendTimeouts() } }
            let starts = Journal<Void>()
            let invalidations = Journal<Void>()
            let calls = clients.map { client in
                Task {
                    try await client.strings.with(policy: policy).getOrCompute("home") {
                        starts.add(())
                        await starts.count(clients.count)
                        return "page"
                    }
                }
            }
            await starts.count(1)
            let editor = Task {
                while true {
                    invalidations.add(())
                    try await clients[0].invalidate(tag: "shop:prices")
                    try await Task.sleep(for: .milliseconds(500))
                }
            }
            await starts.count(clients.count)
            editor.cancel()
            // No closure returns before all have begun, so only an invalidation passes the lease on.
            #expect(invalidations.all.count < clients.count - 1)
            for call in calls { #expect(try await call.value == "page") }
        }
    }

    @Test("a tagged value is a hit by every route, also after it has been compressed", .long)
    func hits() async throws {
        try await withTestCluster {
            $0.node.limits.valueCompression = .always
            $0.node.limits.minCompressionBytes = 1
        } body: { cluster in
            let writer = try cluster.makeClient { $0.extendTimeouts() }
            let page = String(repeating: "lamp ", count: 200)
            _ = try await writer.strings.with(policy: policy).getOrCompute("home") { page }
            try await expectHits(of: page, in: cluster)
            for server in cluster.servers {
                while try await !server.prometheusText().contains(/_compressed_values [1-9]/) {
                    try await Task.sleep(for: .milliseconds(50))
                }
            }
            try await expectHits(of: page, in: cluster)
        }
    }

    @Test("tags and their values move with their partitions", .long)
    func move() async throws {
        try await withTestCluster(nodes: 3) { cluster in
            let cache = try cluster.makeClient { $0.extendTimeouts() }
                .keyspace(of: String.self, id: Int.self)
            func count(of text: String) async throws -> Int {
                try await cache.with(policy: policy).getOrCompute(0..<500) { missing in
                    Dictionary(uniqueKeysWithValues: missing.map { ($0, text) })
                }.values.count { $0 == text }
            }
            #expect(try await count(of: "first") == 500)
            let added = try await cluster.addNode()
            try await cluster.waitUntilStable(timeout: .seconds(200))
            try await cluster.removeNode(0)
            #expect(try await count(of: "second") == 0)
            let other = try cluster.servers[added].makeClient { $0.extendTimeouts() }
            try await other.invalidate(tag: "shop:prices")
            await other.shutdown()
            #expect(try await count(of: "third") == 500)
        }
    }

    /// Reads through new clients. A batch computes whatever its first read does not find current,
    /// whereas a call for one key reads again.
    private func expectHits(of page: String, in cluster: GrepvineTestCluster) async throws {
        let routes: [(inout GrepvineClientConfiguration) -> Void] = [
            { _ in }, { $0.routing = .proxy(cluster.addresses[0]) },
            { $0.nearCache = .init(maxStaleness: .seconds(600)) },
        ]
        for route in routes {
            let client = try cluster.makeClient {
                $0.extendTimeouts()
                route(&$0)
            }
            // A client reads from the owners directly only when it is connected to them.
            for address in cluster.addresses { _ = try await client.members(of: address) }
            repeat {
                let cache = client.strings
                let batch = try await cache.with(policy: policy).getOrCompute(["home"]) { _ in [:] }
                let single = try await cache.with(policy: policy).getOrCompute("home") { "again" }
                try #require(batch == ["home": page] && single == page)
            } while client.nearCacheStatistics.map { $0.hits < 4 } == true
        }
    }

    @Test("\"not found\" lasts until its tag is invalidated, even during its computation")
    func notFound() async throws {
        try await withSingleNode { client in
            func offer(_ compute: @escaping @Sendable () async throws -> String?) async throws
                -> String?
            {
                try await client.strings.with(policy: policy).getOrCompute("offer", compute)
            }
            var offers = [try await offer { nil }]
            try await client.invalidate(tag: "shop:stock")
            offers.append(try await offer { "not computed" })
            try await client.invalidate(tag: "shop:prices")
            offers.append(
                try await offer {
                    try await client.invalidate(tag: "shop:prices")
                    return nil
                })
            offers.append(try await offer { "lamp" })
            #expect(offers == [nil, nil, nil, "lamp"])
        }
    }

    @Test("a user with a prefix can use the leases and tags with that prefix, and no others")
    func confinedUser() async throws {
        let directory = CertificateDirectory("/tmp/grepvine-tags-\(UInt64.random(in: 0...(.max)))")
        _ = try directory.create()
        defer { directory.remove() }
        let path = directory.path
        try await withTestCluster(nodes: 1) {
            $0.tlsDirectory = path
        } body: { cluster in
            let rules = Role.write.rules(prefixes: ["shop:"])
            let token = try await cluster.makeClient { $0.extendTimeouts() }
                .access(.createToken(rules: rules, lifetime: nil, comment: "")).token
            let client = try cluster.makeClient {
                $0.extendTimeouts()
                $0.credentials = .token(token)
            }
            let shop = client.keyspace("shop:", of: Int.self)
            try await client.withLease("shop:job", ttl: .seconds(600)) { _ in }
            let first = try await shop.with(policy: policy).getOrCompute("offers") { 1 }
            let cached = try await shop.with(policy: policy).getOrCompute("offers") { 2 }
            try await client.invalidate(tag: "shop:prices")
            let renewed = try await shop.with(policy: policy).getOrCompute("offers") { 3 }
            #expect([first, cached, renewed] == [1, 1, 3])
            let refusals = [
                await thrown { try await client.invalidate(tag: "bank:rates") },
                await thrown {
                    try await shop.with(policy: .init(tags: ["bank:rates"])).getOrCompute("rates") {
                        4
                    }
                },
            ]
            #expect(refusals.map { $0?.code } == [.permissionDenied, .permissionDenied])
        }
    }
}
