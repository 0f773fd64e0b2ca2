package import GrepvineDistCore

extension Membership {
    /// Handles a datagram that the caller has already decrypted. `size` is its size on the wire,
    /// which limits any reply to an unverified source (rule S6).
    package mutating func receive(
        _ datagram: GossipDatagram, size: Int, from source: Address, now: Instant,
        into effects: inout [GossipEffect]
    ) {
        guard hasStarted else { return }
        compensateForPause(now: now)
        statistics.received.count(kind: datagram.message.kind, bytes: size)
        let origin = PacketOrigin(id: datagram.sender.id, address: source, size: size)
        receive(datagram, origin, now: now, into: &effects)
        schedule(now: now)
    }
}
