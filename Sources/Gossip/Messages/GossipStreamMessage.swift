package import GrepvineDistCore

/// A membership message sent over the TCP stream between two members: a fallback probe when UDP
/// fails, or a step of a state sync (rule S5).
package enum GossipStreamMessage: Hashable, Sendable, WireValue {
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
    package struct Entry: Hashable, Sendable, WireStruct {
        package static let layout = WireLayout(Self.init(id:fingerprint:), \.id, \.fingerprint)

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
    /// Longer lists are rejected, because no member table is that large.
    private static let maxListLength = 1 << 14

    package func write(to body: inout ByteWriter) {
        switch self {
        case .probe(let nonce): body.write(case: 1, nonce)
        case .probeAck(let nonce, let healthy): body.write(case: 2, nonce, healthy)
        case .compare(let digests):
            body.write(case: 3)
            for digest in digests { body.write(digest) }
        case .differ(let buckets, let entries): body.write(case: 4, buckets, entries)
        case .updates(let updates, let wanted): body.write(case: 5, updates, wanted)
        }
    }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        switch try body.read(UInt8.self) {
        case 1: try .probe(nonce: body.read())
        case 2: try .probeAck(nonce: body.read(), healthy: body.read())
        case 3: try .compare(digests: body.readList(count: buckets))
        case 4:
            try .differ(
                buckets: body.read(),
                entries: body.readList(count: body.read(UInt32.self), upTo: maxListLength))
        case 5:
            try .updates(
                body.readList(count: body.read(UInt32.self), upTo: maxListLength),
                wanted: body.readList(count: body.read(UInt32.self), upTo: maxListLength))
        default: throw MalformedMessage()
        }
    }

    /// Decodes a message; nil unless the bytes are exactly one valid message. Safe for arbitrary
    /// input, and reserves no memory from untrusted counts.
    package init?(_ bytes: ArraySlice<UInt8>) {
        guard let message = unsafe Self(wireBytes: bytes.span.bytes) else { return nil }
        self = message
    }
}
