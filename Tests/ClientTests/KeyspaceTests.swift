import Grepvine
import Testing

@Suite("Keyspaces and key listings", .timeLimit(.minutes(5)))
struct KeyspaceTests {
    private struct User: Codable, Equatable {
        var name: String
    }

    private let ada = User(name: "Ada")
    private let bob = User(name: "Bob")

    @Test("a keyspace reads and writes JSON under its prefix")
    func values() async throws {
        try await withSingleNode { client in
            let users = client.keyspace("users:", of: User.self)
            let receipt = try await users.set("1", ada, expiration: .after(.seconds(100)))
            #expect(try await client.strings.get("users:1") == #"{"name":"Ada"}"#)
            let entry = try #require(try await users.entry("1"))
            #expect(entry.value == ada && entry.version == receipt.version && entry.expiry != nil)
            #expect(try await users.set("1", bob, if: .absent) == nil)
            let update = try await users.update("1") { $0.map { User(name: $0.name + "!") } }
            let updated = try #require(try await users.entry("1"))
            #expect(update?.name == "Ada!" && updated.value == update)
            #expect(updated.expiry == entry.expiry)
            #expect(try await users.delete("1", if: .version(updated.version)) != nil)

            #expect(
                try await users.set(["2": ada, "3": bob]).receipts.keys.sorted() == ["2", "3"])
            #expect(try await users.get(["1", "2", "3"]) == ["2": ada, "3": bob])
            #expect(try await users.delete(["2"]).receipts.keys.sorted() == ["2"])
            #expect(try await users.delete("2", if: .present) == nil)
            #expect(try await users.delete("3", if: .present) != nil)
        }
    }

    @Test("listings and greps of a keyspace see only its keys")
    func scope() async throws {
        try await withSingleNode { client in
            let users = client.keyspace("users/", of: User.self)
            try await users.set(["b1": bob, "a2": ada, "a1": ada]).throwIfFailed()
            try await client.strings.set(["users2/a": "Ada", "user": ""]).throwIfFailed()
            #expect(try await users.ids().collected() == ["a1", "a2", "b1"])
            #expect(try await users.ids(prefix: "b").collected() == ["b1"])
            #expect(try await client.strings.ids().collected().count == 5)
            #expect(try await client.strings.ids(prefix: "users2").collected() == ["users2/a"])

            let hits = try await users.grep(GrepQuery("A.a")).hits.collected()
            #expect(hits.map { users.id(of: $0.key) } == ["a1", "a2"])
            #expect(hits.first?.lines.map(\.text) == [#"{"name":"Ada"}"#])
            #expect(hits.first?.lines.first?.matchedTexts == ["Ada"])
            let narrow = try await users.grep(GrepQuery("name", keyPrefix: "b")).hits.collected()
            #expect(narrow.map(\.key.text) == ["users/b1"] && users.id(of: "user") == nil)

            let binary = client.keyspace("users/", of: User.self, id: GrepvineKey.self)
            try await binary.set(GrepvineKey([0xfe]), ada)
            #expect(try await users.ids().collected() == ["a1", "a2", "b1"])
            #expect(try await binary.ids().collected() == ["a1", "a2", "b1", GrepvineKey([0xfe])])
        }
    }

    @Test("a session reads and writes JSON, and requires a recorded version")
    func session() async throws {
        try await withSingleNode { client in
            let session = GrepvineSession()
            let users = client.keyspace(of: User.self).with(session: session)
            let receipt = try await users.set("k", ada)
            #expect(try await users.get("k") == ada)
            let clock = HybridTimestamp(rawValue: receipt.version.clock.rawValue + 1)
            session.record(GrepvineVersion(clock: clock, origin: 1), of: "k")
            let error = await thrown { try await users.get("k") }
            #expect(error?.code == .stale)
        }
    }

    /// Serves the pages `a b` and `c`. The second one is incomplete if there is a reason.
    private func servePages(_ cluster: FakeCluster, reason: GrepSummary.IncompleteReason?) {
        cluster.onData {
            guard case .grep(let query) = $0.request else { return .hold }
            var summary = GrepSummary()
            if query.cursor == nil {
                summary.limitReached = true
                summary.cursor = "next"
            } else if let reason {
                summary.missing = [Partition(of: "d")]
                summary.reasons = [reason]
            }
            let keys: [GrepvineKey] = query.cursor == nil ? ["a", "b"] : ["c"]
            let hits = keys.map { GrepHit(key: $0, version: FakeCluster.version, matchingLines: 0) }
            return .reply(.hits(GrepBatch(stream: 1, hits: HitList(hits), summary: summary)))
        }
    }

    @Test("a listing fetches each page when it is needed")
    func pages() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        servePages(cluster, reason: nil)
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            for try await key in client.strings.ids() where key == "b" { break }
            #expect(cluster.nodes[0].data.count == 1)
            #expect(try await client.strings.ids().collected() == ["a", "b", "c"])
        }
    }

    @Test(
        "an incomplete listing or sequence of hits throws",
        arguments: [
            (GrepSummary.IncompleteReason.unreachable, GrepvineError.Code.unavailable),
            (.deadline, .timedOut), (.unreadable, .badValue), (.groups, .tooLarge),
        ])
    func incomplete(reason: GrepSummary.IncompleteReason, code: GrepvineError.Code) async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        servePages(cluster, reason: reason)
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            var keys: [String] = []
            let failure = await thrown {
                for try await key in client.strings.ids() { keys.append(key) }
            }
            #expect(keys == ["a", "b"] && failure?.code == code)
            #expect(failure?.message.contains("1 of 1024 partitions") == true)
            var query = GrepQuery("x")
            let first = try await client.strings.grep(query).hits.collected()
            #expect(first.count == 2)
            query.cursor = "next"
            let second = client.strings.grep(query).hits
            let error = await thrown { try await second.collected() }
            #expect(error?.code == code)
        }
    }

    @Test("a keyspace counts only its own documents")
    func counts() async throws {
        try await withSingleNode { client in
            let users = client.keyspace("users:", of: User.self)
            try await users.set("1", ada)
            try await client.keyspace("others:", of: User.self).set("1", bob)
            let stream = users.grep(GrepQuery(""))
            #expect(try await stream.counts(by: .total).map(\.count) == [1])
            #expect(try await stream.counts(by: .jsonPath("$.name")).map(\.text) == ["Ada"])
        }
    }

    @Test("top ranks the keys and prefixes of keyspaces")
    func top() async throws {
        try await withSingleNode { client in
            let users = client.keyspace("users:", of: User.self)
            for id in ["1", "1", "22"] { try await users.set(id, ada) }
            let top = try await client.top(limit: 1)
            let keys: [GrepvineKey] = top.hot.map { $0.key } + top.largest.map { $0.key }
            #expect(top.isComplete && keys == ["users:1", "users:22"])
            #expect(top.prefixes.map { $0.keys } == [2])
        }
    }

    @Test("a batch keeps apart two keys that are equal as strings, and deletes both")
    func equivalentIDs() async throws {
        try await withSingleNode { client in
            let texts = ["caf\u{e9}", "cafe\u{301}"]
            let ids = texts.map { GrepvineKey($0) }
            let names = client.keyspace("names:", of: String.self, id: GrepvineKey.self)
            try await names.set([ids[0]: "first", ids[1]: "second"]).throwIfFailed()
            let found = try await names.get(ids)
            #expect(ids.map { found[$0] } == ["first", "second"])
            try await client.keyspace("names:", of: String.self).delete(texts).throwIfFailed()
            #expect(try await names.get(ids).isEmpty)
        }
    }
}
