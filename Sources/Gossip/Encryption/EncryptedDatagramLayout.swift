package import GrepvineDistCore

/// The 96-bit AES-GCM nonce of an encrypted datagram. A node starts at a random value on each boot
/// and increments it per datagram, so that no nonce is reused under one key.
package struct GossipNonce: Hashable, Comparable, Sendable {
    package let rawValue: UInt128

    /// Creates a nonce from the low 96 bits of `number`.
    package init(_ number: UInt128) { rawValue = number & (1 << 96 - 1) }

    package init(high: UInt32, low: UInt64) { self.init(UInt128(high) << 64 | UInt128(low)) }

    package var high: UInt32 { UInt32(truncatingIfNeeded: rawValue >> 64) }
    package var low: UInt64 { UInt64(truncatingIfNeeded: rawValue) }

    package static func < (left: GossipNonce, right: GossipNonce) -> Bool {
        left.rawValue < right.rawValue
    }

    /// The nonce as 12 little-endian bytes.
    package var bytes: [UInt8] {
        var writer = ByteWriter(capacity: 12)
        writer.write(low)
        writer.write(high)
        return writer.bytes
    }
}

/// The parsed header and field offsets of an encrypted datagram. Everything before the body is
/// plaintext and is authenticated together with the body.
package struct EncryptedDatagramLayout: Hashable, Sendable {
    package static let keySize = 4
    package static let nonceSize = 12
    package static let tagSize = 16
    static let overhead = keySize + nonceSize + tagSize

    package let cluster: String
    package let key: KeyID
    package let nonce: GossipNonce
    /// The offset of the key id, which is followed by the nonce and then the body.
    package let keyStart: Int
    package let bodySize: Int

    package var nonceStart: Int { keyStart + Self.keySize }
    package var bodyStart: Int { nonceStart + Self.nonceSize }

    /// Parses the header; nil if the bytes are not an encrypted datagram. Safe for arbitrary input,
    /// and allocates only the cluster name.
    package init?(_ bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        guard reader.readUInt32() == GossipDatagramFraming.magic,
            reader.readUInt8() == GossipDatagramFraming.Format.encrypted.rawValue,
            let cluster = reader.readText(limit: GossipLimit.maxClusterNameLength)
        else { return nil }
        keyStart = bytes.count - reader.remaining
        guard let key = reader.readUInt32(), let low = reader.readUInt64(),
            let high = reader.readUInt32(), reader.remaining >= Self.tagSize
        else { return nil }
        self.cluster = cluster
        self.key = KeyID(rawValue: key)
        nonce = GossipNonce(high: high, low: low)
        bodySize = reader.remaining - Self.tagSize
    }
}
