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
    /// Notifies the receiver that it belongs to a different cluster. Never replied to.
    case reject
    /// The reply to a ping or pull from another process with this node's id (rule S1).
    /// `established` is true if the sender has been in the cluster long enough not to count as a
    /// newcomer. `firstBootEpoch` is the boot epoch that the sender started with, even if it has
    /// raised it since.
    case duplicateNode(nonce: UInt64, established: Bool, firstBootEpoch: UInt64)
}

/// The decoded body of a gossip datagram. Bytes after the last field are ignored: they are padding,
/// and later versions may put new fields there.
package struct GossipDatagram: Hashable, Sendable {
    package var sender: MemberIdentity
    package var message: GossipMessage
    package var updates: [MembershipUpdate] = []
    package var broadcasts: [GossipBroadcast] = []
}

extension GossipDatagram {
    package init?(_ body: ArraySlice<UInt8>) {
        var reader = ByteReader(body)
        guard let id = reader.readNodeID(), let bootEpoch = reader.readCounter(),
            let message = GossipMessage(from: &reader),
            let updates = reader.readList(count: reader.readUInt8(), MembershipUpdate.init(from:)),
            let broadcasts = reader.readList(count: reader.readUInt8(), GossipBroadcast.init(from:))
        else { return nil }
        self.init(
            sender: MemberIdentity(id: id, bootEpoch: bootEpoch), message: message,
            updates: updates,
            broadcasts: broadcasts)
    }
}

extension GossipMessage {
    package func encode(into writer: inout ByteWriter) {
        writer.write(kind)
        switch self {
        case .ping(let nonce, let target, let digest):
            writer.write(nonce)
            writer.write(target)
            writer.write(digest)
        case .ack(let nonce, let digest, let healthy):
            writer.write(nonce)
            writer.write(digest)
            writer.write(healthy ? UInt8(1) : 0)
        case .pingRequest(let nonce, let target):
            writer.write(nonce)
            writer.write(target)
        case .relayedAck(let nonce, let healthy):
            writer.write(nonce)
            writer.write(healthy ? UInt8(1) : 0)
        case .nack(let nonce): writer.write(nonce)
        case .duplicateNode(let nonce, let established, let firstBootEpoch):
            writer.write(nonce)
            writer.write(established ? UInt8(1) : 0)
            writer.write(firstBootEpoch)
        case .pull(let nonce, let cursor), .table(let nonce, let cursor):
            writer.write(nonce)
            writer.write(cursor == nil ? UInt8(0) : 1)
            if let cursor { writer.write(cursor) }
        case .gossip, .reject: break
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
        }
    }

    package init?(from reader: inout ByteReader) {
        guard let kind = reader.readUInt8() else { return nil }
        switch kind {
        case 5: self = .gossip
        case 8: self = .reject
        case 1...7, 9, 10:
            guard let nonce = reader.readUInt64() else { return nil }
            self.init(kind: kind, nonce: nonce, from: &reader)
        default: return nil
        }
    }

    private init?(kind: UInt8, nonce: UInt64, from reader: inout ByteReader) {
        switch kind {
        case 1:
            guard let target = reader.readNodeID(), let digest = reader.readUInt64()
            else { return nil }
            self = .ping(nonce: nonce, target: target, digest: digest)
        case 2:
            guard let digest = reader.readUInt64(), let healthy = reader.readFlag()
            else { return nil }
            self = .ack(nonce: nonce, digest: digest, healthy: healthy)
        case 3:
            guard let target = reader.readNodeID() else { return nil }
            self = .pingRequest(nonce: nonce, target: target)
        case 4:
            guard let healthy = reader.readFlag() else { return nil }
            self = .relayedAck(nonce: nonce, healthy: healthy)
        case 9: self = .nack(nonce: nonce)
        case 10:
            guard let established = reader.readFlag(), let firstBootEpoch = reader.readCounter()
            else { return nil }
            self = .duplicateNode(
                nonce: nonce, established: established, firstBootEpoch: firstBootEpoch)
        default:
            guard let more = reader.readFlag() else { return nil }
            let cursor = more ? reader.readNodeID() : nil
            guard more == (cursor != nil) else { return nil }
            self =
                kind == 6 ? .pull(nonce: nonce, after: cursor) : .table(nonce: nonce, next: cursor)
        }
    }
}
