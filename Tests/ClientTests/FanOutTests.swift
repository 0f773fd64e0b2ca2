import Grepvine
import GrepvineTransport
import Testing

/// Tests a client that acts as its own coordinator, against three scripted owners.
@Suite("Fan-out", .timeLimit(.minutes(5)))
struct FanOutTests {
    static let key = GrepvineKey("grape")

    static func version(_ clock: UInt64) -> GrepvineVersion {
        GrepvineVersion(clock: HybridTimestamp(rawValue: clock), origin: 5)
    }

    static func readReply(_ clock: UInt64, _ value: String, withValue: Bool) -> ReplicaReadReply {
        let record = Record(key: key, version: version(clock), value: Array(value.utf8))
        return ReplicaReadReply(record, at: SystemClock.wall(), withValue: withValue)
    }

    /// Returns an owner script that replies to reads with `value` and accepts writes.
    static func owner(_ clock: UInt64, _ value: String) -> FakeNode.OwnerScript {
        { body in
            switch body {
            case .read(_, let wantsValue): .read(readReply(clock, value, withValue: wantsValue))
            case .write: .write(.accepted)
            }
        }
    }

    /// Runs `body` with a client connected to three nodes that each own every key. Hedging is off
    /// and the owner timeout is long by default, so that machine load does not affect the result.
    func withOwners(
        greeting: FakeNode.HandshakeBehaviour = .welcome(), hedges: Bool = false,
        ownerTimeout: Duration = .seconds(240), maxInFlight: Int = 1024,
        _ body: (GrepvineClient, FakeCluster) async throws -> Void
    ) async throws {
        let cluster = try FakeCluster(3, replicas: 3)
        defer { cluster.stop() }
        for node in cluster.nodes {
            node.onHello(greeting)
            node.onOwnerFrame(Self.owner(10, "purple"))
        }
        var configuration = GrepvineClientConfiguration.untimed(seeds: cluster.seeds)
        configuration.hedgesReads = hedges
        configuration.ownerTimeout = ownerTimeout
        configuration.maxInFlight = maxInFlight
        try await withGrepvineClient(configuration) { client in
            // Connect to the owners, which allows the client to coordinate.
            for owner in 0..<3 {
                _ = try await client.stringsByKey.with(consistency: .quorum).get(
                    cluster.key(ownedBy: owner))
            }
            for node in cluster.nodes { await node.hellos.count(1) }
            // A connection is usable once its welcome is read, which precedes any reply.
            for node in cluster.nodes { _ = try await client.settings(of: node.address) }
            try await body(client, cluster)
        }
    }

    func ownersInOrder(_ cluster: FakeCluster) -> [FakeNode] {
        let first = Int(Partition(of: Self.key).number) % 3
        return (0..<3).map { cluster.nodes[(first + $0) % 3] }
    }

