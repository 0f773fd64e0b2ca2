import GrepvineDistCore
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import NodeTestSupport

@Suite("When memory is full")
struct FullMemoryTests {
    private static let question = "GET /readyz HTTP/1.1\r\nHost: x\r\n\r\n"

    @Test("the log says so once a minute, and /readyz while it lasts; reads go on (E1)")
    func told() throws {
        let test = TestNode { $0.limits.maxMemory = 4 << 20 }
        let face = TestFace(test)
        let value = String(repeating: "v", count: 50_000)
        var written = 0
        while written < 1000, face.call("SET", "k\(written)", value) == "+OK\r\n" { written += 1 }
        try #require(written < 1000)
        var lines = 0
        for _ in 0..<150 {
            #expect(face.call("SET", "more", value).hasPrefix("-OOM "))
            test.advance(.seconds(1))
            lines += test.effects.count {
                guard case .log(let event) = $0, event.name == "memory-full" else { return false }
                return event.level == .warning && event.fields.contains { $0.name == "hint" }
            }
        }
        #expect(lines == 3)
        let session = TestHTTP(test)
        #expect(session.send(Self.question).contains("ok, but memory is full"))
        #expect(try face.value("GET k0").text == value)
        for key in 0..<10 { _ = face.call("DEL", "k\(key)") }
        test.advance(.seconds(15))
        #expect(!session.send(Self.question).contains("memory"))
    }

    @Test("an owner that has no room is left in peace, and is not taken for slow (E1)")
    func leftInPeace() throws {
        let test = TestNode { $0.seeds = [Address(host: "h2", port: 1)] }
        let others = (2...3).map { NodeID(high: $0, low: $0) }
        let members = ([test.node.id] + others).map { id in
            Member(
                id: id, name: "n\(id.high)", address: Address(host: "h\(id.high)", port: 1),
                bootEpoch: 7)
        }
        let topology = Topology.initial(
            cluster: "grepvine", clusterID: NodeID(high: 9, low: 9), members: members, replicas: 3)
        test.node.adopt(topology)
        for other in others { test.node.handle(.linkUp(other), at: test.now) }
        test.learnTime()
        _ = Self.writes(of: test)
        test.node.effects = []
        let id = RequestID(session: 1, number: 2)
        test.node.handle(
            .request(.set("k", value: [1], .bytes, .never, .quorum), id, deadline: nil),
            at: test.now)
        for (peer, number) in Self.writes(of: test) {
            let reply: WriteCoordinator.Reply = peer == others[0] ? .accepted : .overloaded
            let header = FrameHeader(kind: PeerMessageKind.writeReply.rawValue, requestID: number)
            WriteReplyMessage(reply).encoded().withUnsafeBytes {
                test.node.handle(.frame(header, body: $0, from: peer), at: test.now)
            }
        }
        let isAnswered = test.effects.contains {
            if case .reply(.written, id) = $0 { true } else { false }
        }
        #expect(isAnswered)
        var again = 0
        for _ in 0..<50 {
            test.advance(.milliseconds(100))
            again += Self.writes(of: test).count
        }
        // As a hint, after a pause, and not every half second.
        #expect((1...4).contains(again))
        let slow = test.effects.contains {
            if case .log(let event) = $0 { event.name == "peer-slow" } else { false }
        }
        #expect(!slow)
    }

    /// Frames with writes for others since the last call.
    private static func writes(of test: TestNode) -> [(NodeID, UInt64)] {
        var found: [(NodeID, UInt64)] = []
        for peer in test.node.peers.all {
            peer.outbox.drain { bytes in
                var rest = bytes
                while case .frame(let header, _, let length) = FrameDecoder().decode(rest) {
                    if header.kind == PeerMessageKind.write.rawValue {
                        found.append((peer.id, header.requestID))
                    }
                    rest = UnsafeRawBufferPointer(rebasing: rest[length...])
                }
            }
        }
        return found
    }
}
