import GrepvineDistCore
import GrepvineTransport

/// One kind of message between nodes: its number, its bytes, and the part that handles it.
///
/// Most messages are a `DecodedMessage`. Messages that carry records or many keys conform directly,
/// and are read where they lie in the connection's buffer.
protocol PeerMessage {
    static var kind: PeerKind { get }

    /// Decodes a body and hands it to its part. False when the bytes are no such message.
    static func receive(
        _ body: UnsafeRawBufferPointer, _ envelope: Envelope, at node: inout Node
    ) -> Bool
}

/// A message that is decoded into a value. A node can send it to itself, too.
protocol DecodedMessage: PeerMessage {
    /// Nil when the bytes are no such message.
    init?(decoding body: UnsafeRawBufferPointer)

    func encoded() -> [UInt8]

    /// Calls the handler of the part that the message is for.
    func deliver(_ envelope: Envelope, to node: inout Node)
}

extension DecodedMessage {
    static func receive(
        _ body: UnsafeRawBufferPointer, _ envelope: Envelope, at node: inout Node
    ) -> Bool {
        guard let message = Self(decoding: body) else { return false }
        message.deliver(envelope, to: &node)
        return true
    }
}

/// A message without a body: its kind and its envelope say everything.
protocol EmptyMessage: DecodedMessage {
    init()
}

extension EmptyMessage {
    init?(decoding body: UnsafeRawBufferPointer) {
        guard body.isEmpty else { return nil }
        self.init()
    }

    func encoded() -> [UInt8] { [] }
}

/// What comes with every message.
struct Envelope {
    let header: FrameHeader
    let sender: NodeID
    /// When the sender stops waiting for an answer; nil when it did not say.
    let deadline: Instant?

    /// The number that the sender gave its question, which the answer repeats.
    var request: UInt64 { header.requestID }
}
