import GrepvineDistCore
import GrepvineSimulation
import GrepvineStorage
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Who decides an eviction")
struct EvictionRoleTests {
    private static let value = String(repeating: "x", count: 4000)

    private func makeCluster(_ policy: NodeEviction = .s3fifo, owners: Int = 3) -> ThreeNodeCluster
    {
        let cluster = ThreeNodeCluster(owners: owners) {
            $0.limits.maxMemory = 2 << 20
            $0.limits.eviction = policy
        }
        cluster.run(for: .seconds(2))
        return cluster
    }

    private func deferring(in cluster: ThreeNodeCluster) -> [Bool] {
        cluster.nodes.map { $0.node.replica.evictionRole.isDeferring }
    }

    private func recordAbsence(of test: TestNode) {
        test.node.withReplica { $0.recordAbsence($1) }
    }

    private func beginPlan(on test: TestNode) throws {
        let old = try #require(test.topology)
        var state = RebalanceState()
        state.plan = RebalancePlan(
            target: old.owners, origin: old.owners, originReplicas: old.replicas,
            originWeights: old.members.map(\.weight), originCopies: old.replicas, moveCount: 1,
            epoch: old.epoch, isRollback: false)
        test.node.context.route(
            by: Topology(
                cluster: old.cluster, clusterID: old.clusterID, epoch: old.epoch,
                replicas: old.replicas, members: old.members, owners: old.owners, rebalance: state))
    }

    @Test(
        "a hit is reported to the other owners, and a miss or a write is not (E2)", .long,
        arguments: [
            ("GET k", true), ("STRLEN k", false), ("MGET k absent", true), ("GET absent", false),
            ("HSET absent f v", false), ("SET k w", false),
        ], [2, 3])
    func reports(command: (line: String, isHit: Bool), owners: Int) {
        let cluster = makeCluster(owners: owners)
        _ = cluster.call([["SET", "k", "v"]])
        let frames = cluster.call([command.line.split(separator: " ").map(String.init)]).frames
        #expect(frames[.readReport] == nil)
        for test in cluster.nodes { test.node.context.readReports.send(test.node.context) }
        let count = cluster.exchange()[.readReport] ?? 0
        #expect(command.isHit ? (owners - 1...2).contains(count) : count == 0)
    }

    @Test("a full cache leaves the writes that an owner has missed to anti-entropy (H1, E1)", .long)
    func staleHints() {
        let cluster = makeCluster()
        cluster.isolated = [2]
        cluster.nodes[0].node.handle(.linkDown(cluster.nodes[2].node.id), at: cluster.nodes[0].now)
        func write(_ keys: Range<Int>) -> Int {
            for key in keys {
                _ = cluster.call([["SET", "k\(key)", Self.value]])
                if key % 50 == 49 { cluster.run(for: .milliseconds(100)) }
            }
            return cluster.nodes[0].node.pendingWork.hints
        }
        #expect(write(0..<100) == 100)
        #expect(write(100..<1000) <= cluster.nodes[0].node.store.liveKeys)
    }

    @Test("a report has a key at most three times, and the next report has it again")
    func repeats() throws {
        let test = makeCluster().nodes[0]
        let key = GrepvineKey("k")
        let known = test.node.topology
        let hash = test.node.store.hash(of: key)
        let topology = try #require(known)
        let buffer = ReadReportBuffer()
        for (reads, size) in [(100, 33), (1, 11)] {
            for _ in 0..<reads { _ = key.bytes.withUnsafeBytes { buffer.recordRead(of: $0, hash) } }
            let sizes = buffer.takeReports(from: test.node.id, in: topology).map(\.count)
            #expect(sizes == [0, size, size])
        }
    }

    @Test(
        "a key that is read at ONE stays, although no time passes (E2)", .long,
        arguments: [NodeEviction.s3fifo, .volatileS3fifo])
    func readAtOne(policy: NodeEviction) {
        let cluster = makeCluster(policy)
        _ = cluster.call([["SET", "popular", "v", "EX", "1000"]])
        let reader = TestRedisClient(cluster.nodes[1])
        _ = reader.call("CONSISTENCY", "ONE")
        for number in 0..<700 {
            _ = reader.call("GET", "popular")
            _ = cluster.call([["SET", "k\(number)", Self.value, "EX", "1000"]])
        }
        #expect(cluster.call([["GET", "popular"], ["GET", "k0"]]).reply == "$1\r\nv\r\n$-1\r\n")
    }

