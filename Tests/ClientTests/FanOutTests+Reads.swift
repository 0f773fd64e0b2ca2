import GrepvineClient
import GrepvineTransport
import Testing

/// Which owners a read asks, and which calls the client leaves to a node.
extension FanOutTests {
    @Test("a recovering owner does not count towards a read (R5)")
    func recovering() async throws {
        try await withOwners { client, cluster in
            preferred(cluster)[0].onOwnerFrame { _ in .read(.absent(isRecovering: true)) }
            let entry = try await client.get(Self.key, consistency: .quorum)
            #expect(entry?.text == "purple" || coordinated(cluster).count == 1)
            #expect(entry != nil)
        }
    }

    @Test("what only a recovering owner shows is not returned at ONE: it may be deleted (T4)")
    func purged() async throws {
        try await withOwners { client, cluster in
            for node in cluster.nodes {
                node.onOwnerFrame { _ in .read(.absent(stablePoint: HybridClock(rawValue: 20))) }
            }
            preferred(cluster)[0].onOwnerFrame { _ in
                var answer = Self.answer(10, "deleted", whole: true)
                answer.isRecovering = true
                return .read(answer)
            }
            let entry = try await client.get(Self.key, consistency: .one)
            #expect(entry?.text != "deleted")
        }
    }

    @Test("an owner that has moved to another owner's address is not asked in place of both")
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
        try await withClient(ClientConfiguration(seeds: [cluster.seeds[1]])) { client in
            for seed in cluster.seeds[1...] { _ = try await client.settings(of: seed) }
            let entry = try await client.get(Self.key, consistency: .quorum)
            #expect(entry?.text == "n2")
        }
    }

    @Test("a slow owner is not waited for: the next one is asked, and it is no worse for that (R3)")
    func hedged() async throws {
        try await withOwners(hedges: true) { client, cluster in
            let owners = preferred(cluster)
            owners[0].onOwnerFrame { _ in .silence }
            let entry = try await client.get(Self.key, consistency: .quorum)
            #expect(entry?.version == Self.version(10))
            #expect(frames(owners[2]).map(\.body) == [.read(Self.key, wantsValue: true)])
            owners[0].onOwnerFrame(Self.owner(10, "purple"))
            _ = try await client.get(Self.key, consistency: .quorum)
            // After a silence that was noticed it would be asked last.
            await owners[0].ownerFrames.first { all in
                all.count { $0.body == .read(Self.key, wantsValue: true) } >= 2
            }
            #expect(frames(owners[0]).count == 2)
            #expect(coordinated(cluster).isEmpty)
        }
    }

    @Test("ONE asks one owner and says that it may be stale; a version to reach asks on (R4)")
    func one() async throws {
        try await withOwners { client, cluster in
            let owners = preferred(cluster)
            let entry = try await client.get(Self.key, consistency: .one)
            #expect(entry?.text == "purple" && entry?.mayBeStale == true)
            #expect(cluster.nodes.map { frames($0).count }.reduce(0, +) == 1)
            owners[2].onOwnerFrame(Self.owner(12, "ripe"))
            let newer = try await client.get(
                Self.key, consistency: .one, atLeast: Self.version(11))
            #expect(newer?.text == "ripe")
            #expect(coordinated(cluster).isEmpty)
        }
    }

    @Test("a session never reads behind what it has seen, and says so when nobody can help (R4)")
    func session() async throws {
        try await withOwners { client, cluster in
            let owners = preferred(cluster)
            let session = client.session()
            owners[0].onOwnerFrame(Self.owner(12, "ripe"))
            #expect(try await session.get(Self.key)?.text == "ripe")
            owners[0].onOwnerFrame(Self.owner(10, "purple"))
            owners[1].onOwnerFrame(Self.owner(12, "ripe"))
            #expect(try await session.get(Self.key)?.text == "ripe")
            // Its own write is on no owner any more; what they hold is older.
            let written = try await session.set(Self.key, "mine", consistency: .quorum)
            for node in cluster.nodes {
                node.onRequest { _ in .answer(.failure(Failure(.stale, "nobody has it"))) }
            }
            let failure = await thrown { try await session.get(Self.key) }
            #expect(failure?.code == .stale)
            #expect(
                coordinated(cluster).last == .get(Self.key, .one, atLeast: written.version))
            #expect(try await client.get(Self.key, consistency: .one)?.text == "purple")
        }
    }

    @Test("an expiry that is kept and a level that is not named go through an owner")
    func others() async throws {
        try await withOwners { client, cluster in
            _ = try await client.get(Self.key)
            try await client.set(Self.key, [1], consistency: .one)
            try await client.set(Self.key, [1], expiration: .keep, consistency: .quorum)
            try await client.set(Self.key, [1])
            #expect(coordinated(cluster).count == 4)
            for node in cluster.nodes { #expect(frames(node).isEmpty) }
        }
    }

    @Test("a proxy gets requests only")
    func proxy() async throws {
        let cluster = try FakeCluster(3, replicas: 3)
        defer { cluster.stop() }
        try await withClient(ClientConfiguration(proxy: cluster.seeds[1])) { client in
            for _ in 0..<5 {
                _ = try await client.get(Self.key, consistency: .quorum)
                try await client.set(Self.key, [1], consistency: .quorum)
            }
        }
        #expect(cluster.nodes.map { $0.dataRequests.count } == [0, 10, 0])
        for node in cluster.nodes { #expect(node.ownerFrames.all.isEmpty) }
    }
}
