import GrepvineDistCore
import GrepvineSimulation
import GrepvineStorage
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineQueries
@testable import NodeTestSupport

@Suite("A coordinator that does not own the key")
struct NonOwnerCoordinatorTests {
    private struct Frame {
        let peer: NodeID
        let header: FrameHeader
        let body: [UInt8]
    }

    private static let epoch: UInt64 = 5
    private static let owners = [2, 3, 4].map { NodeID(high: $0, low: $0) }
    private static let old = GrepvineVersion(
        clock: HybridTimestamp(TestNode.start + .seconds(-1)), origin: 5)

    private let test: TestNode

    /// Stores `k` on a single node, then moves all partitions to three connected peers.
    init() {
        test = TestNode()
        _ = TestRedisClient(test).call("SET", "k", "mine")
        test.node.context.route(by: Self.topology(Self.epoch))
        test.node.context.updatePeers()
        for owner in Self.owners { test.node.handle(.linkUp(owner), at: test.now) }
        test.takeItems()
    }

    private static func topology(
        _ epoch: UInt64, order: [UInt16] = [1, 2, 3], clusterID: NodeID = NodeID(high: 9, low: 9)
    ) -> Topology? {
        let members = ([NodeID(high: 1, low: 1)] + owners).map { id in
            Member(
                id: id, name: "n\(id.high)", address: GrepvineAddress(host: "h\(id.high)", port: 1),
                bootEpoch: 7)
        }
        return Topology(
            cluster: "grepvine", clusterID: clusterID, epoch: epoch, replicas: 3,
            members: members, ownerTable: (0..<Partition.count).flatMap { _ in order })
    }

    /// Returns the frames of `kinds` sent since the last call and discards all others.
    private func sent(_ kinds: PeerMessageKind...) -> [Frame] {
        var found: [Frame] = []
        for peer in test.node.peers.all {
            peer.outbox.drain { bytes in
                var rest = bytes
                while case .frame(let header, let body, let length) = FrameDecoder().decode(rest) {
                    if kinds.contains(where: { $0.rawValue == header.kind }) {
                        found.append(Frame(peer: peer.id, header: header, body: Array(body)))
                    }
                    rest = UnsafeRawBufferPointer(rebasing: rest[length...])
                }
            }
        }
        return found
    }

    private func receive(
        _ kind: PeerMessageKind, _ number: UInt64, _ body: [UInt8], from peer: NodeID,
        epoch: UInt64 = Self.epoch
    ) {
        let header = FrameHeader(kind: kind.rawValue, requestID: number, epoch: epoch)
        body.withUnsafeBytes {
            test.node.handle(.frame(header, body: $0, from: peer), at: test.now)
        }
    }

    /// Replies to a read as an owner on which each key's value is the key itself.
    private func answer(_ read: SentItems.Read) {
        let record = Record(key: read.key, version: Self.old, value: read.key.bytes)
        let answer = ReplicaReadReply(record, at: TestNode.start, withValue: read.wantsValue)
        test.answer(read: read.id, with: answer, from: read.peer)
    }

    private func receipt(of id: RequestID) -> GrepvineWriteReceipt? {
        for case .reply(.written(let receipt), id) in test.node.effects { return receipt }
        return nil
    }

