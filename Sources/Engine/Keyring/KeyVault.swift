package import GrepvineDistCore
import GrepvineGossip
package import GrepvineTransport

/// Holds the secret gossip keys, and encrypts and decrypts datagrams and keyring envelopes. The
/// node decides which keys are in the keyring, but knows only their IDs.
package final class KeyVault {
    private struct Held {
        let key: SecretKey
        let cipher: AuthenticatedCipher

        init(_ key: SecretKey) {
            self.key = key
            cipher = AuthenticatedCipher(key)
        }
    }

    private let cluster: String
    package private(set) var ring: Keyring
    private var held: [KeyID: Held]
    /// The most recent keys received in envelopes, kept until the node decides whether to install
    /// them.
    private var staged: [SecretKey] = []
    private static let mostStaged = 8
    /// The next nonce. It only increases, so it never repeats within a boot; it starts at a random
    /// 95-bit value, so a collision with another boot is negligible.
    private var nonce: UInt128

    /// - Parameter nonce: Random bits, of which the low 95 are used.
    package init(cluster: String, _ content: KeyringContent, nonce: UInt128) {
        self.cluster = cluster
        ring = content.ring
        held = Dictionary(uniqueKeysWithValues: content.keys.map { ($0.id, Held($0)) })
        self.nonce = nonce & (1 << 95 - 1)
    }

    private func nextNonce() -> GossipNonce {
        defer { nonce += 1 }
        return GossipNonce(nonce)
    }

    /// The keyring together with its secret keys.
    package var content: KeyringContent {
        guard let content = KeyringContent(ring, ring.keys.compactMap { held[$0]?.key }) else {
            preconditionFailure("the keyring lists a key that the vault does not hold")
        }
        return content
    }

    /// Encrypts a datagram that the gossip module has laid out for encryption, filling in the
    /// primary key's ID and a nonce.
    package func seal(_ datagram: [UInt8]) -> [UInt8] {
        guard let layout = SealedLayout(datagram), let primary = held[ring.primary] else {
            preconditionFailure("cannot encrypt a datagram of \(datagram.count) bytes: invalid layout or"
                + " no primary key")
        }
        var datagram = datagram
        var blanks = ByteWriter(capacity: 16)
        blanks.write(ring.primary.rawValue)
        blanks.write(raw: nextNonce().bytes)
        datagram.replaceSubrange(layout.keyStart..<layout.bodyStart, with: blanks.bytes)
        primary.cipher.seal(&datagram, clear: layout.bodyStart)
        return datagram
    }

    /// Converts an incoming datagram into an event, decrypting it if necessary. The datagram names
    /// its key, so a forgery costs only one decryption attempt.
    package func event(for datagram: [UInt8], from address: Address) -> Event {
        guard GossipEnvelope.format(of: datagram[...]) == .sealed else {
            return .datagram(datagram, from: address)
        }
        func unopened(_ reason: UnopenedDatagram.Reason) -> Event {
            .unopened(UnopenedDatagram(reason, size: datagram.count), from: address)
        }
        guard let layout = SealedLayout(datagram) else { return unopened(.malformed) }
        guard layout.cluster == cluster else { return unopened(.otherCluster(layout.cluster)) }
        guard let held = held[layout.key] else { return unopened(.unknownKey(layout.key)) }
        var message = datagram
        guard held.cipher.open(&message, clear: layout.bodyStart) else {
            return unopened(.forged(layout.key))
        }
        let body = message[layout.bodyStart..<layout.bodyStart + layout.bodySize]
        return .opened(
            OpenedDatagram(body: body, nonce: layout.nonce, size: datagram.count), from: address)
    }
}

extension KeyVault {
    /// Performs a keyring effect and returns the resulting event, if any.
    package func carryOut(_ effect: KeyringEffect) -> KeyringEvent? {
        switch effect {
        case .openOrder(let letter, let id): return .order(order(in: letter), id)
        case .openOffer(let letter, let peer, let request):
            return .offered(ring(in: letter), from: peer, request: request)
        case .seal(let key, let peer, let request):
            return letter(under: key).map { .sealed($0, to: peer, request: request) }
        case .become(let ring):
            become(ring)
            return nil
        }
    }

    private func order(in letter: [UInt8]) -> KeyringChange? {
        guard let order = open(letter, .change).flatMap(KeyringOrder.init) else { return nil }
        if let key = order.added { stage([key]) }
        return order.change
    }

    private func ring(in letter: [UInt8]) -> Keyring? {
        guard let content = open(letter, .ring).flatMap(KeyringContent.init) else { return nil }
        stage(content.keys)
        return content.ring
    }

    private func open(
        _ letter: [UInt8], _ purpose: KeyringLetter.Purpose
    ) -> ArraySlice<UInt8>? {
        guard let key = KeyringLetter.key(of: letter), let held = held[key] else { return nil }
        return KeyringLetter.open(letter, purpose, cluster: cluster, cipher: held.cipher)
    }

    private func letter(under key: KeyID) -> [UInt8]? {
        guard let held = held[key] else { return nil }
        return KeyringLetter.seal(
            content.encoded, .ring, cluster: cluster, key: held.key, cipher: held.cipher,
            nonce: nextNonce().bytes)
    }

    private func stage(_ keys: [SecretKey]) {
        staged = (staged.filter { !keys.contains($0) } + keys).suffix(Self.mostStaged)
    }

    /// Replaces the held keys with exactly those of `new`. Does nothing if one of them is neither
    /// held nor staged.
    private func become(_ new: Keyring) {
        var next: [KeyID: Held] = [:]
        for id in new.keys {
            let known = held[id] ?? staged.last { $0.id == id }.map(Held.init)
            guard let known else { return }
            next[id] = known
        }
        held = next
        ring = new
        staged.removeAll { !new.keys.contains($0.id) }
    }
}
