import Grepvine
import GrepvineServer
import GrepvineTesting
import TestSupport
import Testing

@Suite("Change feed of a cluster", .long, .timeLimit(.minutes(5)))
struct FeedClusterTests {
    private struct User: Codable, Equatable {
        var name: String
    }

    /// Returns the next update. A gap fails the test.
    private func update<Update>(
        _ iterator: inout some AsyncIteratorProtocol<GrepvineFeedEvent<Update>, any Error>
    ) async throws -> Update {
        while true {
            let event = try await iterator.next(isolation: #isolation)
            switch try #require(event) {
            case .update(let update): return update
            case .gap(let partitions, let reason): Issue.record("\(partitions) \(reason)")
            case .flush, .endOfExisting, .checkpoint: break
            }
        }
    }

    @Test("the feeds of a keyspace in an in-process client outlive the client's node")
    func failover() async throws {
        try await withTestCluster(nodes: 3) { cluster in
            let writer = cluster.client.keyspace("users:", of: User.self)
            let client = try cluster.servers[0].makeClient { $0.timeout = .seconds(30) }
            let users = client.keyspace("users:", of: User.self)
            try await writer.with(consistency: .all).set("1", User(name: "Ada"))
            var changes = users.changes(from: .existing).makeAsyncIterator()
            var hits = users.follow(GrepQuery("Ada|Alan")).makeAsyncIterator()
            #expect(try users.value(of: await update(&changes)) == User(name: "Ada"))
            #expect(try await update(&hits).key == "users:1")

            try await cluster.kill(0)
            try await cluster.client.strings.set("other", "Alan")
            try await writer.set("2", User(name: "Grace"))
            #expect(try users.value(of: await update(&changes)) == User(name: "Grace"))
            let written = try await writer.set("2", User(name: "Alan"))
            #expect(try await update(&changes).version == written.version)
            #expect(try await update(&hits).version == written.version)
            try await writer.delete("1")
            let deleted = try await update(&changes)
            #expect(users.id(of: deleted.key) == "1" && deleted.kind == .delete)
            #expect(try users.value(of: deleted) == nil)
            await client.shutdown()
        }
    }
}
