import GrepvineDistCore
import GrepvineGossip
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineServices

/// A test node with a gossip keyring. Encrypts and decrypts datagrams as the server does, but
/// without a socket.
final class EncryptedGossipNode {
    let test: TestNode
    let vault: KeyVault
    static let address = GrepvineAddress(host: "10.0.0.9", port: 7946)
    /// The datagrams sent and events logged since each list was last cleared.
    private(set) var sent: [[UInt8]] = []
    private(set) var logged: [LogEvent] = []

    static func key(_ number: UInt8) -> GrepvineSecretKey {
        guard let key = GrepvineSecretKey([UInt8](repeating: number, count: 32)) else {
            preconditionFailure("a 32-byte key is always valid")
        }
        return key
    }

    static func content(_ keys: [UInt8], primary: UInt8, version: UInt64 = 0) -> KeyringMaterial {
        let keys = keys.map(key)
        guard
            let ring = KeyringMetadata(
                number: version, keys: keys.map(\.id), primary: key(primary).id),
            let content = KeyringMaterial(ring, keys)
        else { preconditionFailure("invalid keyring") }
        return content
    }

    init(
        _ encryption: NodeGossipEncryption = .require, keys: [UInt8] = [1], primary: UInt8 = 1,
        cluster: String = "grepvine", seeds: [GrepvineAddress] = []
    ) {
        let content = Self.content(keys, primary: primary)
        vault = KeyVault(cluster: cluster, content, nonce: 1 << 90)
        test = TestNode {
            $0.cluster = cluster
            $0.gossipEncryption = encryption
            $0.keyring = content.ring
            $0.seeds = seeds
        }
        drainEffects()
    }

    /// Delivers a datagram in its wire format.
    func receive(_ wire: [UInt8], from address: GrepvineAddress = EncryptedGossipNode.address) {
        test.node.handle(vault.event(for: wire, from: address), at: test.now)
        drainEffects()
    }

    func advance(_ time: Duration) {
        test.advance(time)
        drainEffects()
    }

    private func drainEffects() {
        while !test.node.effects.isEmpty {
            let effects = test.node.effects
            test.node.effects = []
            for effect in effects {
                switch effect {
                case .datagram(let bytes, _):
                    let needsEncryption = GossipDatagramFraming.format(of: bytes[...]) == .encrypted
                    sent.append(needsEncryption ? vault.encrypt(bytes) : bytes)
                case .log(let event): logged.append(event)
                case .keyring(let effect):
                    if let event = vault.perform(effect) {
                        test.node.handle(.keyring(event), at: test.now)
                    }
                default: break
                }
            }
        }
    }

    func takeSent() -> [[UInt8]] {
        defer { sent = [] }
        return sent
    }

    func clearLog() { logged = [] }

    func count(of rejection: DatagramRejection) -> UInt64 {
        test.node.gossipFilter.count(of: rejection)
    }
    var received: Int { test.node.gossip.statistics.received.counts.reduce(0) { $0 + $1.packets } }
}

/// A remote node that builds encrypted or plaintext gossip datagrams.
struct GossipSender {
    let vault: KeyVault
    let cluster: String
    var bootEpoch: UInt64 = 50
    var clusterID = NodeID.none

    init(key: UInt8 = 1, cluster: String = "grepvine", nonce: UInt128 = 5000) {
        self.cluster = cluster
        vault = KeyVault(
            cluster: cluster, EncryptedGossipNode.content([key], primary: key), nonce: nonce)
    }

    static let id = NodeID(high: 9, low: 9)

    func body(_ message: GossipMessage, padding: Int = 0) -> [UInt8] {
        var writer = ByteWriter()
        writer.write(Self.id.high)
        writer.write(Self.id.low)
        writer.write(bootEpoch)
        clusterID.write(to: &writer)
        message.write(to: &writer)
        writer.write(UInt8(0))
        writer.write(UInt8(0))
        writer.write(zeroes: padding)
        return writer.bytes
    }

    func encrypted(_ message: GossipMessage, padding: Int = 0) -> [UInt8] {
        vault.encrypt(
            GossipDatagramFraming(cluster: cluster, isEncrypted: true).wrap(
                body(message, padding: padding)))
    }

    func plaintext(_ message: GossipMessage, padding: Int = 0) -> [UInt8] {
        GossipDatagramFraming(cluster: cluster).wrap(body(message, padding: padding))
    }

    var ping: [UInt8] { encrypted(Self.pingMessage) }

    static let pingMessage = GossipMessage.ping(
        nonce: 4, target: NodeID(high: 1, low: 1), digest: 0)
}
