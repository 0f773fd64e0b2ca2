import GrepvineDistCore

/// `flush`: forget all that is stamped up to here; 0 only asks for an answer, whose frame carries
/// the sender's clock.
struct FlushMessage: DecodedMessage, Equatable {
    static let kind = PeerKind.flush

    var limit: HybridClock

    func encoded() -> [UInt8] { WatermarkReplyMessage(limit).encoded() }

    init(_ limit: HybridClock) { self.limit = limit }

    init?(decoding body: UnsafeRawBufferPointer) {
        guard let message = WatermarkReplyMessage(decoding: body) else { return nil }
        limit = message.watermark
    }

    func deliver(_ envelope: Envelope, to node: inout Node) {
        node.flushes.onFlush(
            self, envelope.request, from: envelope.sender, &node.context, &node.replica)
    }
}

/// `flushReply`: the sender has done what `flush` asked for.
struct FlushReplyMessage: EmptyMessage {
    static let kind = PeerKind.flushReply

    func deliver(_ envelope: Envelope, to node: inout Node) {
        node.flushes.onFlushReply(
            envelope.request, from: envelope.sender, &node.context, &node.replica)
    }
}
