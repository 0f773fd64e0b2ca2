import GrepvineTransport
import TestSupport
import Testing

@testable import Grepvine

@Suite("The reads of computations and leases (C7)", .timeLimit(.minutes(5)))
struct FencedReadTests {
    /// The reason why an ordinary read returns an outdated value.
    enum StaleSource: CaseIterable { case nearCache, clientLevel, clusterLevel }
    enum Closure: CaseIterable { case computation, batch, lease }

    private static let newVersion = GrepvineVersion(clock: HybridTimestamp(rawValue: 99), origin: 7)

    /// A node that sends no invalidations and accepts every step of a computation. The key `price`
    /// is "new" for a read that needs a quorum or the new version, and otherwise "old".
    private static let script: FakeNode.Script = { exchange in
        func entry(_ key: GrepvineKey, isNew: Bool) -> StoredEntry? {
            guard key == "price" else { return nil }
            var entry = FakeCluster.entry(isNew ? "new" : "old")
            if isNew { entry.version = newVersion }
            return entry
        }
        switch exchange.request {
        case .trackedGet(let key, let version):
            return .reply(.tracked(entry(key, isNew: version == newVersion)))
        case .get(let key, let level, let version, _):
            let isNew = level == .quorum || level == .all || version == newVersion
            return .reply(.entry(entry(key, isNew: isNew)))
        case .atomic(_, let command):
            guard case .acquire? = LockStep(command) else {
                return .reply(.atomic(.ok, newVersion))
            }
            return .reply(.atomic(.status("\(newVersion)"), newVersion))
        default: return .hold
        }
    }

    /// Runs `body` with a client whose ordinary reads of `price` return "old".
    private func withStaleClient(
        _ source: StaleSource, _ body: (GrepvineClient, FakeNode) async throws -> Void
    ) async throws {
        let node = try FakeNode(1)
        defer { node.stop() }
        node.onRequest(Self.script)
        var configuration = GrepvineClientConfiguration.untimed(proxy: node.address)
        if source == .nearCache { configuration.nearCache = .init(maxStaleness: .seconds(600)) }
        if source == .clientLevel { configuration.readConsistency = .one }
        try await withGrepvineClient(configuration) { client in
            while client.nearCacheStatistics?.hits == 0 {
                _ = try await client.strings.get("price")
            }
            let price = try await client.strings.get("price")
            try #require(price == "old")
            try await body(client, node)
        }
    }

    @Test("a read asks only for the header if that is all that the call needs")
    func readModes() async throws {
        try await withStaleClient(.clusterLevel) { client, node in
            _ = try await KeyOperations(client).timedEntry(of: "described")
            var modes: [GrepvineKey: ReadMode] = [:]
            for case .get(let key, _, _, let mode) in node.dataRequests { modes[key] = mode }
            #expect(modes == ["price": .value, "described": .header])
        }
    }

    @Test(
        "a closure reads neither from the near cache nor at level ONE",
        arguments: StaleSource.allCases, Closure.allCases)
    func nestedReads(source: StaleSource, closure: Closure) async throws {
        try await withStaleClient(source) { client, _ in
            let cache = client.strings
            let render: @Sendable () async throws -> String = {
                let single = try await cache.get("price")
                let batch = try await cache.get(["price"])["price"]
                let computed = try await cache.getOrCompute("price") { "missing" }
                return [single, batch, computed].compactMap(\.self).joined(separator: " ")
            }
            let page: String?
            switch closure {
            case .computation: page = try await cache.getOrCompute("page", render)
            case .batch:
                page = try await cache.getOrCompute(["page"]) { [$0[0]: try await render()] }[
                    "page"]
            case .lease:
                page = try await client.withLease("job", ttl: .seconds(600)) { _ in
                    try await render()
                }
            }
            #expect(page == "new new new")
        }
    }

    @Test("getOrCompute reads at the level of its keyspace", arguments: StaleSource.allCases)
    func level(source: StaleSource) async throws {
        try await withStaleClient(source) { client, node in
            let cached = try await client.strings.getOrCompute("price") { "missing" }
            let cache = client.strings.with(consistency: .all)
            let single = try await cache.getOrCompute("price") { "missing" }
            let batch = try await cache.getOrCompute(["price"]) { _ in [:] }
            #expect(cached == "old" && single == "new" && batch == ["price": "new"])
            #expect(node.dataRequests.count { $0 == .get("price", .all) } == 2)
        }
    }

    @Test(
        "getOrCompute accepts nothing older than its session has seen, and records its result",
        arguments: StaleSource.allCases, [false, true])
    func session(source: StaleSource, isBatch: Bool) async throws {
        try await withStaleClient(source) { client, node in
            let session = GrepvineSession()
            let cache = client.strings.with(session: session)
            func value(of id: String) async throws -> String? {
                if isBatch { return try await cache.getOrCompute([id]) { [$0[0]: "computed"] }[id] }
                return try await cache.getOrCompute(id) { "computed" }
            }
            session.record(Self.newVersion, of: "price")
            let values = [try await value(of: "price"), try await value(of: "page")]
            #expect(values == ["new", "computed"])
            _ = try await cache.with(consistency: .one).get("page")
            #expect(node.dataRequests.contains(.get("page", .one, atLeast: Self.newVersion)))
        }
    }

    @Test("a batch that cannot read its tags stores nothing")
    func unreadTag() async throws {
        let node = try FakeNode(1)
        defer { node.stop() }
        let tagReads = Journal<Void>()
        node.onRequest { exchange in
            if case .get(TagKey.named("t"), _, _, _) = exchange.request {
                tagReads.add(())
                if tagReads.all.count == 1 {
                    return .reply(.failure(.notApplied(.unavailable, "no quorum")))
                }
            }
            return Self.script(exchange)
        }
        try await withGrepvineClient(.untimed(proxy: node.address)) { client in
            _ = try await client.strings.with(policy: .init(tags: ["t"])).getOrCompute(["page"]) {
                [$0[0]: "computed"]
            }
        }
        #expect(tagReads.all.count == 1)
        #expect(!node.dataRequests.contains { if case .atomic = $0 { true } else { false } })
    }

    @Test("a batch reads the tags of values that the near cache does not cover from the cluster")
    func uncoveredTag() async throws {
        let node = try FakeNode(1)
        defer { node.stop() }
        node.onRequest(Self.script)
        var configuration = GrepvineClientConfiguration.untimed(proxy: node.address)
        configuration.nearCache = .init(keyPrefixes: ["hot:"])
        try await withGrepvineClient(configuration) { client in
            _ = try await client.strings.with(policy: .init(tags: ["t"])).getOrCompute(["page"]) {
                _ in
                [:]
            }
        }
        #expect(!node.dataRequests.contains(.trackedGet(TagKey.named("t"))))
    }

    @Test("after a deletion by a query, a session reads at QUORUM")
    func deletionByQuery() async throws {
        try await withStaleClient(.clientLevel) { client, node in
            let cache = client.strings.with(session: GrepvineSession())
            let before = try await cache.get("price")
            node.onRequest { exchange in
                guard case .job = exchange.request else { return Self.script(exchange) }
                return .reply(.failure(GrepvineError(.timedOut, "no reply", isDefinite: false)))
            }
            _ = try? await cache.delete(matching: "old", as: .literal)
            let after = try await cache.get("price")
            #expect([before, after] == ["old", "new"])
        }
    }
}
