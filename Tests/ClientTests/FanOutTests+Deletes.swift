import Grepvine
import GrepvineTransport
import Testing

extension FanOutTests {
    private func deletes(_ cluster: FakeCluster) -> [Request] {
        cluster.nodes.flatMap(\.dataRequests).filter {
            if case .delete = $0 { true } else { false }
        }
    }

    @Test("a delete sends one tombstone to every owner, and nothing to a coordinator")
    func directDelete() async throws {
        try await withOwners { client, cluster in
            let receipt = try await client.allKeys.with(consistency: .all).delete(Self.key)
            for node in cluster.nodes {
                #expect(frames(node).map(\.body) == [.write(.tombstone(Self.key, receipt.version))])
            }
            #expect(deletes(cluster).isEmpty)
        }
    }

    @Test("an undecided delete keeps its version at a coordinator, until it has lost (W2)")
    func undecidedDelete() async throws {
        try await withOwners { client, cluster in
            for node in ownersInOrder(cluster).dropFirst() {
                node.onOwnerFrame { _ in .write(.promised) }
            }
            for node in cluster.nodes {
                node.onData { exchange in
                    guard case .delete(_, _, _?, _) = exchange.request else {
                        return .reply(.written(FakeCluster.receipt))
                    }
                    return .reply(.failure(.notApplied(.conflict, "it never took effect")))
                }
            }
            try await client.allKeys.with(consistency: .quorum).delete(Self.key)
            guard case .write(let attempt)? = frames(ownersInOrder(cluster)[0]).first?.body else {
                throw GrepvineError.notApplied(.badResponse, "the client sent no tombstone")
            }
            let expected = [attempt.version, nil].map {
                Request.delete(Self.key, .quorum, retrying: $0, reportsExistence: false)
            }
            #expect(deletes(cluster) == expected)
        }
    }

    @Test("a delete that must report whether the key existed goes to a coordinator (W7)")
    func countedDelete() async throws {
        try await withOwners { client, cluster in
            _ = try await KeyOperations(client, consistency: .quorum)
                .delete([Self.key], reportsExistence: true)
            #expect(deletes(cluster) == [.delete(Self.key, .quorum, reportsExistence: true)])
            #expect(cluster.nodes.allSatisfy { frames($0).isEmpty })
        }
    }
}
