import GrepvineDistCore
import GrepvineGossip
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Gossip encryption")
struct GossipEncryptionTests {
    @Test(
        "each encryption mode sends and accepts the expected formats (S6)",
        arguments: [
            (NodeGossipEncryption.accept, false, true, true), (.prefer, true, true, true),
            (.require, true, true, false),
        ])
    func modes(
        _ mode: NodeGossipEncryption, _ encrypts: Bool, _ acceptsEncrypted: Bool,
        _ acceptsPlaintext: Bool
    )
        throws
    {
        let node = EncryptedGossipNode(mode, seeds: [EncryptedGossipNode.address])
        let first = try #require(node.takeSent().first)
        #expect((GossipDatagramFraming.format(of: first[...]) == .encrypted) == encrypts)
        #expect(first.count == GossipConfiguration.lan.maxPacketSize)
        node.receive(GossipSender().ping)
        #expect((node.received == 1) == acceptsEncrypted)
        let before = node.received
        node.receive(GossipSender().plaintext(GossipSender.pingMessage))
        #expect((node.received > before) == acceptsPlaintext)
        #expect(node.count(of: .unencrypted) == (acceptsPlaintext ? 0 : 1))
    }

    @Test("a node without keys rejects encrypted datagrams and notifies the sender")
    func keyless() throws {
        let test = TestNode()
        test.node.effects = []
        test.node.handle(
            .datagram(GossipSender().ping, from: EncryptedGossipNode.address), at: test.now)
        #expect(test.node.gossipFilter.count(of: .noKeys) == 1)
        let notices = test.effects.compactMap { effect -> RejectionNotice? in
            guard case .datagram(let bytes, _) = effect else { return nil }
            return RejectionNotice(bytes[...])
        }
        #expect(notices.map(\.reason) == [.noKeys])
    }

    @Test("a datagram with an unknown key is counted, logged and gets only a rejection notice")
    func wrongKey() throws {
        let node = EncryptedGossipNode()
        node.receive(GossipSender(key: 2).ping)
        #expect(node.count(of: .unknownKey) == 1)
        #expect(node.received == 0)
        let replies = node.takeSent()
        #expect(replies.compactMap { RejectionNotice($0[...])?.reason } == [.unknownKey])
        #expect(node.logged.contains { $0.name == "gossip-datagram-rejected" })
        // The sender logs the rejection notice and does not reply to it.
        let other = EncryptedGossipNode(keys: [2], primary: 2)
        other.receive(replies[0])
        #expect(other.test.node.gossipFilter.notices == 1)
        #expect(other.logged.contains { $0.name == "gossip-rejected-by-peer" })
        #expect(other.takeSent() == [])
    }

    @Test("the cluster name is authenticated and another cluster's datagrams are rejected")
    func otherCluster() throws {
        let node = EncryptedGossipNode()
        node.receive(GossipSender(cluster: "vines").ping)
        #expect(node.count(of: .otherCluster) == 1)
        // Overwriting the cluster name with the right one fails authentication.
        var renamed = GossipSender(cluster: "grapevin").ping
        let start = try #require(EncryptedDatagramLayout(renamed)).keyStart - 8
        renamed.replaceSubrange(start..<start + 8, with: Array("grepvine".utf8))
        node.receive(renamed)
        #expect(node.count(of: .forged) == 1)
        #expect(node.received == 0)
    }

    @Test("a datagram with any byte modified is dropped (S6)")
    func forged() {
        let node = EncryptedGossipNode()
        let good = GossipSender().ping
        for index in good.indices {
            var bad = good
            bad[index] ^= 0x40
            node.receive(bad)
        }
        #expect(node.received == 0)
        #expect(node.test.node.gossip.members.count == 1)
        node.receive(good)
        #expect(node.received == 1)
    }

    @Test("a replayed datagram is counted and dropped (S6)")
    func replay() {
        let node = EncryptedGossipNode()
        let sender = GossipSender()
        let pings = (0..<20).map { _ in sender.ping }
        for ping in pings.reversed() { node.receive(ping) }
        #expect(node.received == 20)
        for ping in pings { node.receive(ping) }
        #expect(node.received == 20)
        #expect(node.count(of: .replayed) == 20)
    }

