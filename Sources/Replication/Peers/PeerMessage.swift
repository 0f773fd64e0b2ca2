package import GrepvineDistCore
package import GrepvineTransport

/// A message between nodes that is decoded into a value before it is handled. A node can also send
/// such a message to itself. Messages that carry records or many keys do not conform: they are
/// parsed in place in the connection's buffer.
package protocol DecodablePeerMessage {
    static var kind: PeerMessageKind { get }

    /// Decodes a frame body; nil if it is malformed. Bytes after the last field are skipped where
    /// that is safe, so that a later release can append fields (docs/design/front-ends.md).
    init?(decoding body: UnsafeRawBufferPointer)

    func encoded() -> [UInt8]
}

/// A message without a body, fully described by its kind and envelope.
package protocol EmptyMessage: DecodablePeerMessage {
    init()
}

extension EmptyMessage {
    package init?(decoding body: UnsafeRawBufferPointer) { self.init() }

    package func encoded() -> [UInt8] { [] }
}

/// The metadata of a received peer message: frame header, sender and deadline.
package struct MessageEnvelope {
    package let header: FrameHeader
    package let sender: NodeID
    /// When the sender stops waiting for a reply; nil if it set no deadline.
    package let deadline: Instant?

    package init(header: FrameHeader, sender: NodeID, deadline: Instant?) {
        (self.header, self.sender, self.deadline) = (header, sender, deadline)
    }

    /// The sender's request ID, which the reply echoes.
    package var request: UInt64 { header.requestID }
}

// These encodings are defined in Transport, because the Swift client also uses them.

extension WriteReplyMessage: DecodablePeerMessage {
    package static let kind = PeerMessageKind.writeReply
}

extension ReadReplyMessage: DecodablePeerMessage {
    package static let kind = PeerMessageKind.readReply
}
