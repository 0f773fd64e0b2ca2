import Grepvine
import GrepvineServer
import GrepvineTesting
import GrepvineTransport
import TestSupport
import Testing

/// Returns once the condition holds. The suite's time limit is the deadline.
private func eventually(_ condition: () async throws -> Bool) async throws {
    while try await !condition() { try await Task.sleep(for: .milliseconds(2)) }
}

extension GrepvineClient {
    /// Reads a key until the near cache answers, and returns the text of that hit.
    @discardableResult
    fileprivate func hit(_ key: String) async throws -> String? {
        var text: String?
        try await eventually {
            let before = nearCacheStatistics?.hits
            text = try await strings.get(key)
            return nearCacheStatistics?.hits != before
        }
        return text
    }
}

extension FakeNode {
    /// Waits for the `count`th request that satisfies the condition.
    fileprivate func request(
        _ count: Int, where condition: @escaping @Sendable (Request) -> Bool
    ) async throws -> ReceivedRequest {
        let all = await requests.first { $0.count { condition($0.request) } >= count }
        return try #require(all.filter { condition($0.request) }.dropFirst(count - 1).first)
    }

    fileprivate func poll(_ count: Int = 1, after sequence: UInt64) async throws -> ReceivedRequest
    {
        try await request(count) {
            if case .invalidations(sequence, _) = $0 { true } else { false }
        }
    }
}

@Suite("The client's near cache (N1)", .timeLimit(.minutes(5)))
struct NearCacheTests {
    private static func configuration(
        _ seeds: [GrepvineAddress], maxStaleness: Duration = .seconds(600), prefixes: [String] = []
    ) -> GrepvineClientConfiguration {
        var configuration = GrepvineClientConfiguration.untimed(seeds: seeds)
        configuration.nearCache = .init(maxStaleness: maxStaleness, keyPrefixes: prefixes)
        return configuration
    }

    /// Answers reads with "old", and holds polls and writes.
    private static let tracking: FakeNode.Script = { exchange in
        switch exchange.request {
        case .trackedGet: .reply(.tracked(FakeCluster.entry("old")))
        case .get: .reply(.entry(FakeCluster.entry("old")))
        default: .hold
        }
    }

