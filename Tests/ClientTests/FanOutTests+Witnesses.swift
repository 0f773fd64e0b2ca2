import Grepvine
import GrepvineTransport
import Testing

/// Tests reads of a value that only the first owner has.
extension FanOutTests {
    /// Returns the script of an owner that has the witness of `owner(10, _)`'s value.
    static func witness() -> FakeNode.OwnerScript {
        { body in
            guard case .read(_, wantsValue: true) = body else {
                return .read(readReply(10, "", withValue: false))
            }
            let record = Record(key: key, version: version(10), witness: Witness(length: 300))
            return .read(ReplicaReadReply(version: version(10), state: .witness, record: record))
        }
    }

    @Test("a read that finds a witness while the holder is down is passed to a node (E6)")
    func deadHolder() async throws {
        try await withOwners { client, cluster in
            let owners = ownersInOrder(cluster)
            for node in owners[1...] { node.onOwnerFrame(Self.witness()) }
            owners[0].stop()
            await owners[0].waitUntilStopped()
            for level in [GrepvineConsistency.quorum, .one] {
                let text = try await client.stringsByKey.with(consistency: level).get(Self.key)
                #expect(text == owners[1].name)
            }
        }
    }

    @Test("a read that a paused holder leaves unanswered is passed to another node (E6)")
    func pausedHolder() async throws {
        try await withOwners(ownerTimeout: .milliseconds(500)) { client, cluster in
            let owners = ownersInOrder(cluster)
            for node in owners[1...] { node.onOwnerFrame(Self.witness()) }
            owners[0].hang()
            let text = try await client.stringsByKey.with(consistency: .quorum).get(Self.key)
            #expect(text == owners[1].name || text == owners[2].name)
            #expect(!owners[0].dataRequests.contains(.get(Self.key, .quorum)))
        }
    }

    @Test("a hedged read that meets a witness goes on waiting for the holder (R3)")
    func slowHolder() async throws {
        try await withOwners(hedges: true) { client, cluster in
            let owners = ownersInOrder(cluster)
            for node in owners[1...] { node.onOwnerFrame(Self.witness()) }
            owners[0].onOwnerFrame { _ in .noReply }
            async let text = client.stringsByKey.with(consistency: .quorum).get(Self.key)
            await owners[2].ownerFrames.first { all in
                all.contains { $0.body == .read(Self.key, wantsValue: true) }
            }
            // Each reply follows the one that the owner has given to the read.
            for node in owners { _ = try await client.settings(of: node.address) }
            #expect(coordinatedRequests(cluster).isEmpty)
            owners[0].stop()
            let answer = try await text
            #expect(answer == owners[1].name)
        }
    }
}
