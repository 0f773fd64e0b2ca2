import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineFrontends
@testable import NodeTestSupport

/// Clients of one of two owners of everything. The other one answers when it is told to.
@Suite("Large answers and commands")
struct BackpressureTests {
    private static let other = NodeID(high: 2, low: 2)
    private static let keys = (0..<150).map { "big\($0)" }

    /// What each question to the other owner was about.
    private final class Asked {
        var keys: [UInt64: Key] = [:]
    }

    private let test: TestNode
    private let asked = Asked()
    private let face: TestFace
    private let value = String(repeating: "v", count: 100_000)

    init() {
        test = TestNode {
            $0.replicas = 2
            $0.limits.maxPeerOutputBytes = 2 << 20
        }
        face = TestFace(test)
        for key in Self.keys { _ = face.call("SET", key, value) }
        let members = [test.node.id, Self.other].map { id in
            Member(id: id, name: "n\(id.high)", address: Address(host: "h\(id.high)", port: 1))
        }
        test.node.context.topology = Topology(
            cluster: "grepvine", clusterID: NodeID(high: 9, low: 9), epoch: 2, replicas: 2,
            members: members, ownerTable: (0..<Partition.count).flatMap { _ in [0, 1] })
        test.node.context.isSoleOwner = false
        test.node.context.updatePeers()
        test.node.handle(.linkUp(Self.other), at: test.now)
        _ = questions(.read)
    }

    /// What the other owner was asked since the last call.
    private func questions(_ kind: PeerMessageKind) -> [UInt64] {
        var found: [UInt64] = []
        for peer in test.node.peers.all {
            peer.outbox.drain { bytes in
                var rest = bytes
                while case .frame(let header, let body, let length) = FrameDecoder().decode(rest) {
                    if header.kind == kind.rawValue { found.append(header.requestID) }
                    if header.kind == PeerMessageKind.read.rawValue,
                        let (_, key) = ReadMessage.decode(body)
                    {
                        asked.keys[header.requestID] = Key(Array(key))
                    }
                    rest = UnsafeRawBufferPointer(rebasing: rest[length...])
                }
            }
        }
        return found
    }

    private func answer(_ kind: PeerMessageKind, _ number: UInt64, _ body: [UInt8]) {
        let header = FrameHeader(kind: kind.rawValue, requestID: number, epoch: 2)
        body.withUnsafeBytes {
            test.node.handle(.frame(header, body: $0, from: Self.other), at: test.now)
        }
    }

    /// The other owner holds the same value.
    private func confirm(_ number: UInt64) throws {
        let key = try #require(asked.keys[number])
        let record = key.bytes.withUnsafeBytes { bytes in
            let hash = test.node.store.hash(of: bytes, partition: Partition(of: key))
            return test.node.store.find(bytes, hash)?.record
        }
        let answer = ReplicaReadReply(try #require(record), at: TestNode.start, withValue: false)
        self.answer(.readReply, number, ReadReplyMessage(answer).encoded())
    }

    private func refuse(_ number: UInt64) {
        answer(.readReply, number, ReadReplyMessage(nil).encoded())
    }

    /// Confirms every read until nothing more is asked for; gives back all that was replied.
    private func settle(_ first: String) throws -> (reply: String, maxLoadSize: Int) {
        var reply = first
        var most = 0
        while case let numbers = questions(.read), !numbers.isEmpty {
            most = max(most, numbers.count)
            for number in numbers { try confirm(number) }
            // The answers leave, and then the next questions are asked.
            reply += face.proceed() + face.proceed()
        }
        return (reply, most)
    }

    @Test("a client gets all that it asks for, and asks the owners for little of it at once (W6)")
    func pipeline() throws {
        let gets = Self.keys.flatMap { TestFace.command(["GET", $0]) }
        let first = face.send(gets + TestFace.command(["PING"]))
        let (reply, most) = try settle(first)
        let expected = String(repeating: "$100000\r\n\(value)\r\n", count: 150) + "+PONG\r\n"
        #expect(reply == expected)
        #expect((2...100).contains(most), "\(most) values of 100 kB at once")
    }

    @Test("the values of one command leave as they come when they are too many to keep (W6)")
    func manyKeys() throws {
        let words = ["MGET"] + Self.keys
        let (reply, most) = try settle(face.send(TestFace.command(words) + Array("PING\r\n".utf8)))
        let expected = String(repeating: "$100000\r\n\(value)\r\n", count: 150)
        #expect(reply == "*150\r\n\(expected)+PONG\r\n")
        #expect((2...100).contains(most), "\(most) values of 100 kB at once")
    }

    @Test("a value that cannot be had ends a reply that has begun, and replaces one that has not")
    func failures() throws {
        let words = ["MGET"] + Self.keys
        #expect(face.send(TestFace.command(words)) == "")
        for number in questions(.read) { refuse(number) }
        #expect(face.proceed() == "")
        let error = face.proceed()
        #expect(error.hasPrefix("-ERR QUORUM needs 2 of 2 replicas, 1 replied"), "\(error)")
        #expect(face.call("PING") == "+PONG\r\n")
        #expect(questions(.read).isEmpty, "no more of its keys are asked for")

        #expect(face.send(TestFace.command(words)) == "")
        for number in questions(.read) { try confirm(number) }
        #expect(face.proceed().hasPrefix("*150\r\n"))
        #expect(face.proceed() == "" && !face.session.isClosing)
        for number in questions(.read) { refuse(number) }
        #expect(face.proceed() == "")
        #expect(face.session.isClosing && face.session.isIdle)
    }

    @Test("who finds no room waits for it instead of being refused (W6)")
    func turns() {
        let large = TestFace.command(["SET", "a", String(repeating: "v", count: 1_100_000)])
        let small = TestFace(test, id: 10)
        #expect(face.send(large) == "")
        let writes = questions(.write)
        #expect(writes.count == 1)
        #expect(small.call("SET", "b", "v") == "")
        #expect(small.session.isThrottled && questions(.write).isEmpty)
        answer(.writeReply, writes[0], WriteReplyMessage(.accepted).encoded())
        #expect(face.proceed() == "+OK\r\n")
        #expect(small.proceed() == "")
        let others = questions(.write)
        #expect(!small.session.isThrottled && others.count == 1)
        answer(.writeReply, others[0], WriteReplyMessage(.accepted).encoded())
        #expect(small.proceed() == "+OK\r\n")
    }
}
