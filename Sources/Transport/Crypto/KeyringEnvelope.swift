import COpenSSL
package import GrepvineDistCore

/// An encrypted container for sending keyrings and keyring changes over unencrypted connections. It
/// is encrypted with a key that both ends already hold, so no key crosses the network in plaintext.
///
/// The layout is the 4-byte key ID, a 12-byte nonce, the ciphertext and a 16-byte tag. The purpose
/// and the cluster name are authenticated as associated data, so an envelope cannot be reused for
/// another purpose or replayed to another cluster.
package enum KeyringEnvelope {
    /// The type of an envelope's content.
    package enum Purpose: UInt8, Sendable {
        /// One keyring change, sent by an operator's command line.
        case change = 1
        /// An entire keyring with its secret keys, sent from node to node.
        case ring = 2
    }

    private static let headerSize = 4 + AuthenticatedCipher.nonceSize
    /// An upper bound on the size of an envelope, in bytes.
    package static let maxSize = 512

    package static func encrypt(
        _ content: [UInt8], _ purpose: Purpose, cluster: String, key: GrepvineSecretKey,
        cipher: AuthenticatedCipher, nonce: [UInt8]
    ) -> [UInt8] {
        precondition(
            nonce.count == AuthenticatedCipher.nonceSize, "invalid nonce length \(nonce.count)")
        var message = associatedData(purpose, cluster, key.id, nonce)
        let count = message.count
        message += content
        message += [UInt8](repeating: 0, count: AuthenticatedCipher.tagSize)
        cipher.encrypt(&message, associatedLength: count)
        return Array(message[(count - headerSize)...])
    }

    /// Returns the ID of the key that encrypted `envelope`, or nil if the envelope's size is
    /// invalid.
    package static func key(of envelope: [UInt8]) -> KeyID? {
        guard envelope.count >= headerSize + AuthenticatedCipher.tagSize, envelope.count <= maxSize
        else {
            return nil
        }
        var reader = ByteReader(envelope)
        return reader.readUInt32().map(KeyID.init(rawValue:))
    }

    /// Returns the plaintext, or nil unless the envelope was encrypted with this cipher's key for
    /// the same purpose and cluster.
    package static func decrypt(
        _ envelope: [UInt8], _ purpose: Purpose, cluster: String, cipher: AuthenticatedCipher
    ) -> ArraySlice<UInt8>? {
        guard let key = key(of: envelope) else { return nil }
        var message = associatedData(purpose, cluster, key, Array(envelope[4..<headerSize]))
        let count = message.count
        message += envelope[headerSize...]
        guard cipher.decrypt(&message, associatedLength: count) else { return nil }
        return message[count..<message.count - AuthenticatedCipher.tagSize]
    }

    /// Returns a 12-byte nonce from the system's secure random generator. Suitable for senders that
    /// encrypt only occasionally.
    package static func randomNonce() -> [UInt8] {
        var nonce = [UInt8](repeating: 0, count: AuthenticatedCipher.nonceSize)
        precondition(
            RAND_bytes(&nonce, Int32(nonce.count)) == 1,
            "the system's random number generator failed")
        return nonce
    }

    private static func associatedData(
        _ purpose: Purpose, _ cluster: String, _ key: KeyID, _ nonce: [UInt8]
    ) -> [UInt8] {
        var writer = ByteWriter(capacity: 128)
        writer.write(raw: Array("grepvine keyring".utf8))
        writer.write(purpose.rawValue)
        writer.write(uint16Prefixed: Array(cluster.utf8))
        writer.write(key.rawValue)
        writer.write(raw: nonce)
        return writer.bytes
    }
}

extension KeyringRequest: Validated {
    package var isValid: Bool {
        if case .change(let bytes) = self { bytes.count <= KeyringEnvelope.maxSize } else { true }
    }
}