    @Test(
        "a write sends the same record to all three owners and needs two acks (W1, H1)",
        arguments: [false, true])
    func write(isDelete: Bool) throws {
        let id = RequestID(session: 1, number: 2)
        // At QUORUM, only a retried delete is a plain write.
        let version = GrepvineVersion(clock: HybridTimestamp(TestNode.start), origin: 6)
        let request: Request =
            isDelete
            ? .delete("k", .quorum, retrying: version)
            : .set("k", value: [1], .bytes, .never, .quorum)
        test.node.handle(.request(request, id, deadline: nil), at: test.now)
        // A delete first reads the key to see whether it exists.
        for read in isDelete ? test.takeItems().reads : [] {
            let record = Record(key: "k", version: Self.old, value: [1])
            let reply = ReplicaReadReply(record, at: TestNode.start, withValue: true)
            test.answer(read: read.id, with: reply, from: read.peer)
        }
        let writes = test.takeItems().writes
        try #require(writes.map(\.peer) == Self.owners)
        #expect(Set(writes.map(\.record)).count == 1)
        let ack = WriteCoordinator.Reply.accepted
        test.answer(write: writes[0].id, with: ack, from: writes[0].peer)
        #expect(receipt(of: id) == nil)
        test.answer(write: writes[1].id, with: ack, from: writes[1].peer)
        let written = try #require(receipt(of: id))
        #expect(written.acks == 2 && written.owners == 3)
        #expect(written.version > Self.old)
        // The third owner never replies, so the coordinator stores a hint for it.
        test.advance(.seconds(6))
        #expect(test.node.pendingWork.hints == 1)
    }

    /// Delivers the topology of the next epoch, in which every preference list has changed.
    private func receiveNextTopology() throws {
        let topology = try #require(Self.topology(Self.epoch + 1, order: [3, 2, 1]))
        receive(.topology, 1, TopologyMessage(topology).encoded(), from: Self.owners[0])
    }

    @Test("a write that the owners reject for its epoch is sent again in the next one (M1)")
    func reroutedWrite() throws {
        let id = RequestID(session: 1, number: 2)
        let request = Request.set("k", value: [1], .bytes, .never, .quorum)
        test.node.handle(.request(request, id, deadline: nil), at: test.now)
        let first = test.takeItems().writes
        try #require(first.count == 3)
        let ack = WriteCoordinator.Reply.accepted
        let rejection = WriteCoordinator.Reply.notOwner(epoch: Self.epoch + 1)
        for (write, reply) in zip(first, [ack, rejection, rejection]) {
            test.answer(write: write.id, with: reply, from: write.peer)
        }
        #expect(!test.effects.contains { if case .reply(_, id) = $0 { true } else { false } })
        try receiveNextTopology()
        let second = test.takeItems().writes
        try #require(second.map(\.record) == first.map(\.record))
        #expect(second.allSatisfy { $0.epoch == Self.epoch + 1 })
        for write in [first[0], second[1]] {
            test.answer(write: write.id, with: ack, from: write.peer)
        }
        #expect(receipt(of: id) == nil, "an ack from the old epoch does not count")
        test.answer(write: second[2].id, with: ack, from: second[2].peer)
        #expect(receipt(of: id)?.acks == 2)
    }

    @Test("a read that the owners reject for its epoch starts again in the next one (M1)")
    func reroutedRead() throws {
        let client = TestRedisClient(test)
        let command = TestRedisClient.command(["MGET", "a", "b"])
        #expect(client.send(command) == "")
        for read in test.takeItems().reads {
            test.answer(read: read.id, with: nil, from: read.peer)
        }
        #expect(client.proceed() + client.proceed() == "")
        try receiveNextTopology()
        let reads = test.takeItems().reads
        #expect(reads.map(\.epoch) == Array(repeating: Self.epoch + 1, count: 4))
        for read in reads { answer(read) }
        for read in test.takeItems().reads { answer(read) }
        #expect(client.proceed() == "*2\r\n$1\r\na\r\n$1\r\nb\r\n")
    }

    @Test("a former owner rejects reads and writes and reports its epoch (P4)")
    func formerOwner() throws {
        #expect(test.node.store.statistics.liveKeys == 1)
        let peer = Self.owners[0]
        let key: GrepvineKey = "k"
        test.receive(read: key, wantsValue: true, from: peer)
        let answer = try #require(sent(.readBatchReply).first)
        let isNotOwner = answer.body.withUnsafeBytes { bytes in
            var reader = BatchFrameReader(bytes)
            return if case .notOwner? = ReadReplyItem(from: &reader)?.answer { true } else { false }
        }
        #expect(isNotOwner && answer.header.epoch == Self.epoch)
        test.receive(write: Record(key: key, version: Self.old, value: [1]), from: peer)
        #expect(test.takeItems().writeReplies == [.notOwner(epoch: Self.epoch)])
        // The node reads from an owner for its own clients, even at level ONE.
        let client = TestRedisClient(test)
        #expect(client.call("CONSISTENCY", "ONE") == "+OK\r\n")
        #expect(client.call("GET", "k") == "")
        #expect(test.takeItems().reads.count == 1)
    }

