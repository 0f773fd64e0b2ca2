import GrepvineDistCore

/// Adds and removes the outer framing of gossip datagrams.
///
/// A plaintext datagram is magic, format, cluster name, body and CRC-32; a heartbeat omits the
/// name. An encrypted datagram (rule S6) is magic, format, cluster name, key id, nonce, body and
/// tag. This type only reserves space for key id, nonce and tag, so that it knows the final size;
/// the layer that holds the keys fills them in and encrypts the body in place.
package struct GossipDatagramFraming: Sendable {
    package let cluster: String
    /// Whether `wrap` produces the encrypted layout instead of the plaintext one.
    package let isEncrypted: Bool

    package init(cluster: String, isEncrypted: Bool = false) {
        self.cluster = cluster
        self.isEncrypted = isEncrypted
    }

    /// The datagram format, stored in the fifth byte.
    package enum Format: UInt8, Sendable {
        case plaintext = 5
        case encrypted = 6
        /// A `RejectionNotice`, which lets a sender log why its datagrams are rejected.
        case notice = 7
        /// A compact plaintext ping or ack (`Heartbeat`).
        case heartbeat = 8
    }

    static let magic: UInt32 = 0x5047_5647  // "GVGP"
    static let checksumSize = 4

    /// Returns the format of a datagram from its first five bytes; nil if the magic or format is
    /// unknown.
    package static func format(of bytes: ArraySlice<UInt8>) -> Format? {
        var reader = ByteReader(bytes)
        guard reader.readUInt32() == magic, let number = reader.readUInt8() else { return nil }
        return Format(rawValue: number)
    }

    /// Whether a datagram has one of the formats of 0.2.0, whose nodes must not become members.
    package static func isOfEarlierRelease(_ bytes: ArraySlice<UInt8>) -> Bool {
        var reader = ByteReader(bytes)
        guard reader.readUInt32() == magic, let number = reader.readUInt8() else { return false }
        return (1..<Format.plaintext.rawValue).contains(number)
    }

    /// The contents of a plaintext datagram, or the reason why it cannot be read.
    package enum Contents: Equatable {
        case body(ArraySlice<UInt8>)
        case heartbeat(Heartbeat)
        /// A valid datagram from another cluster. The body is included so that the receiver can
        /// avoid replying to a rejection.
        case otherCluster(String, body: ArraySlice<UInt8>)
        case unsupportedFormat(UInt8)
        case corrupt
    }

    /// The number of bytes that `wrap` adds to a body.
    package var overhead: Int {
        let header = 4 + 1 + 1 + cluster.utf8.count
        return header + (isEncrypted ? EncryptedDatagramLayout.overhead : Self.checksumSize)
    }

    package func wrap(_ body: [UInt8]) -> [UInt8] {
        var writer = ByteWriter(capacity: body.count + overhead)
        writer.write(Self.magic)
        writer.write(isEncrypted ? Format.encrypted.rawValue : Format.plaintext.rawValue)
        writer.write(text: cluster)
        guard !isEncrypted else {
            writer.write(
                zeroes: EncryptedDatagramLayout.keySize + EncryptedDatagramLayout.nonceSize)
            writer.write(raw: body)
            writer.write(zeroes: EncryptedDatagramLayout.tagSize)
            return writer.bytes
        }
        writer.write(raw: body)
        writer.write(DatagramChecksum.checksum(writer.bytes[...]))
        return writer.bytes
    }

    /// Frames a heartbeat. The cluster name is covered by the checksum but not sent.
    package func wrap(_ heartbeat: Heartbeat) -> [UInt8] {
        var writer = ByteWriter(capacity: 48)
        writer.write(Self.magic)
        writer.write(Format.heartbeat.rawValue)
        heartbeat.write(to: &writer)
        writer.write(checksum(ofHeartbeat: writer.bytes[...]))
        return writer.bytes
    }

    private func checksum(ofHeartbeat content: ArraySlice<UInt8>) -> UInt32 {
        DatagramChecksum.checksum(Array(cluster.utf8) + content)
    }

    private func unwrapHeartbeat(_ content: ArraySlice<UInt8>, _ checksum: UInt32?) -> Contents {
        let body = content.dropFirst(5)
        guard checksum == self.checksum(ofHeartbeat: content),
            let heartbeat = unsafe Heartbeat(wireBytes: body.span.bytes)
        else { return .corrupt }
        return .heartbeat(heartbeat)
    }

    package func unwrap(_ datagram: ArraySlice<UInt8>) -> Contents {
        guard datagram.count > Self.checksumSize else { return .corrupt }
        let content = datagram.dropLast(Self.checksumSize)
        var trailer = ByteReader(datagram.suffix(Self.checksumSize))
        var reader = ByteReader(content)
        let checksum = trailer.readUInt32()
        guard reader.readUInt32() == Self.magic, let format = reader.readUInt8()
        else { return .corrupt }
        if format == Format.heartbeat.rawValue { return unwrapHeartbeat(content, checksum) }
        guard checksum == DatagramChecksum.checksum(content) else { return .corrupt }
        guard format == Format.plaintext.rawValue else { return .unsupportedFormat(format) }
        guard let name = reader.readText(limit: GossipLimit.maxClusterNameLength),
            let body = reader.read(count: reader.remaining)
        else { return .corrupt }
        return name == cluster ? .body(body) : .otherCluster(name, body: body)
    }
}

/// The CRC-32 of Ethernet and zlib. Detects any corruption of a single byte.
package enum DatagramChecksum {
    private static let table: [UInt32] = (0..<256).map { index in
        (0..<8).reduce(UInt32(index)) { value, _ in
            value & 1 == 1 ? value >> 1 ^ 0xedb8_8320 : value >> 1
        }
    }

    package static func checksum(_ bytes: ArraySlice<UInt8>) -> UInt32 {
        var state = UInt32.max
        for byte in bytes {
            state = table[Int(UInt8(truncatingIfNeeded: state) ^ byte)] ^ state >> 8
        }
        return ~state
    }
}