    /// Returns the requests for `key` that were sent to a coordinator node.
    func coordinatedRequests(_ cluster: FakeCluster) -> [Request] {
        cluster.nodes.flatMap(\.dataRequests).filter {
            switch $0 {
            case .get(Self.key, _, _, _), .set(Self.key, _, _, _, _, _): true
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

    @Test("a read of agreeing owners sends one frame to each owner that the level requires")
    func read() async throws {
        try await withOwners { client, cluster in
            let entry = try await client.stringsByKey.with(consistency: .quorum).entry(Self.key)
            #expect(entry?.value == "purple")
            #expect(entry?.version == Self.version(10))
            #expect(entry?.mayBeStale == false)
            let owners = ownersInOrder(cluster)
            #expect(frames(owners[0]).map(\.body) == [.read(Self.key, wantsValue: true)])
            #expect(frames(owners[1]).map(\.body) == [.read(Self.key, wantsValue: false)])
            #expect(frames(owners[2]).isEmpty)
            #expect(coordinatedRequests(cluster).isEmpty)
        }
    }

    @Test("a write sends the same record to every owner and reports the actual acks (W1)")
    func write() async throws {
        try await withOwners { client, cluster in
            let documents = client.keyspace(
                of: [UInt8].self, id: GrepvineKey.self, contentType: .json)
            let receipt = try await documents.with(consistency: .all).set(Self.key, [1, 2])
            #expect(receipt.acks == 3 && receipt.owners == 3 && receipt.existed)
            let expected = Record(
                key: Self.key, version: receipt.version, contentType: .json, value: [1, 2])
            for node in cluster.nodes {
                #expect(frames(node).map(\.body) == [.write(expected)])
            }
            let next = try await client.allKeys.with(consistency: .quorum).set(Self.key, [3])
            #expect(next.version > receipt.version)
            #expect(next.acks == 2)
            #expect(coordinatedRequests(cluster).isEmpty)
        }
    }

    @Test(
        "a write that the owners' replies leave undecided is retried through a coordinator",
        arguments: [
            WriteCoordinator.Reply.acceptedWhileRecovering, .acceptedWhileLocked, .promised,
        ])
    func undecided(_ reply: WriteCoordinator.Reply) async throws {
        try await withOwners { client, cluster in
            for node in ownersInOrder(cluster).dropFirst() {
                node.onOwnerFrame { _ in .write(reply) }
            }
            let receipt = try await client.allKeys.with(consistency: .quorum).set(Self.key, [1])
            #expect(receipt == FakeCluster.receipt)
            guard case .set(_, _, _, _, _, let retried)? = coordinatedRequests(cluster).first,
                case .write(let attempt)? = frames(ownersInOrder(cluster)[0]).first?.body
            else { throw GrepvineError.notApplied(.badResponse, "the write was not retried") }
            #expect(retried == attempt.version)
        }
    }

    @Test("concurrent calls are batched, and no batch exceeds the node's item limit")
    func batches() async throws {
        try await withOwners { client, cluster in
            for node in cluster.nodes { node.onOwnerFrame { _ in .read(.absent()) } }
            let keys = (0..<1000).map { GrepvineKey("key-\($0)") }
            let sizes = { cluster.nodes.flatMap(\.batches.all) }
            // Repeat, because scheduling determines how many calls one loop iteration batches.
            while sizes().max() ?? 0 < 2 {
                _ = try await client.stringsByKey.with(consistency: .quorum).get(keys)
            }
            #expect(sizes().max() ?? 0 <= ClientRequestBatcher.maxItems)
        }
    }

    @Test("reads rotate the value request among owners that keep all values in memory")
    func rotation() async throws {
        try await withOwners(greeting: .welcome(keepsAllInMemory: true)) { client, cluster in
            for _ in 0..<3 * 256 {
                _ = try await client.stringsByKey.with(consistency: .all).get(Self.key)
            }
            for node in cluster.nodes {
                #expect(frames(node).count { $0.body == .read(Self.key, wantsValue: true) } == 256)
            }
        }
    }

    @Test("a read of disagreeing owners falls back to a coordinator for read repair (R2)")
    func mismatch() async throws {
        try await withOwners { client, cluster in
            ownersInOrder(cluster)[1].onOwnerFrame(Self.owner(11, "green"))
            let entry = try await client.stringsByKey.with(consistency: .quorum).entry(Self.key)
            #expect(["n1", "n2", "n3"].contains(entry?.value))
            #expect(coordinatedRequests(cluster) == [.get(Self.key, .quorum)])
        }
    }

    @Test("a superseded write is retried through a coordinator, above its first version (W2)")
    func superseded() async throws {
        try await withOwners { client, cluster in
            for node in ownersInOrder(cluster).dropFirst() {
                node.onOwnerFrame { _ in .write(.superseded(Self.version(.max >> 1))) }
            }
            let receipt = try await client.allKeys.with(consistency: .quorum).set(Self.key, [1])
            #expect(receipt == FakeCluster.receipt)
            #expect(coordinatedRequests(cluster).count == 1)
            guard case .write(let attempt)? = frames(ownersInOrder(cluster)[0]).first?.body else {
                Issue.record("no attempt")
                return
            }
            let minClocks = cluster.nodes.flatMap(\.data).map(\.header.clock).filter { $0 > 0 }
            #expect(minClocks == [attempt.version.clock.rawValue])
        }
    }

    @Test("a write that turns out not to have been applied is retried as a new write (W2)")
    func retriedAsNewWrite() async throws {
        try await withOwners(ownerTimeout: .seconds(1)) { client, cluster in
            let owners = ownersInOrder(cluster)
            owners[1].onOwnerFrame { _ in .noReply }
            owners[2].onOwnerFrame { _ in .write(.superseded(Self.version(.max >> 1))) }
            for node in cluster.nodes {
                node.onData { exchange in
                    guard case .set(_, _, _, _, _, _?) = exchange.request else {
                        return .reply(.written(FakeCluster.receipt))
                    }
                    return .reply(
                        .failure(GrepvineError.notApplied(.conflict, "it never took effect")))
                }
            }
            let receipt = try await client.allKeys.with(consistency: .quorum).set(Self.key, [1])
            #expect(receipt == FakeCluster.receipt)
            #expect(coordinatedRequests(cluster).count == 2)
        }
    }

    @Test("a failure is indefinite if an earlier attempt may have been applied (W4)")
    func indefinite() async throws {
        try await withOwners { client, cluster in
            for node in ownersInOrder(cluster).dropFirst() {
                node.onOwnerFrame { _ in .write(.overloaded) }
            }
            for node in cluster.nodes {
                node.onData { _ in
                    .reply(.failure(GrepvineError.notApplied(.unavailable, "too few")))
                }
            }
            let failure = await thrown {
                try await client.allKeys.with(consistency: .quorum).set(Self.key, [1])
            }
            #expect(failure?.code == .unavailable)
            #expect(failure?.isDefinite == false)
        }
    }

    @Test("a failure is indefinite if an owner has stored an attempt that has lost (W4)")
    func indefiniteAfterLostAttempt() async throws {
        try await withOwners { client, cluster in
            for node in ownersInOrder(cluster).dropFirst() {
                node.onOwnerFrame { _ in .write(.promised) }
            }
            for node in cluster.nodes {
                node.onData { exchange in
                    guard case .set(_, _, _, _, _, _?) = exchange.request else {
                        return .reply(.failure(.notApplied(.unavailable, "too few")))
                    }
                    return .reply(.failure(.notApplied(.conflict, "it has lost")))
                }
            }
            let failure = await thrown {
                try await client.allKeys.with(consistency: .quorum).set(Self.key, [1])
            }
            #expect(coordinatedRequests(cluster).count == 2)
            #expect(failure?.code == .unavailable && failure?.isDefinite == false)
        }
    }

    @Test("a failure stays definite if every owner rejected the write")
    func definite() async throws {
        try await withOwners { client, cluster in
            for node in cluster.nodes {
                node.onOwnerFrame { _ in .write(.refused(.tooLarge)) }
                node.onData { _ in
                    .reply(.failure(GrepvineError.notApplied(.tooLarge, "9 bytes")))
                }
            }
            let failure = await thrown {
                try await client.allKeys.with(consistency: .quorum).set(Self.key, [1])
            }
            #expect(failure?.code == .tooLarge)
            #expect(failure?.isDefinite == true)
            #expect(coordinatedRequests(cluster).count == 1)
        }
    }

    @Test("quorum reads and writes succeed with one unresponsive owner", arguments: 0..<3)
    func silent(_ index: Int) async throws {
        try await withOwners(hedges: true) { client, cluster in
            ownersInOrder(cluster)[index].onOwnerFrame { _ in .noReply }
            let entry = try await client.stringsByKey.with(consistency: .quorum).entry(Self.key)
            #expect(entry?.version == Self.version(10))
            let receipt = try await client.allKeys.with(consistency: .quorum).set(Self.key, [1])
            #expect(receipt.acks == 2)
            #expect(coordinatedRequests(cluster).isEmpty)
        }
    }

    @Test("the client reports an unresponsive owner to one that accepted the write (H1)")
    func missed() async throws {
        try await withOwners(ownerTimeout: .seconds(1)) { client, cluster in
            let owners = ownersInOrder(cluster)
            owners[2].onOwnerFrame { _ in .noReply }
            let receipt = try await client.allKeys.with(consistency: .quorum).set(Self.key, [1])
            let reported = await owners[0].missed.count(1)
            let expected = MissedWriteMessage(
                owner: owners[2].id, version: receipt.version, key: Self.key)
            #expect(reported == [expected])
            // An owner that rejects the write as overloaded is reported as well.
            owners[1].onOwnerFrame { _ in .write(.overloaded) }
            owners[2].onOwnerFrame(Self.owner(10, "purple"))
            // The client coordinates writes again once the unresponsive owner has answered.
            _ = try await client.settings(of: owners[2].address)
            _ = try await client.allKeys.with(consistency: .quorum).set(Self.key, [2])
            let again = await owners[0].missed.count(2)
            #expect(again.last?.owner == owners[1].id)
            #expect(owners[1].missed.all.isEmpty && owners[2].missed.all.isEmpty)
        }
    }

    @Test("a full connection to one slow owner does not make calls fail as overloaded")
    func fullLink() async throws {
        try await withOwners(maxInFlight: 8) { client, cluster in
            ownersInOrder(cluster)[0].onOwnerFrame { _ in .noReply }
            for _ in 0..<12 {
                try await client.allKeys.with(consistency: .quorum).set(Self.key, [1])
            }
            #expect(coordinatedRequests(cluster).count == 4)
        }
    }

    @Test("an owner whose connection breaks during a write counts as unresponsive")
    func broken() async throws {
        try await withOwners { client, cluster in
            ownersInOrder(cluster)[0].onOwnerFrame { _ in .close }
            let receipt = try await client.allKeys.with(consistency: .quorum).set(Self.key, [1])
            #expect(receipt.acks == 2)
            #expect(coordinatedRequests(cluster).isEmpty)
        }
    }

    @Test("a call with too few replies falls back to a responsive coordinator")
    func twoSilent() async throws {
        try await withOwners(ownerTimeout: .seconds(1)) { client, cluster in
            let owners = ownersInOrder(cluster)
            for node in owners[...1] {
                node.onOwnerFrame { _ in .noReply }
                node.onRequest { $0.isTopology ? .close : .hold }
            }
            let text = try await client.stringsByKey.with(consistency: .quorum).get(Self.key)
            #expect(text == owners[2].name)
        }
    }

    @Test("a not-owner reply to a replica read makes the client refresh the topology (P4)")
    func notOwner() async throws {
        try await withOwners { client, cluster in
            let new = cluster.topology(epoch: 2, replicas: 3, shift: 1)
            for node in cluster.nodes { node.onRequest(FakeCluster.script(node, new)) }
            ownersInOrder(cluster)[0].onOwnerFrame { _ in .read(nil, epoch: 2) }
            // The call does not wait for the topology: its first owner so far coordinates it.
            let text = try await client.stringsByKey.with(consistency: .quorum).get(Self.key)
            #expect(text == ownersInOrder(cluster)[0].name)
            while try await client.stringsByKey.get(Self.key) != ownersInOrder(cluster)[1].name {
                _ = try await client.stringsByKey.with(consistency: .quorum).get(Self.key)
            }
            #expect(ownersInOrder(cluster)[1].data.last?.header.epoch == 2)
        }
    }
}
