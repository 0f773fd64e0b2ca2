import GrepvineDistCore
import GrepvineTransport

/// A message between nodes that is decoded into a value before it is handled. A node can also send
/// such a message to itself. Messages that carry records or many keys do not conform: they are
/// parsed in place in the connection's buffer.
protocol DecodablePeerMessage {
    static var kind: PeerMessageKind { get }

    /// Decodes a frame body; nil if it is malformed. Bytes after the last field are skipped where
    /// that is safe, so that a later release can append fields (design decision 0124).
    init?(decoding body: UnsafeRawBufferPointer)

    func encoded() -> [UInt8]
}

/// A message without a body, fully described by its kind and envelope.
protocol EmptyMessage: DecodablePeerMessage {
    init()
}

extension EmptyMessage {
    init?(decoding body: UnsafeRawBufferPointer) { self.init() }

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

// These encodings are defined in Transport, because the Swift client also uses them.

extension WriteReplyMessage: DecodablePeerMessage {
    static let kind = PeerMessageKind.writeReply
}

extension ReadReplyMessage: DecodablePeerMessage {
    static let kind = PeerMessageKind.readReply
}
