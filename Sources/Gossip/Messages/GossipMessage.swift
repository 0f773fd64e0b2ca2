package import GrepvineDistCore

/// The protocol message at the start of a gossip datagram's body. Nonces are random, so only the
/// receiver of a request can reply to it; a matching reply verifies the source address (rule S6).
package enum GossipMessage: Hashable, Sendable {
    /// A direct probe of `target`. Any other node at that address ignores it.
    case ping(nonce: UInt64, target: NodeID, digest: UInt64)
    /// The reply to a ping. `healthy` is false if the sender cannot serve connections (rule S4).
    case ack(nonce: UInt64, digest: UInt64, healthy: Bool)
    /// Asks the receiver to ping `target` and relay the ack (SWIM's ping-req).
    case pingRequest(nonce: UInt64, target: NodeID)
    case relayedAck(nonce: UInt64, healthy: Bool)
    /// Reports that the target of a ping request has not acked yet, which shows the requester that
    /// the intermediary is reachable (Lifeguard §IV-A).
    case nack(nonce: UInt64)
    /// Carries only piggybacked updates and broadcasts.
    case gossip
    /// Requests a page of the receiver's member table: the ids above `after`, or from the start if
    /// nil. Padded to the maximum packet size, because the reply is never larger than the request.
    case pull(nonce: UInt64, after: NodeID?)
    /// The reply to a pull. The datagram's updates list members in ascending id order; `next` is
    /// the cursor for the next page, or nil on the last page.
    case table(nonce: UInt64, next: NodeID?)
    /// Notifies the receiver that it has a different cluster name. Never replied to.
    case reject
    /// The reply to a ping or pull from another process with this node's id (rule S1).
    /// `established` is true if the sender has been in the cluster long enough not to count as a
    /// newcomer. `firstBootEpoch` is the boot epoch that the sender started with, even if it has
    /// raised it since.
    case duplicateNode(nonce: UInt64, established: Bool, firstBootEpoch: UInt64)
    /// The reply to a ping or pull with another cluster ID. The receiver answers it with its own
    /// summary, which has no nonce and is not answered.
    case summary(nonce: UInt64?, ClusterSummary)
}

/// The decoded body of a gossip datagram. Bytes after the last field are ignored: they are padding,
/// and later versions may put new fields there.
package struct GossipDatagram: Hashable, Sendable {
    package var sender: MemberIdentity
    /// The sender's `Membership.clusterID`.
    package var clusterID: NodeID
    package var message: GossipMessage
    package var updates: [MembershipUpdate] = []
    package var broadcasts: [GossipBroadcast] = []
}

extension GossipDatagram {
    package init?(_ bytes: ArraySlice<UInt8>) {
        var body = unsafe bytes.span.bytes
        let datagram = try? GossipDatagram(
            sender: body.read(), clusterID: body.read(), message: body.read(),
            updates: body.readList(count: body.read(UInt8.self)),
            broadcasts: body.readList(count: body.read(UInt8.self)))
        guard let datagram else { return nil }
        self = datagram
    }
}

extension GossipMessage: WireValue {
    package func write(to body: inout ByteWriter) {
        switch self {
        case .ping(let nonce, let target, let digest): body.write(case: kind, nonce, target, digest)
        case .ack(let nonce, let digest, let healthy):
            body.write(case: kind, nonce, digest, healthy)
        case .pingRequest(let nonce, let target): body.write(case: kind, nonce, target)
        case .relayedAck(let nonce, let healthy): body.write(case: kind, nonce, healthy)
        case .nack(let nonce): body.write(case: kind, nonce)
        case .duplicateNode(let nonce, let established, let firstBootEpoch):
            body.write(case: kind, nonce, established, firstBootEpoch)
        case .pull(let nonce, let cursor), .table(let nonce, let cursor):
            body.write(case: kind, nonce, cursor)
        case .summary(let nonce, let summary): body.write(case: kind, nonce, summary)
        case .gossip, .reject: body.write(case: kind)
        }
    }

    package var kind: UInt8 {
        switch self {
        case .ping: 1
        case .ack: 2
        case .pingRequest: 3
        case .relayedAck: 4
        case .gossip: 5
        case .pull: 6
        case .table: 7
        case .reject: 8
        case .nack: 9
        case .duplicateNode: 10
        case .summary: 11
        }
    }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        switch try body.read(UInt8.self) {
        case 1: try .ping(nonce: body.read(), target: body.read(), digest: body.read())
        case 2: try .ack(nonce: body.read(), digest: body.read(), healthy: body.read())
        case 3: try .pingRequest(nonce: body.read(), target: body.read())
        case 4: try .relayedAck(nonce: body.read(), healthy: body.read())
        case 5: .gossip
        case 6: try .pull(nonce: body.read(), after: body.read(NodeID?.self))
        case 7: try .table(nonce: body.read(), next: body.read(NodeID?.self))
        case 8: .reject
        case 9: try .nack(nonce: body.read())
        case 10:
            try .duplicateNode(
                nonce: body.read(), established: body.read(), firstBootEpoch: body.readCounter())
        case 11: try .summary(nonce: body.read(UInt64?.self), body.read())
        default: throw MalformedMessage()
        }
    }
}
