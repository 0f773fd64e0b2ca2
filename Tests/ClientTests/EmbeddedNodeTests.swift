import GrepvineClient
import GrepvineServer
import GrepvineTransport
import Testing

@Suite("Embedded node", .timeLimit(.minutes(5)))
struct EmbeddedNodeTests {
    private static var configuration: GrepvineServerConfiguration {
        var configuration = GrepvineServerConfiguration()
        configuration.listenHost = FakeNode.unusedHost()
        configuration.port = 0
        configuration.respPort = nil
        configuration.httpPort = nil
        configuration.hooks.logger = GrepvineClosureLogger { _ in }
        return configuration
    }

    @Test("withServer runs its closure with a ready node and stops the node afterwards")
    func withNode() async throws {
        var address: GrepvineAddress?
        let text = try await withServer(Self.configuration) { server in
            #expect(server.isReady)
            address = server.address
            return try await withClient(.untimed(seeds: [server.address])) { client in
                try await client.set("k", "v")
                return try await client.get("k")?.text
            }
        }
        #expect(text == "v")
        let gone = GrepvineClientConfiguration.untimed(seeds: [try #require(address)])
        try await withClient(gone) { client in
            let failure = await thrown { try await client.get("k", timeout: .milliseconds(200)) }
            #expect(failure != nil)
        }
    }

    @Test("cancelling run() stops the node cleanly and logs the shutdown")
    func cancelled() async throws {
        let events = Journal<GrepvineLogEvent>()
        var configuration = Self.configuration
        configuration.hooks.logger = GrepvineClosureLogger { events.add($0) }
        let server = try GrepvineServer(configuration)
        let running = Task { try await server.run() }
        try await server.whenReady()
        let again = await thrown { try await server.run() }
        #expect(again?.code == .alreadyRunning)
        running.cancel()
        try await running.value
        #expect(!server.isReady)
        let names = events.all.map(\.name)
        #expect(names.first == "listening" && names.last == "stopped")
        let listening = try #require(events.all.first)
        #expect(listening.level == .info && listening.description.contains("listening"))
        #expect(
            listening.fields.first { $0.name == "address" }?.value == "\(server.address)")
        let late = await thrown { try await server.whenReady() }
        #expect(late?.code == .notReady)
    }

    @Test("two unnamed nodes on ephemeral ports get distinct names")
    func names() throws {
        let servers = try (0..<2).map { _ in try GrepvineServer(Self.configuration) }
        let names = Set(servers.map(\.configuration.node.name))
        #expect(names.count == 2 && !names.contains(""))
    }

    @Test("a multi-key get works with more keys than maxInFlight")
    func severalKeys() async throws {
        try await withServer(Self.configuration) { server in
            var configuration = GrepvineClientConfiguration.untimed(seeds: [server.address])
            configuration.maxInFlight = 16
            try await withClient(configuration) { client in
                let keys = (0..<100).map { GrepvineKey("key-\($0)") }
                for key in keys[..<60] { try await client.set(key, "\(key)") }
                let entries = try await client.get(keys + keys)
                #expect(entries.count == 60)
                #expect(entries.allSatisfy { $0.value.text == "\($0.key)" })
                let none = try await client.get([GrepvineKey]())
                #expect(none.isEmpty)
                let empty = await thrown { try await client.get(["key-1", ""]) }
                #expect(empty?.code == .badRequest)
            }
        }
    }

    @Test("interpolations, strings and substrings name the same key in every call")
    func stringKeys() async throws {
        try await withServer(Self.configuration) { server in
            try await withClient(.untimed(seeds: [server.address])) { client in
                let id = 7
                let name = "user:\(id)"
                let session = client.session()
                try await client.set(name, json: 1)
                try await client.increment(name.dropFirst(0))
                try await client.update(name) { ($0?.value ?? []) + Array("0".utf8) }
                try await client.expire(name, after: .seconds(100))
                try await client.persist(name)
                #expect(try await client.ttl(name) == .unlimited)
                #expect(try await client.get("user:\(id)", as: Int.self) == 20)
                #expect(try await client.get("user:\(id)")?.text == "20")
                #expect(try await client.get([name])["user:\(id)"]?.text == "20")
                try await session.set(name, "v")
                #expect(try await session.get(name)?.text == "v")
                try await session.delete(name)
                let leased = try await client.withLease(name, ttl: .seconds(3600)) { $0.name }
                #expect(leased == GrepvineKey("user:7"))
            }
        }
    }

    @Test("update keeps the content type and the TTL")
    func updateKeepsType() async throws {
        try await withServer(Self.configuration) { server in
            try await withClient(.untimed(seeds: [server.address])) { client in
                try await client.set("k", json: [1, 2], expiration: .after(.seconds(100)))
                try await client.update("k") { _ in Array("[]".utf8) }
                let entry = try #require(try await client.get("k"))
                #expect(entry.text == "[]" && entry.contentType == .json && entry.expiry != nil)
            }
        }
    }

    @Test("concurrent multi-key gets wait for capacity instead of failing")
    func concurrentBatches() async throws {
        try await withServer(Self.configuration) { server in
            var configuration = GrepvineClientConfiguration.untimed(seeds: [server.address])
            (configuration.maxInFlight, configuration.timeout) = (8, .seconds(60))
            try await withClient(configuration) { client in
                let keys = (0..<20).map { GrepvineKey("key-\($0)") }
                for key in keys { try await client.set(key, "v") }
                try await withThrowingTaskGroup { group in
                    for _ in 0..<20 { group.addTask { try await client.get(keys).count } }
                    for try await count in group { #expect(count == keys.count) }
                }
            }
        }
    }
}
