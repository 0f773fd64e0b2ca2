import GrepvineDistCore
package import GrepvineReplication

/// Instructs a member to drop all records with timestamps up to `limit`, for FLUSHALL. A limit of 0
/// suspends the member's Paxos promises and requests a reply, whose frame header carries its clock.
package struct FlushMessage: DecodablePeerMessage, Equatable {
    package static let kind = PeerMessageKind.flush

    var limit: HybridTimestamp

    package func encoded() -> [UInt8] { WatermarkReplyMessage(limit).encoded() }

    init(_ limit: HybridTimestamp) { self.limit = limit }

    package init?(decoding body: UnsafeRawBufferPointer) {
        guard let message = WatermarkReplyMessage(decoding: body) else { return nil }
        limit = message.watermark
    }
}

/// Acknowledges a `FlushMessage` once the sender has carried it out.
package struct FlushReplyMessage: DecodablePeerMessage, Equatable {
    package static let kind = PeerMessageKind.flushReply

    /// Marks a reply to phase one, so that a late or duplicated one does not count for phase two.
    var isForPhaseOne: Bool

    init(isForPhaseOne: Bool = false) { self.isForPhaseOne = isForPhaseOne }

    package func encoded() -> [UInt8] { isForPhaseOne ? [1] : [] }

    package init?(decoding body: UnsafeRawBufferPointer) {
        guard body.isEmpty || body.elementsEqual([1]) else { return nil }
        isForPhaseOne = !body.isEmpty
    }
}
