package import GrepvineDistCore
import GrepvineGossip
package import GrepvineNodeCore
package import GrepvineTransport

/// Holds the secret gossip keys, and encrypts and decrypts datagrams and keyring envelopes. The
/// node decides which keys are in the keyring, but knows only their IDs.
package final class KeyVault {
    private struct KeyEntry {
        let key: GrepvineSecretKey
        let cipher: AuthenticatedCipher

        init(_ key: GrepvineSecretKey) {
            self.key = key
            cipher = AuthenticatedCipher(key)
        }
    }

    private let cluster: String
    package private(set) var ring: KeyringMetadata
    private var entries: [KeyID: KeyEntry]
    /// Secret keys recently received in encrypted keyring messages, kept until the node decides
    /// whether to install them.
    private var staged: [GrepvineSecretKey] = []
    private static let maxStagedKeys = 8
    /// The next nonce. It only increases, so it never repeats within a boot; it starts at a random
    /// 95-bit value, so a collision with another boot is negligible.
    private var nonce: UInt128

    /// - Parameter nonce: Random bits, of which the low 95 are used.
    package init(cluster: String, _ content: KeyringMaterial, nonce: UInt128) {
        self.cluster = cluster
        ring = content.ring
        entries = Dictionary(uniqueKeysWithValues: content.keys.map { ($0.id, KeyEntry($0)) })
        self.nonce = nonce & (1 << 95 - 1)
    }

    private func nextNonce() -> GossipNonce {
        defer { nonce += 1 }
        return GossipNonce(nonce)
    }

    /// The keyring together with its secret keys.
    package var content: KeyringMaterial {
        guard let content = KeyringMaterial(ring, ring.keys.compactMap { entries[$0]?.key }) else {
            preconditionFailure("the keyring lists a key that the vault does not hold")
        }
        return content
    }

    /// Encrypts a datagram that the gossip module has laid out for encryption, filling in the
    /// primary key's ID and a nonce.
    package func encrypt(_ datagram: [UInt8]) -> [UInt8] {
        guard let layout = EncryptedDatagramLayout(datagram), let primary = entries[ring.primary]
        else {
            preconditionFailure(
                "cannot encrypt a datagram of \(datagram.count) bytes: invalid layout or"
                    + " no primary key")
        }
        var datagram = datagram
        var keyAndNonce = ByteWriter(capacity: 16)
        keyAndNonce.write(ring.primary.rawValue)
        keyAndNonce.write(raw: nextNonce().bytes)
        datagram.replaceSubrange(layout.keyStart..<layout.bodyStart, with: keyAndNonce.bytes)
        primary.cipher.encrypt(&datagram, associatedLength: layout.bodyStart)
        return datagram
    }

    /// Converts an incoming datagram into an event, decrypting it if necessary. The datagram names
    /// its key, so a forgery costs only one decryption attempt.
    package func event(for datagram: [UInt8], from address: GrepvineAddress) -> NodeEvent {
        guard GossipDatagramFraming.format(of: datagram[...]) == .encrypted else {
            return .datagram(datagram, from: address)
        }
        func failure(_ reason: DecryptionFailure.Reason) -> NodeEvent {
            .decryptionFailed(DecryptionFailure(reason, size: datagram.count), from: address)
        }
        guard let layout = EncryptedDatagramLayout(datagram) else { return failure(.malformed) }
        guard layout.cluster == cluster else { return failure(.otherCluster(layout.cluster)) }
        guard let entry = entries[layout.key] else { return failure(.unknownKey(layout.key)) }
        var message = datagram
        guard entry.cipher.decrypt(&message, associatedLength: layout.bodyStart) else {
            return failure(.forged(layout.key))
        }
        let body = message[layout.bodyStart..<layout.bodyStart + layout.bodySize]
        return .decrypted(
            DecryptedDatagram(body: body, nonce: layout.nonce, size: datagram.count), from: address)
    }
}

extension KeyVault {
    /// Performs a keyring effect and returns the resulting event, if any.
    package func perform(_ effect: KeyVaultRequest) -> KeyVaultResult? {
        switch effect {
        case .decryptChange(let envelope, let id):
            return .changeDecrypted(decryptChange(in: envelope), id)
        case .decryptOffer(let envelope, let peer, let request):
            return .offerDecrypted(ring(in: envelope), from: peer, request: request)
        case .encryptOffer(let key, let peer, let request):
            return encryptRing(under: key).map { .offerEncrypted($0, to: peer, request: request) }
        case .install(let ring):
            install(ring)
            return nil
        }
    }

    private func decryptChange(in envelope: [UInt8]) -> KeyringChange? {
        let order = decrypt(envelope, .change).flatMap(KeyringChangePayload.init)
        if let key = order?.addedKey { stage([key]) }
        return order?.change
    }

    private func ring(in envelope: [UInt8]) -> KeyringMetadata? {
        let content = decrypt(envelope, .ring).flatMap(KeyringMaterial.init)
        if let content { stage(content.keys) }
        return content?.ring
    }

    private func decrypt(
        _ envelope: [UInt8], _ purpose: KeyringEnvelope.Purpose
    ) -> ArraySlice<UInt8>? {
        guard let key = KeyringEnvelope.key(of: envelope), let entry = entries[key] else {
            return nil
        }
        return KeyringEnvelope.decrypt(envelope, purpose, cluster: cluster, cipher: entry.cipher)
    }

    private func encryptRing(under key: KeyID) -> [UInt8]? {
        guard let entry = entries[key] else { return nil }
        return KeyringEnvelope.encrypt(
            content.encoded, .ring, cluster: cluster, key: entry.key, cipher: entry.cipher,
            nonce: nextNonce().bytes)
    }

    private func stage(_ keys: [GrepvineSecretKey]) {
        staged = (staged.filter { !keys.contains($0) } + keys).suffix(Self.maxStagedKeys)
    }

    /// Replaces the vault's secret keys with exactly those that `new` lists. Does nothing if one of
    /// them is neither installed nor among the recently received keys.
    private func install(_ new: KeyringMetadata) {
        var next: [KeyID: KeyEntry] = [:]
        for id in new.keys {
            let known = entries[id] ?? staged.last { $0.id == id }.map(KeyEntry.init)
            guard let known else { return }
            next[id] = known
        }
        entries = next
        ring = new
        staged.removeAll { !new.keys.contains($0.id) }
    }
}
