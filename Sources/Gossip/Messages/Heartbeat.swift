package import GrepvineDistCore

/// A compact ping or ack, used when there is nothing to piggyback. A heartbeat omits fields that
/// the receiver already knows: the cluster's name and ID (still covered by the checksum and the
/// target), the sender's boot epoch and, in an ack, the sender's id, which the nonce implies.
///
/// Full datagrams are sent instead when updates are queued or the ping's target is not alive.
package enum Heartbeat: Hashable, Sendable, WireValue {
    case ping(sender: NodeID, nonce: UInt64, target: UInt32, digest: UInt64)
    /// An ack from a member that is able to serve connections.
    case ack(nonce: UInt64, digest: UInt64)

    /// Returns the 32-bit hash that identifies a ping's target. Other nodes ignore the ping, and so
    /// does a node with the same id in another cluster.
    package static func shortID(of id: NodeID, in clusterID: NodeID) -> UInt32 {
        let folded = id.high ^ id.low ^ clusterID.high ^ clusterID.low
        return UInt32(truncatingIfNeeded: folded ^ folded >> 32)
    }

    package func write(to body: inout ByteWriter) {
        switch self {
        case .ping(let sender, let nonce, let target, let digest):
            body.write(case: 1, sender, nonce, target, digest)
        case .ack(let nonce, let digest): body.write(case: 2, nonce, digest)
        }
    }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        switch try body.read(UInt8.self) {
        case 1:
            try .ping(
                sender: body.read(), nonce: body.read(), target: body.read(), digest: body.read())
        case 2: try .ack(nonce: body.read(), digest: body.read())
        default: throw MalformedMessage()
        }
    }
}

extension Membership {
    /// Returns the compact form of a ping to an alive member or of a healthy ack. Returns nil for
    /// other messages, and always when gossip is encrypted.
    func heartbeat(_ message: GossipMessage, to receiver: NodeID) -> Heartbeat? {
        guard !envelope.isEncrypted else { return nil }
        switch message {
        case .ping(let nonce, let target, let digest) where table.liveness(of: receiver) == .alive:
            let shortID = Heartbeat.shortID(of: target, in: clusterID)
            return .ping(sender: id, nonce: nonce, target: shortID, digest: digest)
        case .ack(let nonce, let digest, healthy: true):
            return .ack(nonce: nonce, digest: digest)
        default: return nil
        }
    }

    func receive(
        _ heartbeat: Heartbeat, size: Int, from source: GrepvineAddress, now: Instant
    ) {
        switch heartbeat {
        case .ping(let sender, let nonce, let target, let digest):
            let message = GossipMessage.ping(nonce: nonce, target: id, digest: digest)
            statistics.received.count(kind: message.kind, bytes: size)
            guard !hasLeft, target == Heartbeat.shortID(of: id, in: clusterID), sender != id else {
                return
            }
            let origin = PacketOrigin(id: sender, address: source, size: size)
            handlePing(nonce, id, digest, origin, now: now)
        case .ack(let nonce, let digest):
            let message = GossipMessage.ack(nonce: nonce, digest: digest, healthy: true)
            statistics.received.count(kind: message.kind, bytes: size)
            guard !hasLeft else { return }
            relayAck(nonce, isHealthy: true)
            // Ignore an ack whose probe has already ended.
            guard let probe = probing.probe(nonce) else { return }
            let origin = PacketOrigin(id: probe.target, address: source, size: size)
            handleAck(nonce, digest, true, origin, now: now)
        }
    }
}
