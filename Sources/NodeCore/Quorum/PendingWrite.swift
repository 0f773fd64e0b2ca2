package import GrepvineDistCore

/// A write in flight. It remains after its outcome is reported, while acknowledgements from the
/// remaining replicas are expected. Its record, and any replies to forwarded commands after that,
/// are its bytes in the `RequestQueue`.
package struct PendingWrite {
    /// The reason for a write, which determines how its outcome is handled.
    package enum Purpose {
        indirect case client(ClientWrite)
        /// The span of a traced repair ends with the outcome.
        indirect case readRepair(ReadRepairID, OpenSpan?)
        /// The accept phase of the current Paxos round of this queue.
        case atomic(CommandQueue)
        /// A new chunk, which must be stored before its collection references it. Carries the
        /// chunk's key and the round's ballot.
        indirect case chunk(GrepvineKey, GrepvineVersion)
        /// The write of one of a transaction's keys, or of its commit record.
        case transaction(TransactionID, isCommitted: Bool)
        /// A write that completes a committed transaction on behalf of its failed coordinator.
        indirect case transactionRecovery(CommitRecord.ID)
        /// The deletion of an obsolete commit record or chunk. The outcome is ignored.
        case cleanup

        var kind: WriteCoordinator.Kind {
            switch self {
            case .client(let client): client.version == nil ? .new : .resent
            case .readRepair: .resent
            case .transaction(_, isCommitted: true), .transactionRecovery: .committed
            case .atomic, .chunk, .transaction, .cleanup: .new
            }
        }
    }

    var quorum: QuorumWrite
    let hash: KeyHash
    /// The request of a Redis connection or an ingest, if the write has no `purpose`.
    var request = RequestID.none
    let deadline: Instant
    var startedAt: Instant
    /// The relative expiry, if one was requested. It counts from the version's timestamp.
    var ttl: Duration?
    /// The conditions that are sent with the record. `base` is cleared once an owner has accepted
    /// the write (rule C14).
    var terms = WriteTerms()
    /// The index in `WritePath.purposes`, until the outcome is reported.
    var purpose: SlotArray<Purpose>.Index?
    /// The index in `WritePath.reservations`, if a transaction has reserved memory on some owners.
    var reservation: SlotArray<[NodeID]>.Index?
    /// The number of resends that have been scheduled.
    var resends: Int32 = 0
    /// Whether a resend is scheduled, for example to replicas at which a promise blocks the write.
    var isResendScheduled = false
    /// Whether a quorum read is in flight to determine the write's outcome.
    var isReadingOutcome = false
    /// Whether a reply gives a sample of the latency, as it does until a retransmission.
    var isTimed = true
    var hasReplied = false
}

/// An owner that lacks a write whose outcome is reported.
struct MissingOwner {
    let id: NodeID
    /// The owner's index in the peer table; nil for this node and for an unknown one.
    let peer: Int?
    var wasSkipped = false
    var isOverloaded = false

    /// Whether the owner is down, suspected or slow, so that a hint is the sooner way to it.
    func isLagging(_ context: NodeContext) -> Bool {
        peer.map(context.peers.isLagging(at:)) ?? (id != context.id)
    }

    /// Whether an acknowledgement or a retransmission may soon make a hint unnecessary.
    func isWorthWaitingFor(_ context: NodeContext) -> Bool {
        context.isReachable(id) && !isOverloaded && !(wasSkipped && isLagging(context))
    }
}
