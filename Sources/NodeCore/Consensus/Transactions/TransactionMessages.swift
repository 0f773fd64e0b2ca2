package import GrepvineDistCore

/// `spaceQuery`: requests the space that the receiver has left for the writes of transactions.
package struct SpaceQueryMessage: DecodablePeerMessage, WireStruct {
    package static let kind = PeerMessageKind.spaceQuery
    package static let layout = WireLayout(Self.init, \.need)

    /// The bytes of memory that a transaction waits for, which compression may free.
    package var need = 0
}

/// `spaceReply`: the number of bytes by which the sender's data and its log may still grow.
package struct SpaceReplyMessage: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.spaceReply
    package static let layout = WireLayout(Self.init, \.free)

    package var free: ReplicaSpace

    package init(free: ReplicaSpace) { self.free = free }
}

/// `transactionProgress`: the coordinator of a large transaction has begun another step, so the
/// replicas must not take its intents for abandoned. A proposer sends it for a large Paxos round.
package struct TransactionProgressMessage: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.transactionProgress
    package static let layout = WireLayout(Self.init, \.transaction)

    package var transaction: CommitRecord.ID

    init(_ transaction: CommitRecord.ID) { self.transaction = transaction }
}

extension ReplicaSpace: WireStruct {
    package static let layout = WireLayout(Self.init, \.memory, \.log)
}

extension CommitRecord.ID: WireStruct {
    package static let layout = WireLayout(Self.init, \.partition, \.index, \.ballot)
}
