import COpenSSL
import GrepvineDistCore
import GrepvineEngine
import GrepvineGossip
import GrepvineReplication
import GrepvineServices
import GrepvineTransport

/// Passes gossip datagrams between the UDP socket and the node, encrypting and decrypting them.
extension Server {
    func receiveDatagrams() {
        for _ in 0..<8 {
            var inbound: [([UInt8], Address)] = []
            let count = (try? datagrams.receive { inbound.append((Array($0), $1.address)) }) ?? 0
            for (bytes, address) in inbound {
                let way = DelayQueue.Destination.incomingDatagram(from: address)
                for _ in 0..<injectFaults(datagram: bytes, address, .incoming, on: way) {
                    receive(datagram: bytes, from: address)
                }
            }
            if count == 0 { return }
        }
    }

    func receive(datagram bytes: [UInt8], from address: Address) {
        let event = vault?.event(for: bytes, from: address)
        node.handle(event ?? .datagram(bytes, from: address), at: now)
    }

    func sendDatagram(_ bytes: [UInt8], to address: Address) {
        var bytes = bytes
        if GossipDatagramFraming.format(of: bytes[...]) == .encrypted {
            guard let vault else {
                preconditionFailure("cannot encrypt a datagram without a gossip key")
            }
            bytes = vault.encrypt(bytes)
        }
        // The address of an open connection is verified, whereas a DNS record may be stale.
        if !address.isLiteral, let target = connectedAddress(of: address) {
            return send(datagram: bytes, to: target, address)
        }
        let (target, needsLookup) = gossipHosts.route(bytes, to: address, now: now.instant)
        if let target { send(datagram: bytes, to: target, address) }
        if needsLookup, !lookUp(address, then: { .resolvedGossipHost(address, $0) }) {
            handleResolved(gossipHost: address, nil)
        }
    }

    func handleResolved(gossipHost host: Address, _ found: SocketAddress?) {
        let waiting = gossipHosts.finishLookup(of: host, found: found, now: now.instant)
        if let waiting, let found { send(datagram: waiting, to: found, host) }
    }

    private func send(datagram bytes: [UInt8], to target: SocketAddress, _ address: Address) {
        for _
            in 0..<injectFaults(
                datagram: bytes, address, .outgoing, on: .outgoingDatagram(to: target))
        {
            datagrams.send(bytes, to: target)
        }
    }

    func perform(_ effect: KeyVaultRequest) {
        guard let vault else { return }
        let before = vault.ring
        if let event = vault.perform(effect) { node.handle(.keyring(event), at: now) }
        guard vault.ring != before, let keyringFile else { return }
        do throws(DataDirectoryError) {
            try keyringFile.write(vault.content)
        } catch {
            logEvent(LogEvent(.error, "keyring-write-failed", ["reason": .text("\(error)")]))
        }
    }

    func logKeyring(_ ring: KeyringMetadata, isFromFile: Bool) {
        let given = configuration.gossipKeys.map(\.id)
        logEvent(
            LogEvent(
                .info, "gossip-keys",
                [
                    "encryption": .text(configuration.node.gossipEncryption.rawValue),
                    "version": .count(ring.version.number), "primary": .of(ring.primary),
                    "keys": .text(ring.keys.map(\.description).joined(separator: " ")),
                    "from": .text(isFromFile ? keyringFile?.path ?? "" : "configuration"),
                ]))
        guard isFromFile, let given = given.first(where: { !ring.keys.contains($0) }) else {
            return
        }
        logEvent(
            LogEvent(
                .warning, "gossip-key-ignored",
                [
                    "key": .of(given),
                    "reason": .text(
                        "the keyring in \(keyringFile?.path ?? "") is newer than the configuration;"
                            + " remove that file to start with the configured key"),
                ]))
    }

    /// Loads the gossip keys, and stores them unless they came from `file`. Returns nil if
    /// encryption is off.
    static func loadKeyVault(
        _ configuration: ServerConfiguration, _ file: KeyringFile?
    ) throws(DataDirectoryError) -> (vault: KeyVault, isFromFile: Bool)? {
        guard let (keys, isFromFile) = try configuration.gossipKeyring() else { return nil }
        if !isFromFile { try file?.write(keys) }
        let vault = KeyVault(cluster: configuration.node.cluster, keys, nonce: randomNonce())
        return (vault, isFromFile)
    }

    private static func randomNonce() -> UInt128 {
        var bytes = [UInt8](repeating: 0, count: 16)
        precondition(RAND_bytes(&bytes, 16) == 1, "the system's random number generator failed")
        return bytes.reduce(0) { $0 << 8 | UInt128($1) }
    }
}