    private func withFakeNode(
        maxStaleness: Duration = .seconds(600), maxInFlight: Int = 1024,
        _ body: (GrepvineClient, FakeNode) async throws -> Void
    ) async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        cluster.onData(Self.tracking)
        var configuration = Self.configuration(cluster.seeds, maxStaleness: maxStaleness)
        configuration.maxInFlight = maxInFlight
        try await withGrepvineClient(configuration) { try await body($0, cluster.nodes[0]) }
    }

    private func withNode(_ body: (GrepvineAddress) async throws -> Void) async throws {
        var configuration = GrepvineServerConfiguration()
        configuration.listenHost = FakeNode.unusedHost()
        configuration.port = 0
        configuration.respPort = nil
        configuration.httpPort = nil
        try await withServer(configuration) { try await body($0.address) }
    }

    @Test("another client's write or delete invalidates a key", arguments: [false, true])
    func invalidation(usesProxy: Bool) async throws {
        try await withNode { address in
            var configuration = Self.configuration([address])
            if usesProxy { configuration.routing = .proxy(address) }
            try await withGrepvineClient(configuration) { reader in
                try await withGrepvineClient(.untimed(seeds: [address])) { writer in
                    #expect(writer.nearCacheStatistics == nil)
                    #expect(try await reader.hit("k") == nil)
                    try await writer.strings.set("k", "one")
                    try await eventually { try await reader.hit("k") == "one" }
                    try await writer.strings.delete("k")
                    try await eventually { try await reader.hit("k") == nil }
                    #expect(try #require(reader.nearCacheStatistics).invalidations >= 2)
                }
            }
        }
    }

    @Test("a client reads each kind of its own writes at once")
    func ownWrites() async throws {
        try await withNode { address in
            try await withGrepvineClient(Self.configuration([address])) { client in
                let past = GrepvineExpiration.at(GrepvineTime(milliseconds: 1))
                let writes: [(String?, () async throws -> Void)] = [
                    ("1", { try await client.strings.with(consistency: .quorum).set("k", "1") }),
                    ("2", { try await client.strings.increment("k") }),
                    ("3", { try await client.strings.update("k") { _ in "3" } }),
                    (nil, { try await client.strings.setExpiration(of: "k", to: past) }),
                    ("4", { try await client.strings.set("k", "4") }),
                    (
                        "5",
                        { try await client.strings.set(["k": "5", "other": "6"]).throwIfFailed() }
                    ),
                    (nil, { try await client.strings.delete("k") }),
                    ("7", { _ = try await client.strings.set("k", "7", if: .absent) }),
                ]
                for (expected, write) in writes {
                    try await client.hit("k")
                    try await write()
                    #expect(try await client.strings.get("k") == expected)
                }
            }
        }
    }

    @Test("every form of get hits, unless it names a level or its key has another prefix")
    func forms() async throws {
        try await withNode { address in
            try await withGrepvineClient(Self.configuration([address], prefixes: ["in:"])) {
                client in
                let key = "in:a key that is not a small string"
                let session = client.strings.with(session: GrepvineSession())
                try await session.set(key, "7")
                try await client.hit(key)
                try await client.hit("in:absent")
                let before = try #require(client.nearCacheStatistics)
                #expect(try await client.stringsByKey.get(GrepvineKey(key)) == "7")
                #expect(try await client.keyspace(of: Int.self).get(key) == 7)
                #expect(try await session.get(key) == "7")
                let numbers = client.keyspace("in:", of: Int.self)
                #expect(try await numbers.get(String(key.dropFirst(3))) == 7)
                let found = try await client.strings.get([key, "in:absent", "out"])
                #expect(found == [key: "7"])
                #expect(try await client.strings.with(consistency: .one).get(key) == "7")
                #expect(try await client.strings.get("out") == nil)
                let after = try #require(client.nearCacheStatistics)
                #expect(after.hits - before.hits == 6 && after.misses == before.misses)
                #expect(after.entries == 2)
            }
        }
    }

    @Test("an embedded node's client never hits a version older than one it has read in process")
    func embedded() async throws {
        try await withTestCluster(nodes: 1) { cluster in
            let client = try cluster.servers[0].makeClient {
                $0.extendTimeouts()
                $0.nearCache = .init()
            }
            let writer = try cluster.makeClient { $0.extendTimeouts() }
            for number in 0..<20 {
                try await client.hit("k")
                try await writer.strings.set("k", "\(number)")
                let texts = [
                    try await client.strings.with(consistency: .quorum).get("k"),
                    try await client.strings.get("k"),
                ]
                #expect(texts == ["\(number)", "\(number)"])
            }
        }
    }

    @Test("keys are cached and invalidated again after one of three nodes is killed", .long)
    func killedNode() async throws {
        try await withTestCluster { cluster in
            let reader = try cluster.makeClient { $0.nearCache = .init() }
            let keys = (0..<12).map { "key-\($0)" }
            for key in keys { try await reader.hit(key) }
            try await cluster.kill(1)
            for key in keys {
                try await reader.hit(key)
                try await cluster.client.strings.with(consistency: .quorum).set(key, "new")
                try await eventually { try await reader.hit(key) == "new" }
            }
        }
    }

    @Test("a write that times out drops its key")
    func unknownOutcome() async throws {
        // The outstanding poll must leave the only place to the write.
        try await withFakeNode(maxInFlight: 1) { client, _ in
            try await client.hit("k")
            let failure = await thrown {
                try await client.strings.with(timeout: .milliseconds(20)).set("k", "new")
            }
            #expect(failure?.code == .timedOut && client.nearCacheStatistics?.entries == 0)
        }
    }

    @Test("a key stops being served while its node is silent, and a batch drops only its keys")
    func silentNode() async throws {
        try await withFakeNode(maxStaleness: .milliseconds(500)) { client, node in
            try await client.hit("k")
            try await client.hit("idle")
            try await eventually {
                _ = try await client.strings.get("k")
                return client.nearCacheStatistics?.unconfirmedMisses != 0
            }
            let batch = InvalidationBatch(sequence: 1, keys: ["k"], currentAt: .seconds(600))
            node.reply(try await node.poll(after: 0), .invalidations(batch))
            _ = try await node.poll(after: 1)
            #expect(client.nearCacheStatistics?.entries == 1)
        }
    }

    @Test("a closed connection or a failed poll drops all keys", arguments: [false, true])
    func lostConnection(closes: Bool) async throws {
        try await withFakeNode { client, node in
            try await client.hit("k")
            let poll = try await node.poll(after: 0)
            if closes {
                node.closeConnections()
            } else {
                node.reply(poll, .failure(GrepvineError.notApplied(.permissionDenied, "no")))
            }
            try await eventually { client.nearCacheStatistics?.entries == 0 }
            try await client.hit("k")
            _ = try await node.poll(2, after: 0)
        }
    }

    @Test("a miss moves from one silent owner to the next until one responds")
    func pausedOwners() async throws {
        let cluster = try FakeCluster(3, replicas: 3)
        defer { cluster.stop() }
        var configuration = Self.configuration(cluster.seeds)
        configuration.ownerTimeout = .milliseconds(50)
        try await withGrepvineClient(configuration) { client in
            for seed in cluster.seeds { _ = try await client.settings(of: seed) }
            let topology = cluster.topology(epoch: 1, replicas: 3)
            for node in cluster.nodes {
                node.onRequest { $0.isTopology ? .reply(.topology(topology)) : Self.tracking($0) }
            }
            for node in cluster.nodes[..<2] { node.hang() }
            #expect(try await client.stringsByKey.get(cluster.key(ownedBy: 0)) == "old")
        }
    }

    @Test(
        "a covered key is written to a quorum, unless the call names a level",
        arguments: [
            (GrepvineConsistency.one, GrepvineConsistency.quorum), (.localQuorum, .quorum),
            (.all, .all),
        ])
    func writeLevel(configured: GrepvineConsistency, expected: GrepvineConsistency) async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        var configuration = Self.configuration(cluster.seeds, prefixes: ["k"])
        configuration.routing = .proxy(cluster.seeds[0])
        configuration.writeConsistency = configured
        try await withGrepvineClient(configuration) { client in
            try await client.bytes.set("k", [1])
            try await client.bytes.set(["k": [1]]).throwIfFailed()
            try await client.bytes.setExpiration(of: "k", to: .never)
            try await client.strings.delete("k")
            try await client.strings.delete(["k"]).throwIfFailed()
            try await client.strings.delete("other")
            try await client.strings.with(consistency: .one).delete("k")
        }
        let set = Request.set("k", value: [1], .bytes, .never, expected)
        let delete = Request.delete("k", expected, reportsExistence: false)
        #expect(
            cluster.nodes[0].dataRequests == [
                set, set, .get("k", .quorum), .expire("k", .never, expected), delete, delete,
                .delete("other", configured, reportsExistence: false),
                .delete("k", .one, reportsExistence: false),
            ])
    }

    @Test("a maxFrame that cannot hold a batch of invalidations is refused")
    func smallFrames() {
        var configuration = Self.configuration([FakeCluster.deadAddress()])
        configuration.maxFrame = 1 << 20
        let failure = #expect(throws: GrepvineError.self) {
            try GrepvineClient(configuration).start()
        }
        #expect(failure?.code == .badConfiguration)
    }

    @Test("settings out of range are refused")
    func validation() {
        for settings in [
            GrepvineNearCacheConfiguration(maxBytes: -1), .init(maxStaleness: .milliseconds(499)),
        ] {
            var configuration = GrepvineClientConfiguration(seeds: [FakeCluster.deadAddress()])
            configuration.nearCache = settings
            let failure = #expect(throws: GrepvineError.self) {
                try GrepvineClient(configuration).start()
            }
            #expect(failure?.code == .badConfiguration)
        }
    }
}
