import GrepvineClient
import GrepvineTransport
import Testing

/// Three scripted owners and a client that coordinates by itself.
@Suite("Fan-out", .timeLimit(.minutes(1)))
struct FanOutTests {
    static let key = Key("grape")

    static func version(_ clock: UInt64) -> Version {
        Version(clock: HybridClock(rawValue: clock), origin: 5)
    }

    static func answer(_ clock: UInt64, _ value: String, whole: Bool) -> ReplicaReadReply {
        let record = Record(key: key, version: version(clock), value: Array(value.utf8))
        return ReplicaReadReply(record, at: SystemClock.wall(), withValue: whole)
    }

    /// Reads find `value`, writes are taken.
    static func owner(_ clock: UInt64, _ value: String) -> FakeNode.OwnerScript {
        { body in
            switch body {
            case .read(_, let wantsValue): .read(answer(clock, value, whole: wantsValue))
            case .write: .write(.accepted)
            }
        }
    }

    /// Three owners of every key, and a client that is connected to all of them. Unless a test
    /// says otherwise the client waits for slow owners, so that a busy machine changes nothing.
    func withOwners(
        greeting: FakeNode.Greeting = .welcome(), hedges: Bool = false,
        patience: Duration = .seconds(50), maxInFlight: Int = 1024,
        _ body: (Client, FakeCluster) async throws -> Void
    ) async throws {
        let cluster = try FakeCluster(3, replicas: 3)
        defer { cluster.stop() }
        for node in cluster.nodes {
            node.onHello(greeting)
            node.onOwnerFrame(Self.owner(10, "purple"))
        }
        var configuration = ClientConfiguration(seeds: cluster.seeds)
        (configuration.hedgesReads, configuration.ownerTimeout) = (hedges, patience)
        configuration.timeout = .seconds(30)
        configuration.maxInFlight = maxInFlight
        try await withClient(configuration) { client in
            // Dials the owners; from then on the client may coordinate.
            for owner in 0..<3 {
                _ = try await client.get(cluster.key(ownedBy: owner), consistency: .quorum)
            }
            for node in cluster.nodes { await node.hellos.count(1) }
            // A connection counts once its welcome is read, which is before any later answer.
            for node in cluster.nodes { _ = try await client.settings(of: node.address) }
            try await body(client, cluster)
        }
    }

    func preferred(_ cluster: FakeCluster) -> [FakeNode] {
        let first = Int(Partition(of: Self.key).number) % 3
        return (0..<3).map { cluster.nodes[(first + $0) % 3] }
    }

    /// Requests that go through a coordinator, for the key.
    func coordinated(_ cluster: FakeCluster) -> [Request] {
        cluster.nodes.flatMap(\.dataRequests).filter {
            switch $0 {
            case .get(Self.key, _, _), .set(Self.key, _, _, _, _, _): true
            default: false
            }
        }
    }

    func frames(_ node: FakeNode) -> [FakeNode.OwnerFrame] {
        node.ownerFrames.all.filter {
            switch $0.body {
            case .read(let key, _): key == Self.key
            case .write(let record): record.key == Self.key
            }
        }
    }

    @Test("a read of equal owners takes one frame to each owner that the level needs")
    func read() async throws {
        try await withOwners { client, cluster in
            let entry = try await client.get(Self.key, consistency: .quorum)
            #expect(entry?.text == "purple")
            #expect(entry?.version == Self.version(10))
            #expect(entry?.mayBeStale == false)
            let owners = preferred(cluster)
            #expect(frames(owners[0]).map(\.body) == [.read(Self.key, wantsValue: true)])
            #expect(frames(owners[1]).map(\.body) == [.read(Self.key, wantsValue: false)])
            #expect(frames(owners[2]).isEmpty)
            #expect(coordinated(cluster).isEmpty)
        }
    }

    @Test("a write is one record under one version to every owner, and the acks are true (W1)")
    func write() async throws {
        try await withOwners { client, cluster in
            let receipt = try await client.set(
                Self.key, [1, 2], contentType: .json, consistency: .all)
            #expect(receipt.acks == 3 && receipt.owners == 3 && receipt.existed)
            let expected = Record(
                key: Self.key, version: receipt.version, contentType: .json, value: [1, 2])
            for node in cluster.nodes {
                #expect(frames(node).map(\.body) == [.write(expected)])
            }
            let next = try await client.set(Self.key, [3], consistency: .quorum)
            #expect(next.version > receipt.version)
            #expect(next.acks == 2)
            #expect(coordinated(cluster).isEmpty)
        }
    }

