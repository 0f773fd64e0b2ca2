import Grepvine
import GrepvineTransport
import Synchronization
import TestSupport
import Testing

/// Tests how the client follows changes of members and owners, against scripted nodes.
@Suite("Topology changes", .timeLimit(.minutes(5)))
struct TopologyChangeTests {
    private let owners = FanOutTests()
    private let key = FanOutTests.key

    /// Returns a topology in which the members own every partition, in the given order.
    private func topology(_ epoch: UInt64, _ members: [Member]) throws -> Topology {
        try #require(
            Topology(
                cluster: "vines", clusterID: NodeID(high: 9, low: 9), epoch: epoch,
                replicas: members.count, members: members,
                ownerTable: Partition.all.flatMap { _ in members.indices.map { UInt16($0) } }))
    }

    /// Makes a node announce a topology, and returns when the client has received it.
    private func announce(_ topology: Topology, by node: FakeNode, to client: GrepvineClient)
        async throws
    {
        node.announce(topology)
        repeat {
            _ = try await client.settings(of: node.address)
        } while node.data.last?.header.epoch != topology.epoch
    }

    @Test("replies from a newer epoch count, because the owners enforce epochs (M1)")
    func newerEpoch() async throws {
        try await owners.withOwners(greeting: .welcome()) { client, cluster in
            for node in cluster.nodes { node.onOwnerFrame { _ in .write(.accepted, epoch: 2) } }
            try await client.allKeys.with(consistency: .quorum).set(key, [1])
            #expect(owners.coordinatedRequests(cluster).isEmpty)
        }
    }

    @Test("calls without a level are coordinated by the client at the cluster's current default")
    func defaultLevels() async throws {
        try await owners.withOwners { client, cluster in
            var topology = cluster.topology(epoch: 1, replicas: 3)
            for (read, write, acks) in [("quorum", "all", 3), ("one", "quorum", 2)] {
                var draft = TopologyDraft(topology)
                draft.settings.version += 1
                draft.settings.values = ["read-consistency": read, "write-consistency": write]
                topology = draft.build()
                try await announce(topology, by: cluster.nodes[0], to: client)
                #expect(try await client.allKeys.set(key, [1]).acks == acks)
                #expect(try await client.allKeys.entry(key)?.mayBeStale == (read == "one"))
            }
            #expect(owners.coordinatedRequests(cluster).isEmpty)
        }
    }

    @Test("a cluster that forms again is asked for its topology, although its epoch is not higher")
    func reformedCluster() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        let node = cluster.nodes[0]
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            try await client.stringsByKey.delete(key)
            node.isForming.store(true, ordering: .relaxed)
            node.closeConnections()
            while node.requests.all.count(where: \.isTopology) < 2 {
                _ = try? await client.stringsByKey.delete(key)
                try await Task.sleep(for: .milliseconds(20))
            }
        }
    }

    @Test("a write that every owner rejects for its epoch is sent to a node as a new write")
    func rejectedWrite() async throws {
        try await owners.withOwners { client, cluster in
            for node in cluster.nodes {
                node.onOwnerFrame { _ in .write(.notOwner(epoch: 2), epoch: 2) }
            }
            try await client.allKeys.with(consistency: .quorum).set(key, [1])
            #expect(
                owners.coordinatedRequests(cluster) == [
                    .set(key, value: [1], .bytes, .never, .quorum, retrying: nil)
                ])
        }
    }

    @Test("a node coordinates the calls for a partition in its joint phase (M2)")
    func jointPartition() async throws {
        try await owners.withOwners { client, cluster in
            var draft = TopologyDraft(cluster.topology(epoch: 1, replicas: 3))
            draft.replicas = 2
            draft.replan()
            draft = TopologyDraft(draft.build())
            let move = PartitionMove(source: cluster.nodes[0].id, destination: nil)
            draft.begin(move, of: Partition(of: key))
            try await announce(draft.build(), by: cluster.nodes[0], to: client)
            try await client.allKeys.with(consistency: .quorum).set(key, [1])
            _ = try await client.stringsByKey.with(consistency: .quorum).get(key)
            #expect(owners.coordinatedRequests(cluster).count == 2)
            #expect(cluster.nodes.flatMap(owners.frames).isEmpty)
            _ = try await client.strings.with(consistency: .quorum).get("other")
            let sent = cluster.nodes.flatMap(\.ownerFrames.all).map(\.body)
            #expect(sent.contains(.read("other", wantsValue: true)), "other partitions stay direct")
        }
    }

    @Test("a read's later requests carry the epoch by which it was routed (M1)")
    func routedEpoch() async throws {
        try await owners.withOwners { client, cluster in
            let nodes = owners.ownersInOrder(cluster)
            nodes[0].onOwnerFrame { _ in .noReply }
            async let entry = client.stringsByKey.with(consistency: .quorum).get(FanOutTests.key)
            await nodes[0].ownerFrames.first {
                $0.contains { $0.body == .read(FanOutTests.key, wantsValue: true) }
            }
            try await announce(cluster.topology(epoch: 2, replicas: 3), by: nodes[1], to: client)
            nodes[0].closeConnections()
            _ = try await entry
            #expect(owners.frames(nodes[2]).map(\.header.epoch) == [1])
        }
    }

    @Test("a stream of new epochs causes at most ten topology requests per second")
    func refreshRate() async throws {
        try await owners.withOwners { client, cluster in
            let fetches = Journal<Void>()
            for node in cluster.nodes {
                node.onOwnerFrame { _ in .write(.accepted, epoch: 1 << 40) }
                node.onRequest { _ in
                    fetches.add(())
                    let epoch = UInt64(1 + fetches.all.count)
                    return .reply(.topology(cluster.topology(epoch: epoch, replicas: 3)))
                }
            }
            let start = SystemClock.instant()
            while fetches.all.count < 6 {
                try await client.allKeys.with(consistency: .all).set(key, [1])
            }
            #expect(SystemClock.instant() - start >= .milliseconds(400))
        }
    }

    @Test("a leaving member coordinates no new call")
    func leavingMember() async throws {
        let cluster = try FakeCluster(2, replicas: 2)
        defer { cluster.stop() }
        var members = cluster.nodes.map(\.member)
        members[0].state = .leaving
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            for seed in cluster.seeds { _ = try await client.settings(of: seed) }
            try await announce(try topology(2, members), by: cluster.nodes[0], to: client)
            for _ in 0..<20 {
                let text = try await client.stringsByKey.get(key)
                let settings = try await client.settings()
                #expect(text == "n2" && settings.map(\.value) == ["n2"])
            }
        }
    }

    @Test("an idle client follows the cluster when its only seed leaves")
    func seedLeaves() async throws {
        let cluster = try FakeCluster(2)
        defer { cluster.stop() }
        let seed = cluster.nodes[0]
        let successor = cluster.nodes[1]
        let last = try topology(9, [successor.member])
        seed.onRequest(FakeCluster.script(seed, try topology(1, [seed.member])))
        successor.onRequest(FakeCluster.script(successor, last))
        try await withGrepvineClient(.untimed(seeds: [seed.address])) { client in
            let first = try await client.stringsByKey.get(key)
            #expect(first == "n1")
            seed.announce(last)
            await seed.closed.count(1)
            let text = try await client.stringsByKey.get(key)
            let settings = try await client.settings()
            #expect(text == "n2" && settings.map(\.value) == ["n2"])
            #expect(seed.hellos.all.count == 1)
        }
    }

    @Test("the connection to a former member stays open until its grep has ended")
    func grepAtFormerMember() async throws {
        let cluster = try FakeCluster(2)
        defer { cluster.stop() }
        let seed = cluster.nodes[0]
        let successor = cluster.nodes[1]
        let batches = Journal<Void>()
        seed.onRequest { _ in
            batches.add(())
            let number = batches.all.count
            let hit = GrepHit(
                key: GrepvineKey("doc-\(number)"), version: FakeCluster.version, matchingLines: 1)
            return .reply(
                .hits(GrepBatch(stream: 5, hits: [hit], summary: number == 4 ? GrepSummary() : nil))
            )
        }
        try await withGrepvineClient(.untimed(seeds: [seed.address])) { client in
            var events = client.strings.grep(GrepQuery("x")).makeAsyncIterator()
            _ = try await events.next()
            await batches.count(2)
            seed.announce(try topology(9, [successor.member]))
            await successor.hellos.count(1)
            for _ in 0..<3 { _ = try await client.members() }
            var remaining = 0
            while try await events.next() != nil { remaining += 1 }
            #expect(remaining == 4)
            await seed.closed.count(1)
        }
    }
}
