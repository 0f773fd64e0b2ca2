import Grepvine
import GrepvineDistCore
import GrepvineTesting
import Testing

@Suite("Computations in the change feed (F6)", .timeLimit(.minutes(5)))
struct PlaceholderFeedTests {
    @Test("a slow computation is one change, and one that finds nothing is none")
    func computations() async throws {
        try await withTestCluster(nodes: 3) { cluster in
            let client = try cluster.makeClient { $0.timeout = .seconds(60) }
            var feed = client.strings.changes().makeAsyncIterator()
            _ = try await feed.next(isolation: #isolation)
            _ = try await client.strings.getOrCompute("gone") { () -> String? in nil }
            _ = try await client.strings.getOrCompute("slow") {
                // Long enough for the placeholder to be renewed.
                try await Task.sleep(for: ComputeCommand.maxPlaceholderAge * 2)
                return "lamp"
            }
            while let event = try await feed.next(isolation: #isolation) {
                guard case .update(let change) = event else { continue }
                #expect(change.kind == .set && change.key == "slow")
                if change.kind == .set { break }
            }
        }
    }
}
