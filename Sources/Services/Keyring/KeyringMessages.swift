package import GrepvineDistCore
package import GrepvineNodeCore

/// Reports the version and key IDs of the sender's keyring, without the secret keys.
package struct KeyringStateMessage: DecodablePeerMessage, WireStruct, Hashable {
    package static let kind = PeerMessageKind.keyringState
    package static let layout = WireLayout(Self.init, \.ring, \.wantsReply, \.isFinal)
    package static let isExtensible = false

    /// Nil if the sender has no keys.
    var ring: KeyringMetadata?
    /// Whether the receiver should reply with its own keyring state.
    var wantsReply = false
    /// Whether this message ends the exchange, so that the receiver must not respond by sending its
    /// own keyring.
    var isFinal = false
}

extension KeyID: WireStruct {
    package static let layout = WireLayout(Self.init(rawValue:), \.rawValue)
}

extension KeyringMetadata: WireValue {
    package func write(to body: inout ByteWriter) {
        body.write(fields: version.number, keys, primary)
    }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        let number = try body.read(UInt64.self)
        let keys = try body.read([KeyID].self)
        return try body.read(KeyID.self) { Self(number: number, keys: keys, primary: $0) }
    }
}