    @Test("a topology is replaced only by one with a higher epoch (P4)")
    func topologies() throws {
        for epoch in [4, 6, 5] as [UInt64] {
            let topology = try #require(Self.topology(epoch))
            let body = TopologyMessage(topology).encoded()
            receive(.topology, epoch, body, from: Self.owners[0])
        }
        #expect(test.topology?.epoch == 6)
    }

    @Test("a newer topology that was refused is requested again only after the retry interval (P4)")
    func refusedTopology() throws {
        let foreign = try #require(Self.topology(6, clusterID: NodeID(high: 8, low: 8)))
        let body = TopologyMessage(foreign).encoded()
        for _ in 0..<2 {
            test.advance(test.node.context.timeouts.retry)
            for number in 1...UInt64(3) {
                receive(.topology, number, body, from: Self.owners[0], epoch: foreign.epoch)
            }
            #expect(sent(.topologyPull).count == 1)
        }
        #expect(test.topology?.epoch == Self.epoch)
    }

    @Test(
        "DBSIZE retries on another owner after a disconnect or a timeout", arguments: [false, true])
    func count(isSilent: Bool) throws {
        let client = TestRedisClient(test)
        #expect(client.call("DBSIZE") == "")
        let first = try #require(sent(.keys).first)
        if isSilent {
            test.advance(.milliseconds(600))
        } else {
            test.node.handle(.linkDown(first.peer), at: test.now)
        }
        let second = try #require(sent(.keys).first)
        #expect(second.peer != first.peer)
        receive(
            .keysReply, second.header.requestID, KeyspaceQueryResult(count: 7).encoded(),
            from: second.peer)
        #expect(client.proceed() == ":7\r\n")
    }

    @Test("DBSIZE fails instead of undercounting when no owner replies")
    func noOwnerReachable() throws {
        let client = TestRedisClient(test)
        for owner in Self.owners { test.node.handle(.linkDown(owner), at: test.now) }
        #expect(client.call("DBSIZE").hasPrefix("-"))
        for owner in Self.owners { test.node.handle(.linkUp(owner), at: test.now) }
        #expect(client.call("DBSIZE") == "")
        test.advance(.seconds(7))
        #expect(client.proceed().hasPrefix("-"), "no owner replied before the deadline")
        #expect(test.node.pendingWork.keyspaceQueries == 0)
    }

    @Test("a long pipeline on one key does not leave a batch open")
    func pipeline() throws {
        let client = TestRedisClient(test)
        let commands = Array(repeating: TestRedisClient.command(["INCR", "k"]), count: 1100)
        #expect(client.send(commands.flatMap(\.self)) == "")
        let waits = test.node.isBatching
        #expect(!waits)
        #expect(client.unread > 0, "the number of pending commands is limited")
    }

    @Test("MGET reads all keys concurrently and replies in key order")
    func batch() throws {
        let keys = (0..<50).map { "key \($0)" }
        let client = TestRedisClient(test)
        #expect(client.send(TestRedisClient.command(["MGET"] + keys)) == "")
        let reads = test.takeItems().reads
        #expect(reads.count == 2 * keys.count, "two owners are a quorum")
        for read in reads.reversed() { answer(read) }
        #expect(client.proceed() == "", "a second read shows that the values belong together")
        for read in test.takeItems().reads { answer(read) }
        // An array of bulk strings has the same encoding as a command.
        #expect(client.proceed() == String(decoding: TestRedisClient.command(keys), as: UTF8.self))
    }
}
