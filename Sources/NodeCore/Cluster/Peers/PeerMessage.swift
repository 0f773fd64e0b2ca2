package import GrepvineDistCore
package import GrepvineTransport

/// A message between nodes that is decoded into a value before it is handled. A node can also send
/// such a message to itself. Messages that carry records or many keys do not conform: they are
/// parsed in place in the connection's buffer.
package protocol DecodablePeerMessage {
    static var kind: PeerMessageKind { get }

    /// Whether a `WireValue` skips bytes after its last field, so that a later release can append
    /// fields. A message that leads to the deletion of data does not.
    static var isExtensible: Bool { get }

    /// Decodes a frame body; nil if it is malformed.
    init?(decoding body: RawSpan)

    func encoded() -> [UInt8]
}

extension DecodablePeerMessage {
    package static var isExtensible: Bool { true }
}

extension DecodablePeerMessage where Self: WireValue {
    package init?(decoding body: RawSpan) {
        var rest = body
        guard let message = try? rest.read(Self.self), Self.isExtensible || rest.isEmpty else {
            return nil
        }
        self = message
    }

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 128)
        write(to: &body)
        return body.bytes
    }
}

/// A message that is followed by records in their storage encoding.
protocol RecordPageMessage: WireValue {}

extension RecordPageMessage {
    func encoded(with records: [UInt8] = []) -> [UInt8] {
        var body = ByteWriter(capacity: 128 + records.count)
        write(to: &body)
        body.write(raw: records)
        return body.bytes
    }

    /// Decodes the message and returns it with the bytes of its records, which are not validated
    /// here. They stay a pointer into the frame, because a `RecordView` is one.
    static func decode(
        _ body: UnsafeRawBufferPointer
    ) -> (message: Self, records: UnsafeRawBufferPointer)? {
        var rest = body.bytes
        guard let message = try? rest.read(Self.self) else { return nil }
        return (message, UnsafeRawBufferPointer(rebasing: body.suffix(rest.byteCount)))
    }
}

/// The metadata of a received peer message: frame header, sender and deadline.
package struct MessageEnvelope {
    package let header: FrameHeader
    package let sender: NodeID
    /// When the sender stops waiting for a reply; nil if it set no deadline.
    package let deadline: Instant?

    package init(header: FrameHeader, sender: NodeID, deadline: Instant?) {
        self.header = header
        self.sender = sender
        self.deadline = deadline
    }

    /// The sender's request ID, which the reply echoes.
    package var request: UInt64 { header.requestID }
}
