package import GrepvineDistCore

/// A membership message sent over the TCP stream between two members: a fallback probe when UDP
/// fails, or a step of a state sync (rule S5).
package enum GossipStreamMessage: Hashable, Sendable {
    case probe(nonce: UInt64)
    case probeAck(nonce: UInt64, healthy: Bool)
    /// Starts a state sync with the digest of each bucket of the sender's member table.
    case compare(digests: [UInt64])
    /// The reply to `compare`: a bitmask of the buckets that differ, and the sender's entries in
    /// those buckets.
    case differ(buckets: UInt64, entries: [Entry])
    /// Updates for members that the receiver lacks or has in a different state, and the ids for
    /// which the sender wants the receiver's updates.
    case updates([MembershipUpdate], wanted: [NodeID])

    /// A member's id and fingerprint, as compared during a state sync.
    package struct Entry: Hashable, Sendable {
        package var id: NodeID
        /// A hash of the member's id, state and metadata version.
        package var fingerprint: UInt64

        package init(id: NodeID, fingerprint: UInt64) {
            self.id = id
            self.fingerprint = fingerprint
        }
    }

    /// The number of buckets into which a member table is split by id, so that a 64-bit mask can
    /// list those that differ.
    package static let buckets = 64
    /// The soft limit of an encoded message, in bytes. The last update added may exceed it.
    package static let maxSize = 256 << 10

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(capacity: 64)
        switch self {
        case .probe(let nonce):
            writer.write(UInt8(1))
            writer.write(nonce)
        case .probeAck(let nonce, let healthy):
            writer.write(UInt8(2))
            writer.write(nonce)
            writer.write(healthy ? UInt8(1) : 0)
        case .compare(let digests):
            writer.write(UInt8(3))
            for digest in digests { writer.write(digest) }
        case .differ(let buckets, let entries):
            writer.write(UInt8(4))
            writer.write(buckets)
            writer.write(UInt32(entries.count))
            for entry in entries {
                writer.write(entry.id)
                writer.write(entry.fingerprint)
            }
        case .updates(let updates, let wanted):
            writer.write(UInt8(5))
            writer.write(UInt32(updates.count))
            for update in updates { update.encode(into: &writer) }
            writer.write(UInt32(wanted.count))
            for id in wanted { writer.write(id) }
        }
        return writer.bytes
    }

    /// Decodes a message; nil unless the bytes are exactly one valid message. Safe for arbitrary
    /// input, and reserves no memory from untrusted counts.
    package init?(_ bytes: ArraySlice<UInt8>) {
        var reader = ByteReader(bytes)
        guard let message = Self(from: &reader), reader.remaining == 0 else { return nil }
        self = message
    }

    private init?(from reader: inout ByteReader) {
        switch reader.readUInt8() {
        case 1:
            guard let nonce = reader.readUInt64() else { return nil }
            self = .probe(nonce: nonce)
        case 2:
            guard let nonce = reader.readUInt64(), let flag = reader.readFlag() else { return nil }
            self = .probeAck(nonce: nonce, healthy: flag)
        case 3:
            let digests = (0..<Self.buckets).compactMap { _ in reader.readUInt64() }
            guard digests.count == Self.buckets else { return nil }
            self = .compare(digests: digests)
        case 4:
            guard let buckets = reader.readUInt64(),
                let entries = reader.readList(Entry.init(from:))
            else { return nil }
            self = .differ(buckets: buckets, entries: entries)
        case 5:
            guard let updates = reader.readList(MembershipUpdate.init(from:)),
                let wanted = reader.readList({ $0.readNodeID() })
            else { return nil }
            self = .updates(updates, wanted: wanted)
        default: return nil
        }
    }
}

extension GossipStreamMessage.Entry {
    fileprivate init?(from reader: inout ByteReader) {
        guard let id = reader.readNodeID(), let fingerprint = reader.readUInt64()
        else { return nil }
        self.init(id: id, fingerprint: fingerprint)
    }
}

extension ByteReader {
    /// Reads a four-byte count and that many elements. Counts above 16,384 are rejected, because no
    /// member table is that large.
    fileprivate mutating func readList<Element>(
        _ read: (inout ByteReader) -> Element?
    ) -> [Element]? {
        readList(count: readUInt32(), upTo: 1 << 14, read)
    }
}
