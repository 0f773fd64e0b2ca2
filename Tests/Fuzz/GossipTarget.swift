import GrepvineDistCore
import GrepvineTransport

@testable import GrepvineEngine
@testable import GrepvineGossip
@testable import GrepvineNodeCore
@testable import GrepvineServices
@testable import NodeTestSupport

/// Sends each part to a node that accepts both plaintext and encrypted gossip. The first byte of a
/// part selects how the target frames the rest, so that checksums and tags are valid.
enum GossipTarget: FuzzTarget {
    private enum Framing: UInt8, CaseIterable {
        case none, plaintext, encrypted, heartbeat, stream
    }

    private static let framing = GossipDatagramFraming(cluster: "grepvine")
    private static let sender = NodeID(high: 2, low: 1)

    private static func makeNode() -> EncryptedGossipNode {
        EncryptedGossipNode(.prefer, seeds: [EncryptedGossipNode.address])
    }

    static func run(_ input: FuzzInput) {
        let node = makeNode()
        let vault = GossipSender().vault
        for part in input.parts {
            guard let first = part.first else { continue }
            let body = Array(part.dropFirst())
            switch Framing.allCases[Int(first) % Framing.allCases.count] {
            case .none: node.receive(body)
            case .plaintext: node.receive(framing.wrap(body))
            case .encrypted:
                let framing = GossipDatagramFraming(cluster: "grepvine", isEncrypted: true)
                node.receive(vault.encrypt(framing.wrap(body)))
            case .heartbeat: node.receive(heartbeat(body))
            case .stream:
                let header = FrameHeader(kind: PeerMessageKind.membership.rawValue, requestID: 1)
                body.withUnsafeBytes {
                    node.test.node.handle(.frame(header, body: $0, from: sender), at: node.test.now)
                }
            }
            node.advance(.milliseconds(100))
        }
        node.advance(.milliseconds(Int(input.options) * 10))
    }

    private static func heartbeat(_ body: [UInt8]) -> [UInt8] {
        var writer = ByteWriter()
        writer.write(raw: framing.wrap([UInt8]()).prefix(4))
        writer.write(GossipDatagramFraming.Format.heartbeat.rawValue)
        writer.write(raw: body)
        writer.write(DatagramChecksum.checksum(Array("grepvine".utf8) + writer.bytes[...]))
        return writer.bytes
    }

    static var seeds: [[UInt8]] {
        let recorded = recordedDatagrams()
        let update = MembershipUpdate(
            id: NodeID(high: 3, low: 1), name: "n3",
            address: GrepvineAddress(host: "10.0.0.3", port: 1),
            state: MemberState(bootEpoch: 7, incarnation: 1, liveness: .suspect),
            accusers: [sender],
            versionedMetadata: VersionedMetadata(version: 1, metadata: MemberMetadata()))
        let streams: [GossipStreamMessage] = [
            .probe(nonce: 1), .probeAck(nonce: 1, healthy: true),
            .compare(digests: Array(repeating: 1, count: GossipStreamMessage.buckets)),
            .differ(buckets: 1, entries: [.init(id: sender, fingerprint: 1)]),
            .updates([update], wanted: [sender]),
        ]
        let messages: [GossipMessage] = [
            GossipSender.pingMessage, .pingRequest(nonce: 3, target: sender), .nack(nonce: 1),
            .relayedAck(nonce: 4, healthy: true), .pull(nonce: 5, after: nil), .reject,
            .duplicateNode(nonce: 1, established: true, firstBootEpoch: 1),
        ]
        var stranger = GossipSender()
        stranger.clusterID = NodeID(high: 8, low: 8)
        let summary = GossipMessage.summary(nonce: nil, ClusterSummary(name: "n1", size: 3))
        let others =
            streams.map { [Framing.stream.rawValue] + $0.wireBytes }
            + messages.map { [Framing.encrypted.rawValue] + GossipSender().body($0) }
            + [[Framing.encrypted.rawValue] + stranger.body(summary)]
            + [[Framing.none.rawValue] + GossipSender().ping]
        return [FuzzInput.seed(200, recorded)] + recorded.map { FuzzInput.seed(0, [$0]) }
            + others.map { FuzzInput.seed(0, recorded.prefix(3) + [$0]) }
    }

    /// Lets a second node join, and returns its first datagrams as parts.
    private static func recordedDatagrams() -> [[UInt8]] {
        let node = makeNode()
        let address = GrepvineAddress(host: "10.0.0.1", port: 7946)
        let other = TestNode(id: sender) { $0.seeds = [address] }
        var parts: [[UInt8]] = []
        for _ in 0..<50 {
            other.advance(.milliseconds(100))
            let effects = other.node.effects
            other.node.effects = []
            for case .datagram(let bytes, _) in effects {
                node.receive(bytes)
                if case .body(let body) = framing.unwrap(bytes[...]) {
                    parts.append([Framing.plaintext.rawValue] + body)
                } else {
                    parts.append([Framing.heartbeat.rawValue] + bytes.dropFirst(5).dropLast(4))
                }
            }
            node.advance(.milliseconds(100))
            for bytes in node.takeSent() {
                other.node.handle(.datagram(bytes, from: address), at: other.now)
            }
        }
        return Array(parts.prefix(12))
    }

    static let dictionary = "grepvine n1 n2 10.0.0.9".words
}
