import Testing

@testable import GrepvineClient

@Suite("Updates and batches of a session", .timeLimit(.minutes(5)))
struct SessionBatchTests {
    @Test("a session records the versions of its updates and batches")
    func recordsVersions() async throws {
        try await withSingleNode { client in
            let session = client.session()
            try await client.set("read", "0")
            try await session.set(["text": "1"]).throwIfFailed()
            try await session.set(json: ["json": 2]).throwIfFailed()
            try await session.update("bytes") { _ in Array("3".utf8) }
            try await session.update("typed", as: Int.self) { ($0 ?? 0) + 4 }
            let deletion = try #require(try await session.delete(["gone"]).receipts["gone"])
            #expect(session.minVersion(of: "gone") == .version(deletion.version))
            #expect(try await session.get(["read", "gone"], as: Int.self) == ["read": 0])
            let entries = try await client.get(["read", "text", "json", "bytes", "typed"])
            #expect(entries.values.compactMap(\.text).sorted() == ["0", "1", "2", "3", "4"])
            for (key, entry) in entries {
                #expect(session.minVersion(of: key) == .version(entry.version))
            }
        }
    }

    @Test("a batch read requires the version that the session has seen")
    func requiresVersions() async throws {
        try await withSingleNode { client in
            let session = client.session()
            let stored = try await client.set("k", "v").version
            let clock = HybridTimestamp(rawValue: stored.clock.rawValue + 1)
            session.record(GrepvineVersion(clock: clock, origin: 1), of: "k")
            #expect(await thrown { try await session.get(["other", "k"]) }?.code == .stale)
        }
    }
}
