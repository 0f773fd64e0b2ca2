import GrepvineDistCore

/// Instructs a member to drop all records with timestamps up to `limit`, for FLUSHALL. A limit of 0
/// suspends the member's Paxos promises and requests a reply, whose frame header carries its clock.
struct FlushMessage: DecodablePeerMessage, Equatable {
    static let kind = PeerMessageKind.flush

    var limit: HybridTimestamp

    func encoded() -> [UInt8] { WatermarkReplyMessage(limit).encoded() }

    init(_ limit: HybridTimestamp) { self.limit = limit }

    init?(decoding body: UnsafeRawBufferPointer) {
        guard let message = WatermarkReplyMessage(decoding: body) else { return nil }
        limit = message.watermark
    }

    func deliver(_ envelope: MessageEnvelope, to node: inout Node) {
        node.flushes.handleFlush(
            self, envelope.request, from: envelope.sender, &node.context, &node.replica)
    }
}

/// Acknowledges a `FlushMessage` once the sender has carried it out.
struct FlushReplyMessage: EmptyMessage {
    static let kind = PeerMessageKind.flushReply

    func deliver(_ envelope: MessageEnvelope, to node: inout Node) {
        node.flushes.handleFlushReply(
            envelope.request, from: envelope.sender, &node.context, &node.replica)
    }
}
