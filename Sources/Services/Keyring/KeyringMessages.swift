import GrepvineDistCore
package import GrepvineReplication

/// Reports the version and key IDs of the sender's keyring, without the secret keys.
package struct KeyringStateMessage: DecodablePeerMessage, Hashable {
    package static let kind = PeerMessageKind.keyringState

    /// Nil if the sender has no keys.
    var ring: KeyringMetadata?
    /// Whether the receiver should reply with its own keyring state.
    var wantsReply = false
    /// Whether this message ends the exchange, so that the receiver must not respond by sending its
    /// own keyring.
    var isFinal = false

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 32)
        body.write(UInt8((wantsReply ? 1 : 0) | (isFinal ? 2 : 0)))
        guard let ring else { return body.bytes }
        body.write(ring.version.number)
        body.write(ring.primary.rawValue)
        for key in ring.keys { body.write(key.rawValue) }
        return body.bytes
    }

    init(_ ring: KeyringMetadata?, wantsReply: Bool = false, isFinal: Bool = false) {
        self.ring = ring
        self.wantsReply = wantsReply
        self.isFinal = isFinal
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        guard body.count <= 13 + KeyringMetadata.capacity * 4 else { return nil }
        var reader = ByteReader(Array(body))
        guard let flags = reader.readUInt8(), flags <= 3 else { return nil }
        wantsReply = flags & 1 != 0
        isFinal = flags & 2 != 0
        guard reader.remaining > 0 else { return }
        guard let number = reader.readUInt64(), let primary = reader.readUInt32() else {
            return nil
        }
        var keys: [KeyID] = []
        while reader.remaining > 0 {
            guard let key = reader.readUInt32() else { return nil }
            keys.append(KeyID(rawValue: key))
        }
        ring = KeyringMetadata(number: number, keys: keys, primary: KeyID(rawValue: primary))
        guard ring != nil else { return nil }
    }
}
