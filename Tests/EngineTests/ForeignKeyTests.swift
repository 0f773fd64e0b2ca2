import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import NodeTestSupport

@Suite("A node that owns nothing of a key")
struct ForeignKeyTests {
    private struct Frame {
        let peer: NodeID
        let header: FrameHeader
        let body: [UInt8]
    }

    private static let epoch: UInt64 = 5
    private static let owners = [2, 3, 4].map { NodeID(high: $0, low: $0) }
    private static let old = Version(clock: HybridClock(TestNode.start + .seconds(-1)), origin: 5)

    private let test: TestNode

    /// It was alone and holds `k`. Now three others own everything, and all are connected.
    init() {
        test = TestNode()
        _ = TestFace(test).call("SET", "k", "mine")
        test.node.context.topology = Self.topology(Self.epoch)
        test.node.context.isSoleOwner = false
        test.node.context.updatePeers()
        for owner in Self.owners { test.node.handle(.linkUp(owner), at: test.now) }
        _ = sent(.write)
    }

    private static func topology(_ epoch: UInt64) -> Topology? {
        let members = ([NodeID(high: 1, low: 1)] + owners).map { id in
            Member(
                id: id, name: "n\(id.high)", address: Address(host: "h\(id.high)", port: 1),
                bootEpoch: 7)
        }
        return Topology(
            cluster: "grepvine", clusterID: NodeID(high: 9, low: 9), epoch: epoch, replicas: 3,
            members: members, ownerTable: (0..<Partition.count).flatMap { _ in [1, 2, 3] })
    }

    /// Frames of one kind that were sent since the last call. Those of other kinds are lost.
    private func sent(_ kind: PeerMessageKind) -> [Frame] {
        var found: [Frame] = []
        for peer in test.node.peers.all {
            peer.outbox.drain { bytes in
                var rest = bytes
                while case .frame(let header, let body, let length) = FrameDecoder().decode(rest) {
                    if header.kind == kind.rawValue {
                        found.append(Frame(peer: peer.id, header: header, body: Array(body)))
                    }
                    rest = UnsafeRawBufferPointer(rebasing: rest[length...])
                }
            }
        }
        return found
    }

    private func receive(
        _ kind: PeerMessageKind, _ number: UInt64, _ body: [UInt8], from peer: NodeID
    ) {
        let header = FrameHeader(kind: kind.rawValue, requestID: number, epoch: Self.epoch)
        body.withUnsafeBytes {
            test.node.handle(.frame(header, body: $0, from: peer), at: test.now)
        }
    }

    /// Answers a read as an owner for which every key has its own name as its value.
    private func answer(_ question: Frame) throws {
        let asked = question.body.withUnsafeBytes { bytes in
            ReadMessage.decode(bytes).map { (key: Array($0.key), wantsValue: $0.wantsValue) }
        }
        let (key, wantsValue) = try #require(asked)
        let record = Record(key: Key(key), version: Self.old, value: key)
        let answer = ReplicaReadReply(record, at: TestNode.start, withValue: wantsValue)
        receive(
            .readReply, question.header.requestID, ReadReplyMessage(answer).encoded(),
            from: question.peer)
    }

    private func receipt(of id: RequestID) -> WriteReceipt? {
        for case .reply(.written(let receipt), id) in test.node.effects { return receipt }
        return nil
    }

    @Test(
        "owners get one record under one version at once, and two of three must ack it (W1, H1)",
        arguments: [false, true])
    func write(isDelete: Bool) throws {
        let id = RequestID(session: 1, number: 2)
        let request: Request =
            isDelete ? .delete("k", .quorum) : .set("k", value: [1], .bytes, .never, .quorum)
        test.node.handle(.request(request, id, deadline: nil), at: test.now)
        // A delete looks first whether there is anything.
        if isDelete { for question in sent(.read) { try answer(question) } }
        let writes = sent(.write)
        try #require(writes.map(\.peer) == Self.owners)
        #expect(Set(writes.map(\.body)).count == 1)
        let ack = WriteReplyMessage(.accepted).encoded()
        receive(.writeReply, writes[0].header.requestID, ack, from: writes[0].peer)
        #expect(receipt(of: id) == nil)
        receive(.writeReply, writes[1].header.requestID, ack, from: writes[1].peer)
        let written = try #require(receipt(of: id))
        #expect(written.acks == 2 && written.owners == 3)
        #expect(written.version > Self.old)
        // The third one never answers, and gets it when it is back.
        test.advance(.seconds(6))
        #expect(test.node.pendingWork.hints == 1)
    }

