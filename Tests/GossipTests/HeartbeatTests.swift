import GrepvineDistCore
import Testing

@testable import GrepvineGossip

@Suite("Heartbeats")
struct HeartbeatTests {
    private static let envelope = GossipDatagramFraming(cluster: "garden")

    static let corpus: [Heartbeat] = [
        .ping(
            sender: NodeID(high: .max, low: 1), nonce: .max, target: .max, digest: 0x0102_0304),
        .ping(
            sender: NodeID(high: 1, low: 2), nonce: 7,
            target: Heartbeat.shortID(of: NodeID(high: 1, low: 1), in: .none), digest: 0),
        .ack(nonce: 1, digest: .max), .ack(nonce: .max, digest: 0),
    ]

    @Test("a ping round-trips in 46 bytes and an ack in 26", arguments: corpus)
    func roundTrip(_ heartbeat: Heartbeat) {
        let bytes = Self.envelope.wrap(heartbeat)
        #expect(Self.envelope.unwrap(bytes[...]) == .heartbeat(heartbeat))
        let isPing = if case .ping = heartbeat { true } else { false }
        #expect(bytes.count == (isPing ? 46 : 26))
        #expect(GossipDatagramFraming.format(of: bytes[...]) == .heartbeat)
    }

    @Test(
        "a truncated, extended, corrupted or foreign-cluster heartbeat is rejected",
        arguments: corpus)
    func corruption(_ heartbeat: Heartbeat) {
        let bytes = Self.envelope.wrap(heartbeat)
        for count in bytes.indices { #expect(Self.envelope.unwrap(bytes[..<count]) == .corrupt) }
        #expect(Self.envelope.unwrap((bytes + [0])[...]) == .corrupt)
        for index in bytes.indices {
            for mask in [UInt8(0x01), 0x80, 0xff] {
                var corrupted = bytes
                corrupted[index] ^= mask
                #expect(Self.envelope.unwrap(corrupted[...]) == .corrupt)
            }
        }
        #expect(GossipDatagramFraming(cluster: "orchard").unwrap(bytes[...]) == .corrupt)
    }

    @Test("a heartbeat with trailing bytes is rejected despite a valid checksum", arguments: corpus)
    func trailing(_ heartbeat: Heartbeat) {
        var content = Array(Self.envelope.wrap(heartbeat).dropLast(4))
        content.append(0)
        #expect(Self.envelope.unwrap(Self.withChecksum(content)[...]) == .corrupt)
    }

    @Test("an idle cluster sends only one ping and one ack per node per second (S5)")
    func steadyState() {
        var network = TestNetwork(seed: 3)
        network.form(8)
        network.run(for: .seconds(30))
        func bytes() -> Int {
            network.nodes.values.reduce(0) { sum, node in
                sum + node.statistics.sent.counts.reduce(0) { $0 + $1.bytes }
            }
        }
        let before = bytes()
        network.run(for: .seconds(100))
        #expect(bytes() - before <= (46 + 26) * 101 * 8)
    }

    @Test("only the target of a ping replies, and its ack echoes the nonce")
    func onlyTargetReplies() {
        var network = TestNetwork(seed: 4)
        network.form(2)
        network.run(for: .seconds(20))
        let envelope = GossipDatagramFraming(cluster: "test")
        for (target, replyCount) in [(0, 1), (1, 0), (5, 0)] {
            let ping = Heartbeat.ping(
                sender: TestNetwork.id(1), nonce: 77,
                target: Heartbeat.shortID(of: TestNetwork.id(target), in: TestNetwork.clusterID),
                digest: 0)
            network.with(0) { node, now, effects in
                node.receive(
                    envelope.wrap(ping), from: TestNetwork.address(1), now: now, into: &effects)
                let sent = effects.compactMap { effect -> Heartbeat? in
                    guard case .send(let bytes, TestNetwork.address(1)) = effect,
                        case .heartbeat(let heartbeat) = envelope.unwrap(bytes[...])
                    else { return nil }
                    return heartbeat
                }
                #expect(sent.count == replyCount)
                for case .ack(let nonce, _) in sent { #expect(nonce == 77) }
                effects = []
            }
        }
    }

    @Test("a forged ack does not keep a crashed member alive")
    func forgedAck() {
        var network = TestNetwork(seed: 5)
        network.form(3)
        network.run(for: .seconds(20))
        network.crash(2)
        let envelope = GossipDatagramFraming(cluster: "test")
        for second in 0..<30 {
            network.run(for: .seconds(1))
            let ack = Heartbeat.ack(nonce: UInt64(second), digest: 0)
            for index in 0..<2 {
                network.with(index) { node, now, effects in
                    node.receive(
                        envelope.wrap(ack), from: TestNetwork.address(2), now: now, into: &effects)
                }
            }
        }
        #expect((0..<2).allSatisfy { network.liveness(of: 2, at: $0) == .dead })
    }

    /// Returns a heartbeat with bytes changed, removed or inserted, usually with a valid checksum.
    static func mutated(_ generator: inout SeededGenerator) -> [UInt8] {
        var content = Array(
            envelope.wrap(corpus[Int.random(in: 0..<corpus.count, using: &generator)]).dropLast(4))
        for _ in 0..<Int.random(in: 0...3, using: &generator) where content.count > 5 {
            let index = Int.random(in: 5..<content.count, using: &generator)
            switch Int.random(in: 0..<5, using: &generator) {
            case 0: content.removeSubrange(index...)
            case 1: content.insert(UInt8.random(in: .min ... .max, using: &generator), at: index)
            default: content[index] = UInt8.random(in: .min ... .max, using: &generator)
            }
        }
        return Int.random(in: 0..<8, using: &generator) == 0 ? content : withChecksum(content)
    }

    private static func withChecksum(_ content: [UInt8]) -> [UInt8] {
        var writer = ByteWriter()
        writer.write(raw: content)
        writer.write(DatagramChecksum.checksum((Array("garden".utf8) + content)[...]))
        return writer.bytes
    }
}
