package import GrepvineDistCore
import GrepvineTransport

/// `spaceQuery`: requests the space that the receiver has left for the writes of transactions.
package struct SpaceQueryMessage: DecodablePeerMessage {
    package static let kind = PeerMessageKind.spaceQuery

    /// The bytes of memory that a transaction waits for, which compression may free.
    package let need: Int

    init(need: Int = 0) { self.need = need }

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 8)
        body.write(UInt64(need))
        return body.bytes
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        guard let need = reader.readUInt64() else { return nil }
        self.need = Int(min(need, 1 << 48))
    }
}

/// `spaceReply`: the number of bytes by which the sender's data and its log may still grow.
package struct SpaceReplyMessage: DecodablePeerMessage, Equatable {
    package static let kind = PeerMessageKind.spaceReply

    package var free: ReplicaSpace

    package init(free: ReplicaSpace) { self.free = free }

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 16)
        body.write(UInt64(free.memory))
        body.write(UInt64(free.log))
        return body.bytes
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        guard body.count >= 16, let memory = Int(exactly: body.word(at: 0)),
            let log = Int(exactly: body.word(at: 8))
        else { return nil }
        free = ReplicaSpace(memory: memory, log: log)
    }
}

/// `transactionProgress`: the coordinator of a large transaction has begun another step, so the
/// replicas must not take its intents for abandoned. A proposer sends it for a large Paxos round.
package struct TransactionProgressMessage: DecodablePeerMessage, Equatable {
    package static let kind = PeerMessageKind.transactionProgress

    package var transaction: CommitRecord.ID

    init(_ transaction: CommitRecord.ID) { self.transaction = transaction }

    package func encoded() -> [UInt8] { CommitRecord(id: transaction, records: []).encoded() }

    package init?(decoding body: UnsafeRawBufferPointer) {
        guard let record = CommitRecord(decoding: Array(body)), record.records.isEmpty else {
            return nil
        }
        transaction = record.id
    }
}
