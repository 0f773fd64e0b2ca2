import GrepvineDistCore
import GrepvineTransport

/// `spaceQuery`: requests the memory that the receiver has left for the writes of transactions.
struct SpaceQueryMessage: EmptyMessage {
    static let kind = PeerMessageKind.spaceQuery

    func deliver(_ envelope: MessageEnvelope, to node: inout Node) {
        let reply = SpaceReplyMessage(freeBytes: node.replica.freeBytes(node.context))
        _ = node.context.send(reply, envelope.request, to: envelope.sender)
    }
}

/// `spaceReply`: the number of bytes by which the sender's data may still grow.
struct SpaceReplyMessage: DecodablePeerMessage, Equatable {
    static let kind = PeerMessageKind.spaceReply

    var freeBytes: Int

    init(freeBytes: Int) { self.freeBytes = freeBytes }

    func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 8)
        body.write(UInt64(freeBytes))
        return body.bytes
    }

    init?(decoding body: UnsafeRawBufferPointer) {
        guard body.count == 8, let bytes = Int(exactly: body.word(at: 0)) else { return nil }
        freeBytes = bytes
    }

    func deliver(_ envelope: MessageEnvelope, to node: inout Node) {
        node.atomicCommands.handleFreeBytes(
            freeBytes, of: envelope.sender, for: envelope.request, &node.context, &node.replica)
    }
}

/// `transactionProgress`: the coordinator of a large transaction has begun another step, so the
/// replicas must not take its intents for abandoned.
struct TransactionProgressMessage: DecodablePeerMessage, Equatable {
    static let kind = PeerMessageKind.transactionProgress

    var transaction: CommitRecord.ID

    init(_ transaction: CommitRecord.ID) { self.transaction = transaction }

    func encoded() -> [UInt8] { CommitRecord(id: transaction, records: []).encoded() }

    init?(decoding body: UnsafeRawBufferPointer) {
        guard let record = CommitRecord(decoding: Array(body)), record.records.isEmpty else {
            return nil
        }
        transaction = record.id
    }

    func deliver(_ envelope: MessageEnvelope, to node: inout Node) {
        let deadline = node.context.now.instant + node.context.timeouts.operation
        node.atomicCommands.activeTransactions[transaction] = (envelope.sender, deadline)
    }
}