    @Test("a node that was absent evicts nothing, and decides again once it is in sync (E2)", .long)
    func absence() {
        let cluster = makeCluster()
        recordAbsence(of: cluster.nodes[1])
        for number in 0..<700 { _ = cluster.call([["SET", "k\(number)", Self.value]]) }
        let evictions = cluster.nodes[1].node.store.statistics.evictions
        #expect(evictions.unread == 0 && evictions.byPeer > 0)
        #expect(cluster.nodes[1].metrics.overloaded == 0)
        cluster.run(for: .seconds(2))
        #expect(deferring(in: cluster) == [false, false, false])
    }

    @Test("a node that is full of stale values accepts keys without an expiry (E2)", .long)
    func staleValues() {
        let cluster = makeCluster(.volatileS3fifo)
        for number in 0..<1000 {
            cluster.isolated = number < 500 ? [] : [1]
            _ = cluster.call([["SET", "k\(number)", Self.value, "EX", "1000"]])
        }
        cluster.isolated = []
        recordAbsence(of: cluster.nodes[1])
        for number in 0..<60 { _ = cluster.call([["SET", "lasting\(number)", Self.value]]) }
        #expect(cluster.nodes[1].metrics.overloaded == 0)
        #expect(cluster.value(of: "lasting59", at: 1) == Self.value)
    }

    @Test(
        "a node that has missed writes defers, except while partitions move (E2)",
        arguments: [false, true])
    func missedWrites(hasPlan: Bool) throws {
        let cluster = makeCluster()
        let sender = cluster.nodes[0].node.id
        let test = cluster.nodes[1]
        if hasPlan { try beginPlan(on: test) }
        let header = FrameHeader(kind: PeerMessageKind.behind.rawValue, requestID: 0)
        ReplicaBehindMessage(owner: test.node.id, partitions: PartitionSet([Partition(of: "k")]))
            .encoded().withUnsafeBytes {
                test.node.handle(.frame(header, body: $0, from: sender), at: test.now)
            }
        #expect(test.node.replica.partitions.behindCount == 1)
        #expect(deferring(in: cluster) == [false, !hasPlan, false])
    }

    /// Counter-example: Three of six full nodes stop, and A is paused for two seconds. The others
    /// make room only for the partitions that A already owns. If A went on deferring, it would
    /// reject those that move to it until the handover timed out.
    @Test(
        "a node stops deferring when a partition that moves to it does not fit (E2)",
        arguments: [false, true])
    func overflow(isIncoming: Bool) throws {
        let cluster = makeCluster(owners: 2)
        let test = cluster.nodes[isIncoming ? 0 : 1]
        _ = cluster.call([["SET", "k", Self.value]])
        let stored = cluster.nodes[1].node.store.find("k")?.record
        var record = try #require(stored)
        try beginPlan(on: test)
        recordAbsence(of: test)
        var merged = RepairMergeResult()
        for number in 0..<5000 where !merged.isFull {
            record.key = GrepvineKey("k\(number)")
            record.encoded().withUnsafeBytes { bytes in
                let copy = RecordView(start: bytes.baseAddress!)
                test.node.withReplica { $0.mergeCopy(copy, from: .none, &merged, $1) }
            }
        }
        #expect(merged.isFull && deferring(in: cluster) == [isIncoming, !isIncoming, false])
        test.node.maintenance.beginCycle(test.node.context, test.node.replica)
        #expect(deferring(in: cluster) == [false, !isIncoming, false])
    }

    @Test("no node defers if all were absent (E2)")
    func allAbsent() {
        let cluster = makeCluster()
        for test in cluster.nodes { recordAbsence(of: test) }
        #expect(deferring(in: cluster) == [true, true, true])
        cluster.run(for: .milliseconds(400))
        #expect(deferring(in: cluster) == [false, false, false])
    }

    @Test(
        "an owner evicts what a peer lacks, but only down to what that peer could hold (E2)",
        arguments: [(50, 7000, 50), (5000, 7000, 600), (5000, 6400, 0), (5000, 100, 0)])
    func room(missing: Int, used: Int, evicted: Int) throws {
        let bytes = RoomRequestMessage(missingBytes: missing, bytesPerPartition: 640).encoded()
        let decoded = bytes.withUnsafeBytes { RoomRequestMessage(decoding: $0.bytes) }
        #expect(try #require(decoded).bytesToEvict(usedBytes: used, partitions: 10) == evicted)
    }
}