    @Test(
        "a write that all owners have answered without deciding it goes on through a coordinator",
        arguments: [WriteCoordinator.Reply.acceptedWhileRecovering, .promised])
    func undecided(_ reply: WriteCoordinator.Reply) async throws {
        try await withOwners { client, cluster in
            for node in preferred(cluster).dropFirst() { node.onOwnerFrame { _ in .write(reply) } }
            let receipt = try await client.set(Self.key, [1], consistency: .quorum)
            #expect(receipt == FakeCluster.receipt)
            guard case .set(_, _, _, _, _, let retried)? = coordinated(cluster).first,
                case .write(let attempt)? = frames(preferred(cluster)[0]).first?.body
            else { throw Failure(.badResponse, "no second attempt") }
            #expect(retried == attempt.version)
        }
    }

    @Test("calls that come together share frames, and no frame has more than a node takes")
    func batches() async throws {
        try await withOwners { client, cluster in
            for node in cluster.nodes { node.onOwnerFrame { _ in .read(.absent()) } }
            let keys = (0..<1000).map { Key("key-\($0)") }
            let sizes = { cluster.nodes.flatMap(\.batches.all) }
            // How many calls one turn finds is up to the scheduler.
            while sizes().max() ?? 0 < 2 {
                _ = try await client.get(keys, consistency: .quorum)
            }
            #expect(sizes().max() ?? 0 <= ClientBatch.maxItems)
        }
    }

    @Test("nodes of an earlier protocol version get a frame for each question")
    func olderNodes() async throws {
        try await withOwners(greeting: .welcome(version: 5)) { client, cluster in
            let entry = try await client.get(Self.key, consistency: .quorum)
            let receipt = try await client.set(Self.key, [1], consistency: .all)
            #expect(entry?.text == "purple" && receipt.acks == 3)
            #expect(cluster.nodes.flatMap(\.batches.all).isEmpty)
        }
    }

    @Test("owners that keep everything in memory send the value in turns")
    func rotation() async throws {
        try await withOwners(greeting: .welcome(keepsAllInMemory: true)) { client, cluster in
            try await withThrowingDiscardingTaskGroup { group in
                for _ in 0..<3 * 256 {
                    group.addTask { _ = try await client.get(Self.key, consistency: .all) }
                }
            }
            for node in cluster.nodes {
                #expect(frames(node).count { $0.body == .read(Self.key, wantsValue: true) } == 256)
            }
        }
    }

    @Test("owners that differ are left to a coordinator, which repairs them (R2)")
    func mismatch() async throws {
        try await withOwners { client, cluster in
            preferred(cluster)[1].onOwnerFrame(Self.owner(11, "green"))
            let entry = try await client.get(Self.key, consistency: .quorum)
            #expect(entry?.text.map { ["n1", "n2", "n3"].contains($0) } == true)
            #expect(coordinated(cluster) == [.get(Self.key, .quorum)])
        }
    }

    @Test("a write below what is stored is written again by a coordinator, above the attempt (W2)")
    func superseded() async throws {
        try await withOwners { client, cluster in
            for node in preferred(cluster).dropFirst() {
                node.onOwnerFrame { _ in .write(.superseded(Self.version(.max >> 1))) }
            }
            let receipt = try await client.set(Self.key, [1], consistency: .quorum)
            #expect(receipt == FakeCluster.receipt)
            #expect(coordinated(cluster).count == 1)
            guard case .write(let attempt)? = frames(preferred(cluster)[0]).first?.body else {
                Issue.record("no attempt")
                return
            }
            let floors = cluster.nodes.flatMap(\.data).map(\.header.clock).filter { $0 > 0 }
            #expect(floors == [attempt.version.clock.rawValue])
        }
    }

    @Test("a write that never took effect, as its owners know later, is written anew (W2)")
    func anew() async throws {
        try await withOwners(patience: .seconds(1)) { client, cluster in
            let owners = preferred(cluster)
            owners[1].onOwnerFrame { _ in .silence }
            owners[2].onOwnerFrame { _ in .write(.superseded(Self.version(.max >> 1))) }
            for node in cluster.nodes {
                node.onRequest { exchange in
                    guard case .set(_, _, _, _, _, _?) = exchange.request else {
                        return .answer(.written(FakeCluster.receipt))
                    }
                    return .answer(.failure(Failure(.conflict, "it never took effect")))
                }
            }
            let receipt = try await client.set(Self.key, [1], consistency: .quorum)
            #expect(receipt == FakeCluster.receipt)
            #expect(coordinated(cluster).count == 2)
        }
    }

