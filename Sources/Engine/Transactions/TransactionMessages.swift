import GrepvineDistCore
import GrepvineTransport

/// `spaceQuery`: requests the space that the receiver has left for the writes of transactions.
struct SpaceQueryMessage: EmptyMessage {
    static let kind = PeerMessageKind.spaceQuery
}

/// `spaceReply`: the number of bytes by which the sender's data and its log may still grow.
struct SpaceReplyMessage: DecodablePeerMessage, Equatable {
    static let kind = PeerMessageKind.spaceReply

    var free: ReplicaSpace

    init(free: ReplicaSpace) { self.free = free }

    func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 16)
        body.write(UInt64(free.memory))
        body.write(UInt64(free.log))
        return body.bytes
    }

    init?(decoding body: UnsafeRawBufferPointer) {
        guard body.count >= 16, let memory = Int(exactly: body.word(at: 0)),
            let log = Int(exactly: body.word(at: 8))
        else { return nil }
        free = ReplicaSpace(memory: memory, log: log)
    }
}

/// `transactionProgress`: the coordinator of a large transaction has begun another step, so the
/// replicas must not take its intents for abandoned. A proposer sends it for a large Paxos round.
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
}
