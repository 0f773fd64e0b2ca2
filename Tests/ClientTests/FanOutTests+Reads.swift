import Grepvine
import GrepvineTransport
import TestSupport
import Testing

/// Tests which owners a read queries and which calls the client leaves to a coordinator node.
extension FanOutTests {
    @Test("a recovering owner does not count towards a read (R5)")
    func recovering() async throws {
        try await withOwners { client, cluster in
            ownersInOrder(cluster)[0].onOwnerFrame { _ in .read(.absent(isRecovering: true)) }
            let entry = try await client.stringsByKey.with(consistency: .quorum).entry(Self.key)
            #expect(entry?.value == "purple" || coordinatedRequests(cluster).count == 1)
            #expect(entry != nil)
        }
    }

    @Test("a read at ONE ignores a value that only a recovering owner has (T4)")
    func purged() async throws {
        try await withOwners { client, cluster in
            for node in cluster.nodes {
                node.onOwnerFrame { _ in .read(.absent(stablePoint: HybridTimestamp(rawValue: 20)))
                }
            }
            ownersInOrder(cluster)[0].onOwnerFrame { _ in
                var reply = Self.readReply(10, "deleted", withValue: true)
                reply.status.isRecovering = true
                return .read(reply)
            }
            let entry = try await client.stringsByKey.with(consistency: .one).entry(Self.key)
            #expect(entry?.value != "deleted")
        }
    }

    @Test("two owners listed at the same address do not count as two replicas")
    func sharedAddress() async throws {
        let cluster = try FakeCluster(3, replicas: 3)
        defer { cluster.stop() }
        var members = cluster.nodes.map(\.member)
        members[0].address = members[1].address
        let topology = try #require(
            Topology(
                cluster: "vines", clusterID: NodeID(high: 9, low: 9), epoch: 1, replicas: 3,
                members: members, ownerTable: (0..<3 * Partition.count).map { UInt16($0 % 3) }))
        for node in cluster.nodes {
            node.onRequest(FakeCluster.script(node, topology))
            node.onOwnerFrame(Self.owner(10, "purple"))
        }
        try await withGrepvineClient(.untimed(seeds: [cluster.seeds[1]])) { client in
            for seed in cluster.seeds[1...] { _ = try await client.settings(of: seed) }
            let entry = try await client.stringsByKey.with(consistency: .quorum).entry(Self.key)
            #expect(entry?.value == "n2")
        }
    }

    @Test("a read hedges to the next owner without demoting the slow one (R3)")
    func hedged() async throws {
        try await withOwners(hedges: true) { client, cluster in
            let owners = ownersInOrder(cluster)
            owners[0].onOwnerFrame { _ in .noReply }
            let entry = try await client.stringsByKey.with(consistency: .quorum).entry(Self.key)
            #expect(entry?.version == Self.version(10))
            #expect(frames(owners[2]).map(\.body) == [.read(Self.key, wantsValue: true)])
            owners[0].onOwnerFrame(Self.owner(10, "purple"))
            _ = try await client.stringsByKey.with(consistency: .quorum).get(Self.key)
            // An owner that had been marked unresponsive would be queried last.
            await owners[0].ownerFrames.first { all in
                all.count { $0.body == .read(Self.key, wantsValue: true) } >= 2
            }
            #expect(frames(owners[0]).count == 2)
            #expect(coordinatedRequests(cluster).isEmpty)
        }
    }

    @Test("a read at ONE queries one owner, may be stale, and tries others for atLeast (R4)")
    func one() async throws {
        try await withOwners { client, cluster in
            let owners = ownersInOrder(cluster)
            let entry = try await client.stringsByKey.with(consistency: .one).entry(Self.key)
            #expect(entry?.value == "purple" && entry?.mayBeStale == true)
            #expect(cluster.nodes.map { frames($0).count }.reduce(0, +) == 1)
            owners[2].onOwnerFrame(Self.owner(12, "ripe"))
            let newer = try await client.stringsByKey.with(consistency: .one).entry(
                Self.key, atLeast: Self.version(11))
            #expect(newer?.value == "ripe")
            #expect(coordinatedRequests(cluster).isEmpty)
        }
    }

    @Test("a session's reads are monotonic and fail as stale if no owner is recent enough (R4)")
    func session() async throws {
        try await withOwners { client, cluster in
            let owners = ownersInOrder(cluster)
            let session = client.stringsByKey.with(session: GrepvineSession())
            owners[0].onOwnerFrame(Self.owner(12, "ripe"))
            #expect(try await session.get(Self.key) == "ripe")
            owners[0].onOwnerFrame(Self.owner(10, "purple"))
            owners[1].onOwnerFrame(Self.owner(12, "ripe"))
            #expect(try await session.get(Self.key) == "ripe")
            // The owners return only versions older than the session's own write.
            let written = try await session.with(consistency: .quorum).set(Self.key, "mine")
            for node in cluster.nodes {
                node.onData { _ in
                    .reply(.failure(GrepvineError.notApplied(.stale, "nobody has it")))
                }
            }
            let failure = await thrown { try await session.get(Self.key) }
            #expect(failure?.code == .stale)
            #expect(
                coordinatedRequests(cluster).last == .get(Self.key, .one, atLeast: written.version))
            #expect(try await client.stringsByKey.with(consistency: .one).get(Self.key) == "purple")
        }
    }

    @Test("default-level calls, writes at ONE and keep-TTL writes use a coordinator node")
    func nodeCoordinatedCalls() async throws {
        try await withOwners { client, cluster in
            _ = try await client.stringsByKey.get(Self.key)
            try await client.allKeys.with(consistency: .one).set(Self.key, [1])
            try await client.allKeys.with(consistency: .quorum).set(
                Self.key, [1], expiration: .keep)
            try await client.allKeys.set(Self.key, [1])
            #expect(coordinatedRequests(cluster).count == 4)
            for node in cluster.nodes { #expect(frames(node).isEmpty) }
        }
    }

    @Test("in proxy mode the client never sends replica reads or writes")
    func proxy() async throws {
        let cluster = try FakeCluster(3, replicas: 3)
        defer { cluster.stop() }
        try await withGrepvineClient(.untimed(proxy: cluster.seeds[1])) { client in
            for _ in 0..<5 {
                _ = try await client.stringsByKey.with(consistency: .quorum).get(Self.key)
                try await client.allKeys.with(consistency: .quorum).set(Self.key, [1])
            }
        }
        #expect(cluster.nodes.map { $0.dataRequests.count } == [0, 10, 0])
        for node in cluster.nodes { #expect(node.ownerFrames.all.isEmpty) }
    }
}