    @Test("a stranger with the same key and ID does not make a member look like a previous boot")
    func stranger() {
        let node = EncryptedGossipNode()
        var sender = GossipSender()
        sender.clusterID = NodeID(high: 8, low: 8)
        node.receive(sender.ping)
        sender.clusterID = node.test.node.gossip.clusterID
        sender.bootEpoch = 40
        node.receive(sender.ping)
        #expect(node.received == 2)
    }

    @Test("only a membership pull is accepted from a previous boot (S1)")
    func previousBoot() {
        let node = EncryptedGossipNode()
        var sender = GossipSender()
        node.receive(sender.ping)
        sender.bootEpoch = 40
        node.receive(sender.ping)
        #expect(node.count(of: .previousBoot) == 1)
        #expect(node.received == 1)
        _ = node.takeSent()
        node.receive(sender.encrypted(.pull(nonce: 3, after: nil), padding: 900))
        #expect(node.received == 2)
        #expect(node.takeSent().count == 1)
    }

    @Test("a node that booted with a clock days ahead is accepted after correcting it (S1)")
    func futureBootEpoch() {
        let node = EncryptedGossipNode()
        var sender = GossipSender()
        let epoch = sender.bootEpoch
        sender.bootEpoch = UInt64(node.test.now.wall.milliseconds) + 3 * 86_400_000
        node.receive(sender.ping)
        sender.bootEpoch = epoch
        node.receive(sender.ping)
        #expect(node.count(of: .previousBoot) == 0)
        #expect(node.received == 2)
    }

    @Test("an unknown sender never receives more bytes than it sent (S6)")
    func amplification() {
        for mode in [NodeGossipEncryption.accept, .prefer, .require] {
            let node = EncryptedGossipNode(mode)
            _ = node.takeSent()
            for key in [UInt8(1), 2] {
                let sender = GossipSender(key: key)
                for padding in [0, 1, 20, 29, 300, 1200] {
                    let pull = GossipMessage.pull(nonce: 3, after: nil)
                    for wire in [
                        sender.encrypted(pull, padding: padding),
                        sender.plaintext(pull, padding: padding),
                        sender.ping, sender.plaintext(GossipSender.pingMessage),
                    ] {
                        node.receive(
                            wire, from: GrepvineAddress(host: "10.0.0.7", port: UInt16(padding + 1))
                        )
                        let replyBytes = node.takeSent().reduce(0) { $0 + $1.count }
                        #expect(replyBytes <= wire.count, "\(mode) \(key) \(padding)")
                    }
                }
            }
        }
    }

    @Test("rejections are all counted, but their log lines and notices are rate-limited")
    func flood() {
        let node = EncryptedGossipNode()
        _ = node.takeSent()
        let sender = GossipSender(key: 2)
        for round in 0..<2000 {
            node.receive(
                sender.ping, from: GrepvineAddress(host: "10.0.0.7", port: UInt16(1 + round % 500)))
        }
        #expect(node.count(of: .unknownKey) == 2000)
        #expect(node.logged.count { $0.name == "gossip-datagram-rejected" } == 64)
        #expect(node.takeSent().count == 64)
        node.advance(.seconds(11))
        node.receive(sender.ping, from: GrepvineAddress(host: "10.0.0.7", port: 1))
        #expect(
            node.logged.last { $0.name == "gossip-datagram-rejected" }?.fields.last?.value
                == .integer(3))
    }

    @Test("nonces are unique and increasing within a boot")
    func nonces() {
        let node = EncryptedGossipNode(seeds: [EncryptedGossipNode.address])
        node.advance(.seconds(120))
        let nonces = node.takeSent().compactMap { EncryptedDatagramLayout($0)?.nonce }
        #expect(nonces.count > 20)
        #expect(Set(nonces).count == nonces.count)
        #expect(nonces == nonces.sorted())
    }
}