    @Test("what an attempt may have left is not denied by the failure that follows (W4)")
    func indefinite() async throws {
        try await withOwners { client, cluster in
            for node in preferred(cluster).dropFirst() {
                node.onOwnerFrame { _ in .write(.overloaded) }
            }
            for node in cluster.nodes {
                node.onRequest { _ in .answer(.failure(Failure(.unavailable, "too few"))) }
            }
            let failure = await thrown {
                try await client.set(Self.key, [1], consistency: .quorum)
            }
            #expect(failure?.code == .unavailable)
            #expect(failure?.isDefinite == false)
        }
    }

    @Test("a refusal by every owner leaves a definite failure definite")
    func definite() async throws {
        try await withOwners { client, cluster in
            for node in cluster.nodes {
                node.onOwnerFrame { _ in .write(.refused(.tooLarge)) }
                node.onRequest { _ in .answer(.failure(Failure(.tooLarge, "9 bytes"))) }
            }
            let failure = await thrown {
                try await client.set(Self.key, [1], consistency: .quorum)
            }
            #expect(failure?.code == .tooLarge)
            #expect(failure?.isDefinite == true)
            #expect(coordinated(cluster).count == 1)
        }
    }

    @Test("with one owner silent the other two answer", arguments: 0..<3)
    func silent(_ place: Int) async throws {
        try await withOwners(hedges: true) { client, cluster in
            preferred(cluster)[place].onOwnerFrame { _ in .silence }
            let entry = try await client.get(Self.key, consistency: .quorum)
            #expect(entry?.version == Self.version(10))
            let receipt = try await client.set(Self.key, [1], consistency: .quorum)
            #expect(receipt.acks == 2)
            #expect(coordinated(cluster).isEmpty)
        }
    }

    @Test("an owner that took a write is told of the one that did not answer (H1)")
    func missed() async throws {
        try await withOwners(patience: .seconds(1)) { client, cluster in
            let owners = preferred(cluster)
            owners[2].onOwnerFrame { _ in .silence }
            let receipt = try await client.set(Self.key, [1], consistency: .quorum)
            let told = await owners[0].missed.count(1)
            let expected = MissedWriteMessage(
                owner: owners[2].id, version: receipt.version, key: Self.key)
            #expect(told == [expected])
            // After a silence that was noticed nobody waits for another.
            owners[1].onOwnerFrame { _ in .write(.overloaded) }
            owners[2].onOwnerFrame(Self.owner(10, "purple"))
            _ = try await client.set(Self.key, [2], consistency: .quorum)
            let again = await owners[0].missed.count(2)
            #expect(again.last?.owner == owners[1].id)
            #expect(owners[1].missed.all.isEmpty && owners[2].missed.all.isEmpty)
        }
    }

    @Test("an owner that falls behind makes no call fail as overloaded while the others have room")
    func fullLink() async throws {
        try await withOwners(maxInFlight: 8) { client, cluster in
            preferred(cluster)[0].onOwnerFrame { _ in .silence }
            for _ in 0..<12 { try await client.set(Self.key, [1], consistency: .quorum) }
            #expect(coordinated(cluster).count == 4)
        }
    }

    @Test("a connection that breaks under a write counts as silence of its owner")
    func broken() async throws {
        try await withOwners { client, cluster in
            preferred(cluster)[0].onOwnerFrame { _ in .close }
            let receipt = try await client.set(Self.key, [1], consistency: .quorum)
            #expect(receipt.acks == 2)
            #expect(coordinated(cluster).isEmpty)
        }
    }

    @Test("too few answers send the call through a coordinator that is not silent")
    func twoSilent() async throws {
        try await withOwners(patience: .seconds(1)) { client, cluster in
            let owners = preferred(cluster)
            for node in owners[...1] {
                node.onOwnerFrame { _ in .silence }
                node.onRequest { $0.isTopology ? .close : .hold }
            }
            let text = try await client.get(Self.key, consistency: .quorum)?.text
            #expect(text == owners[2].name)
        }
    }

    @Test("an owner that is none any more sends the client for the new topology (P4)")
    func notOwner() async throws {
        try await withOwners { client, cluster in
            let new = cluster.topology(epoch: 2, replicas: 3, shift: 1)
            for node in cluster.nodes { node.onRequest(FakeCluster.script(node, new)) }
            preferred(cluster)[0].onOwnerFrame { _ in .read(nil, epoch: 2) }
            let text = try await client.get(Self.key, consistency: .quorum)?.text
            // Coordinated by the first owner in the new topology.
            #expect(text == preferred(cluster)[1].name)
            let epochs = cluster.nodes.flatMap(\.data).filter {
                $0.request == .get(Self.key, .quorum)
            }.map(\.header.epoch)
            #expect(epochs == [2])
        }
    }
}
