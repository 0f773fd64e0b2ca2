import Grepvine
import GrepvineServer
import Testing

/// Tests the stores of the guide to Hummingbird and Vapor, whose snippet is linked into this
/// folder.
@Suite("Stores for web frameworks", .timeLimit(.minutes(5)))
struct FrameworkStoreTests {
    private func withNode(_ body: (GrepvineClient) async throws -> Void) async throws {
        var configuration = GrepvineServerConfiguration()
        configuration.listenHost = FakeNode.unusedHost()
        configuration.port = 0
        configuration.respPort = nil
        configuration.httpPort = nil
        try await withServer(configuration) { server in
            try await withGrepvineClient(.untimed(seeds: [server.address]), body)
        }
    }

    @Test("the persist store refuses a duplicate, keeps an expiry and reports a wrong type")
    func persist() async throws {
        try await withNode { client in
            let store = PersistStore(client: client)
            let first = try await store.create("k", 1, expires: .seconds(600))
            let second = try await store.create("k", 2, expires: nil)
            #expect(first && !second)
            try await store.set("k", 3, expires: nil)
            let (object, ttl) = try #require(try await store.get("k", as: Int.self))
            #expect(object == 3)
            #expect(ttl.map((Duration.seconds(500) ... .seconds(601)).contains) == true)
            #expect(await thrown { try await store.get("k", as: [Int].self) }?.code == .badValue)
            try await store.remove("k")
            #expect(try await store.get("k", as: Int.self) == nil)
        }
    }

    @Test("the cache replaces an expiry, and deletes a key that is set to nil")
    func cache() async throws {
        try await withNode { client in
            let cache = JSONCache(client: client)
            try await cache.write("k", json: Array("1".utf8), seconds: 600)
            #expect(try await client.strings.entry("cache:k")?.expiry != nil)
            try await cache.write("k", json: Array("2".utf8), seconds: nil)
            #expect(try await client.strings.timeToLive(of: "cache:k") == nil)
            #expect(try await cache.read("k") == Array("2".utf8))
            try await cache.write("k", json: nil, seconds: nil)
            #expect(try await cache.read("k") == nil)
        }
    }

    @Test("an update does not revive a deleted session, and a forged ID finds none")
    func sessions() async throws {
        try await withNode { client in
            let store = SessionStore(sessions: client.keyspace("s:", of: [String: String].self))
            let id = try await store.create(["user": "ada"])
            try await store.update(id, to: ["user": "grace"])
            #expect(try await store.read(id) == ["user": "grace"])
            #expect(try await client.strings.entry("s:" + id)?.expiry != nil)
            try await store.delete(id)
            try await store.update(id, to: ["user": "ada"])
            #expect(try await store.read(id) == nil)
            #expect(try await store.read(String(repeating: "a", count: 70_000)) == nil)
        }
    }
}
