import GrepvineDistCore

/// A plaintext reply that explains why a gossip datagram was rejected, so that both nodes can log
/// the reason. A notice is unauthenticated, so it affects only counters and the log, and is never
/// replied to.
package struct RejectionNotice: Hashable, Sendable {
    /// The reason for the rejection, as encoded on the wire.
    package enum Reason: UInt8, CaseIterable, Sendable {
        /// The sender of the notice accepts only encrypted datagrams.
        case encryptionRequired = 1
        /// The sender of the notice has no gossip encryption keys.
        case noKeys = 2
        /// The sender of the notice does not have the key that the datagram was encrypted with.
        case unknownKey = 3
        case otherCluster = 4
        /// The datagram had the format of an earlier release.
        case otherRelease = 5
    }

    /// The name of the sender's cluster.
    package let cluster: String
    package let reason: Reason

    package init(cluster: String, reason: Reason) {
        self.cluster = cluster
        self.reason = reason
    }

    package var encoded: [UInt8] {
        var writer = ByteWriter(capacity: 80)
        writer.write(GossipDatagramFraming.magic)
        writer.write(GossipDatagramFraming.Format.notice.rawValue)
        writer.write(text: cluster)
        writer.write(reason.rawValue)
        writer.write(DatagramChecksum.checksum(writer.bytes[...]))
        return writer.bytes
    }

    package init?(_ bytes: ArraySlice<UInt8>) {
        let content = bytes.dropLast(GossipDatagramFraming.checksumSize)
        var trailer = ByteReader(bytes.suffix(GossipDatagramFraming.checksumSize))
        var reader = ByteReader(content)
        guard trailer.readUInt32() == DatagramChecksum.checksum(content),
            reader.readUInt32() == GossipDatagramFraming.magic,
            reader.readUInt8() == GossipDatagramFraming.Format.notice.rawValue,
            let cluster = reader.readText(limit: GossipLimit.maxClusterNameLength),
            let reason = reader.readUInt8().flatMap(Reason.init(rawValue:))
        else { return nil }
        self.init(cluster: cluster, reason: reason)
    }
}