    @Test("who owns a key no more answers nobody from what it holds, and tells its epoch (P4)")
    func refusal() throws {
        #expect(test.node.store.statistics.liveKeys == 1)
        let peer = Self.owners[0]
        let key: Key = "k"
        receive(.read, 8, ReadMessage.encoded(wantsValue: true, key: key.bytes), from: peer)
        let answer = try #require(sent(.readReply).first)
        #expect(answer.body == ReadReplyMessage(nil).encoded())
        #expect(answer.header.epoch == Self.epoch)
        let record = Record(key: key, version: Self.old, value: [1])
        receive(.write, 9, WriteMessage().encoded(with: record.encoded()), from: peer)
        let refused = try #require(sent(.writeReply).first)
        #expect(refused.body == WriteReplyMessage(.notOwner(epoch: Self.epoch)).encoded())
        // For its own clients it asks an owner, at every level.
        let face = TestFace(test)
        #expect(face.call("CONSISTENCY", "ONE") == "+OK\r\n")
        #expect(face.call("GET", "k") == "")
        #expect(sent(.read).count == 1)
    }

    @Test("a newer topology replaces an older one, never the other way (P4)")
    func topologies() throws {
        for epoch in [4, 6, 5] as [UInt64] {
            let topology = try #require(Self.topology(epoch))
            let body = Response.topology(topology).encoded()
            receive(.topology, epoch, body, from: Self.owners[0])
        }
        #expect(test.topology?.epoch == 6)
    }

    @Test(
        "who does not tell of its keys is passed over at once, or soon", arguments: [false, true])
    func count(isSilent: Bool) throws {
        let face = TestFace(test)
        #expect(face.call("DBSIZE") == "")
        let first = try #require(sent(.keys).first)
        if isSilent {
            test.advance(.milliseconds(600))
        } else {
            test.node.handle(.linkDown(first.peer), at: test.now)
        }
        let second = try #require(sent(.keys).first)
        #expect(second.peer != first.peer)
        receive(
            .keysReply, second.header.requestID, KeysPage(count: 7).encoded(), from: second.peer)
        #expect(face.proceed() == ":7\r\n")
    }

    @Test("nobody left to tell of keys is an error, and no small number")
    func nobody() throws {
        let face = TestFace(test)
        for owner in Self.owners { test.node.handle(.linkDown(owner), at: test.now) }
        #expect(face.call("DBSIZE").hasPrefix("-"))
        for owner in Self.owners { test.node.handle(.linkUp(owner), at: test.now) }
        #expect(face.call("DBSIZE") == "")
        test.advance(.seconds(7))
        #expect(face.proceed().hasPrefix("-"), "all are silent until the time is up")
        #expect(test.node.pendingWork.keyspaceQueries == 0)
    }

    @Test("a long pipeline about one key leaves nothing waiting for more of it")
    func pipeline() throws {
        let face = TestFace(test)
        let commands = Array(repeating: TestFace.command(["INCR", "k"]), count: 1100)
        #expect(face.send(commands.flatMap(\.self)) == "")
        let waits = test.node.isBatching
        #expect(!waits)
        #expect(face.unread > 0, "so many may wait at once")
    }

    @Test("all keys of a batch are asked for at once, and answered in their order")
    func batch() throws {
        let keys = (0..<50).map { "key \($0)" }
        let face = TestFace(test)
        #expect(face.send(TestFace.command(["MGET"] + keys)) == "")
        let questions = sent(.read)
        #expect(questions.count == 2 * keys.count, "two owners are a quorum")
        for question in questions.reversed() { try answer(question) }
        // An array of strings looks like a command.
        #expect(face.proceed() == String(decoding: TestFace.command(keys), as: UTF8.self))
    }
}
