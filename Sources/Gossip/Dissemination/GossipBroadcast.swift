package import GrepvineDistCore

/// The type tag of a user broadcast. Members also forward kinds that they do not recognise.
package struct BroadcastKind: RawRepresentable, Hashable, Sendable, WireValue {
    package let rawValue: UInt8

    /// Returns nil unless `rawValue` is below `GossipLimit.broadcastKinds`.
    package init?(rawValue: UInt8) {
        guard rawValue < GossipLimit.broadcastKinds else { return nil }
        self.rawValue = rawValue
    }

    private init(_ number: UInt8) { rawValue = number }

    /// Announces the epoch and digest of the sender's topology (rule P3).
    package static let topology = BroadcastKind(1)
}

/// A best-effort user message from one node to all others, piggybacked on gossip. A newer broadcast
/// of the same origin and kind replaces an older one in transit (rule S5). Delivery is neither
/// ordered nor acknowledged; a sender that needs certainty must repeat the broadcast.
package struct GossipBroadcast: Hashable, Sendable, WireValue {
    package var origin: MemberIdentity
    package var kind: BroadcastKind
    /// The origin's broadcast counter, which starts at 1 in each boot epoch.
    package var sequence: UInt64
    /// At most `GossipLimit.maxBroadcastSize` bytes.
    package var payload: [UInt8]

    package func write(to body: inout ByteWriter) {
        origin.write(to: &body)
        body.write(kind.rawValue)
        body.write(sequence)
        body.write(uint16Prefixed: payload)
    }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        try Self(
            origin: body.read(), kind: body.read(), sequence: body.readCounter(),
            payload: body.readList(
                count: body.read(UInt16.self), upTo: GossipLimit.maxBroadcastSize))
    }
}

/// Tracks the highest sequence number per kind from one origin, so that each broadcast is delivered
/// at most once and never after a newer one.
struct BroadcastDeduplicator: Sendable {
    private var bootEpoch: UInt64 = 0
    private var newest = [UInt64](repeating: 0, count: Int(GossipLimit.broadcastKinds))

    /// Records a broadcast and returns whether it is newer than all previous ones of its kind.
    mutating func admit(_ broadcast: GossipBroadcast) -> Bool {
        guard broadcast.origin.bootEpoch >= bootEpoch else { return false }
        if broadcast.origin.bootEpoch > bootEpoch {
            self = BroadcastDeduplicator()
            bootEpoch = broadcast.origin.bootEpoch
        }
        let kind = Int(broadcast.kind.rawValue)
        guard broadcast.sequence > newest[kind] else { return false }
        newest[kind] = broadcast.sequence
        return true
    }
}
