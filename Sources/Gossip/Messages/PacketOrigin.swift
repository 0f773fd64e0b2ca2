import GrepvineDistCore

/// The sender, source address and size of a received datagram. The size limits any reply to an
/// unverified source.
struct PacketOrigin {
    let id: NodeID
    let address: GrepvineAddress
    let size: Int
}
