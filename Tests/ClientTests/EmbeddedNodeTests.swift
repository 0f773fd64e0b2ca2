import GrepvineServer
import GrepvineTransport
import Testing

@testable import Grepvine

@Suite("Embedded node", .timeLimit(.minutes(5)))
struct EmbeddedNodeTests {
    private static var configuration: GrepvineServerConfiguration {
        var configuration = GrepvineServerConfiguration()
        configuration.listenHost = FakeNode.unusedHost()
        configuration.port = 0
        configuration.respPort = nil
        configuration.httpPort = nil
        configuration.hooks.logger = GrepvineLogger { _ in }
        return configuration
    }

    @Test("withServer runs its closure with a ready node and stops the node afterwards")
    func withNode() async throws {
        var address: GrepvineAddress?
        let text = try await withServer(Self.configuration) { server in
            #expect(server.isReady)
            address = server.address
            return try await withGrepvineClient(.untimed(seeds: [server.address])) { client in
                try await client.strings.set("k", "v")
                return try await client.strings.get("k")
            }
        }
        #expect(text == "v")
        let gone = GrepvineClientConfiguration.untimed(seeds: [try #require(address)])
        try await withGrepvineClient(gone) { client in
            let failure = await thrown {
                try await client.strings.with(timeout: .milliseconds(200)).get("k")
            }
            #expect(failure != nil)
        }
    }

    @Test("cancelling run() stops the node cleanly and logs the shutdown")
    func cancelled() async throws {
        let events = Journal<GrepvineLogEvent>()
        var configuration = Self.configuration
        configuration.hooks.logger = GrepvineLogger { events.add($0) }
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
            try await withGrepvineClient(configuration) { client in
                let keys = (0..<100).map { GrepvineKey("key-\($0)") }
                for key in keys[..<60] { try await client.stringsByKey.set(key, "\(key)") }
                let values = try await client.stringsByKey.get(keys + keys)
                #expect(values.count == 60)
                #expect(values.allSatisfy { $0.value == "\($0.key)" })
                let none = try await client.stringsByKey.get([GrepvineKey]())
                #expect(none.isEmpty)
                let empty = await thrown { try await client.strings.get(["key-1", ""]) }
                #expect(empty?.code == .badRequest)
            }
        }
    }

    @Test("interpolations and strings name the same key in every call")
    func stringKeys() async throws {
        try await withServer(Self.configuration) { server in
            try await withGrepvineClient(.untimed(seeds: [server.address])) { client in
                let id = 7
                let name = "user:\(id)"
                let session = client.strings.with(session: GrepvineSession())
                try await client.keyspace(of: Int.self).set(name, 1)
                try await client.strings.increment(name)
                try await client.strings.update(name) { ($0 ?? "") + "0" }
                try await client.strings.setExpiration(of: name, to: .after(.seconds(100)))
                #expect(try await client.strings.timeToLive(of: name) != nil)
                try await client.strings.setExpiration(of: name, to: .never)
                #expect(try await client.strings.timeToLive(of: name) == nil)
                #expect(try await client.keyspace(of: Int.self).get("user:\(id)") == 20)
                #expect(try await client.strings.get("user:\(id)") == "20")
                #expect(try await client.strings.get([name])["user:\(id)"] == "20")
                try await session.set(name, "v")
                #expect(try await session.get(name) == "v")
                try await session.delete(name)
                let leased = try await client.withLease(name, ttl: .seconds(3600)) { $0.name }
                #expect(leased == GrepvineKey("user:7"))
            }
        }
    }

    @Test("update keeps the content type and the TTL")
    func updateKeepsType() async throws {
        try await withServer(Self.configuration) { server in
            try await withGrepvineClient(.untimed(seeds: [server.address])) { client in
                try await client.keyspace(of: [Int].self).set(
                    "k", [1, 2], expiration: .after(.seconds(100)))
                try await client.bytes.update("k") { _ in Array("[]".utf8) }
                let entry = try #require(try await client.strings.entry("k"))
                #expect(entry.value == "[]" && entry.contentType == .json && entry.expiry != nil)
            }
        }
    }

    @Test("concurrent multi-key gets wait for capacity instead of failing")
    func concurrentBatches() async throws {
        try await withServer(Self.configuration) { server in
            var configuration = GrepvineClientConfiguration.untimed(seeds: [server.address])
            configuration.maxInFlight = 8
            configuration.timeout = .seconds(60)
            try await withGrepvineClient(configuration) { client in
                let keys = (0..<20).map { GrepvineKey("key-\($0)") }
                for key in keys { try await client.stringsByKey.set(key, "v") }
                try await withThrowingTaskGroup { group in
                    for _ in 0..<20 {
                        group.addTask { try await client.stringsByKey.get(keys).count }
                    }
                    for try await count in group { #expect(count == keys.count) }
                }
            }
        }
    }
}
