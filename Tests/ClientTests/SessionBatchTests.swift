import Testing

@testable import Grepvine

@Suite("Updates and batches of a session", .timeLimit(.minutes(5)))
struct SessionBatchTests {
    @Test("a session records the versions of its updates and batches")
    func recordsVersions() async throws {
        try await withSingleNode { client in
            let session = GrepvineSession()
            let strings = client.strings.with(session: session)
            let numbers = client.keyspace(of: Int.self).with(session: session)
            try await client.strings.set("read", "0")
            try await strings.set(["text": "1"]).throwIfFailed()
            try await numbers.set(["json": 2]).throwIfFailed()
            try await client.bytes.with(session: session).update("bytes") { _ in Array("3".utf8) }
            try await numbers.update("typed") { ($0 ?? 0) + 4 }
            let deletion = try #require(try await strings.delete(["gone"]).receipts["gone"])
            #expect(session.minVersion(of: "gone") == .version(deletion.version))
            #expect(try await numbers.get(["read", "gone"]) == ["read": 0])
            let entries = try await client.strings.entries([
                "read", "text", "json", "bytes", "typed",
            ])
            #expect(entries.values.map(\.value).sorted() == ["0", "1", "2", "3", "4"])
            for (key, entry) in entries {
                #expect(session.minVersion(of: GrepvineKey(key)) == .version(entry.version))
            }
        }
    }

    @Test("a batch read requires the version that the session has seen")
    func requiresVersions() async throws {
        try await withSingleNode { client in
            let session = GrepvineSession()
            let strings = client.strings.with(session: session)
            let stored = try await client.strings.set("k", "v").version
            let clock = HybridTimestamp(rawValue: stored.clock.rawValue + 1)
            session.record(GrepvineVersion(clock: clock, origin: 1), of: "k")
            #expect(await thrown { try await strings.get(["other", "k"]) }?.code == .stale)
        }
    }
}
