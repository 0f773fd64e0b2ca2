import GrepvineDistCore
import GrepvineTransport

/// A type of message between nodes, which defines its kind, its decoding and the component that
/// handles it.
///
/// Most messages conform to `DecodablePeerMessage`. Those that carry records or many keys conform
/// directly and are parsed in place in the connection's buffer.
protocol PeerMessage {
    static var kind: PeerMessageKind { get }

    /// Decodes the body and passes it to the handling component. Returns false if the body is
    /// malformed.
    static func receive(
        _ body: UnsafeRawBufferPointer, _ envelope: MessageEnvelope, at node: inout Node
    ) -> Bool
}

/// A message that is decoded into a value before it is handled. A node can also send such a message
/// to itself.
protocol DecodablePeerMessage: PeerMessage {
    /// Decodes a frame body; nil if it is malformed.
    init?(decoding body: UnsafeRawBufferPointer)

    func encoded() -> [UInt8]

    /// Passes the message to the component that handles it.
    func deliver(_ envelope: MessageEnvelope, to node: inout Node)
}

extension DecodablePeerMessage {
    static func receive(
        _ body: UnsafeRawBufferPointer, _ envelope: MessageEnvelope, at node: inout Node
    ) -> Bool {
        guard let message = Self(decoding: body) else { return false }
        message.deliver(envelope, to: &node)
        return true
    }
}

/// A message without a body, fully described by its kind and envelope.
protocol EmptyMessage: DecodablePeerMessage {
    init()
}

extension EmptyMessage {
    init?(decoding body: UnsafeRawBufferPointer) {
        guard body.isEmpty else { return nil }
        self.init()
    }

    func encoded() -> [UInt8] { [] }
}

/// The metadata of a received peer message: frame header, sender and deadline.
struct MessageEnvelope {
    let header: FrameHeader
    let sender: NodeID
    /// When the sender stops waiting for a reply; nil if it set no deadline.
    let deadline: Instant?

    /// The sender's request ID, which the reply echoes.
    var request: UInt64 { header.requestID }
}
