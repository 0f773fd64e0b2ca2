import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineTransport

/// A read in flight. Its key is its bytes in the `RequestQueue`. It holds no reference, so the
/// compiler reads its fields in place.
package struct PendingRead {
    /// The reason for a read, which determines how its outcome is handled.
    package enum Purpose {
        case get(ClientRead)
        /// The read of a client that caches the result.
        case trackedGet(ClientRead)
        /// The read of a changed value for a stream of changes.
        case feed(UInt64)
        /// A delete that is a plain write. The read only tells whether the key had a value.
        indirect case delete(ClientWrite)
        /// The read phase of a Paxos round that runs atomic commands on the key. If `rewrites`, the
        /// round stores the value under its ballot even if no command changes it.
        case atomic(rewrites: Bool)
        /// A transaction's read. If it carries the ID of the transaction's commit record, it also
        /// locks the key against other writers (an intent) until the transaction is resolved.
        /// A watched key without a record counts as evicted if records after its `removalBound`
        /// have been purged or flushed.
        case transaction(TransactionID, CommitRecord.ID?, removalBound: HybridTimestamp?)
        /// The read of WATCH. Writes with timestamps up to `earlier` began before the command.
        case watch(RequestID, earlier: HybridTimestamp)
        /// The read of one part of a large commit record, to recover its transaction.
        case commitPart(CommitRecord.ID)
        /// The read of one owner's record, from which to rebuild a delta of a commit record.
        indirect case deltaBase(CommitRecord.ID, owner: NodeID)
        /// A read at LOCAL_QUORUM that brings a write to this node's zone before it is
        /// acknowledged (rule R4).
        indirect case zone(ZoneWaiter)
        /// The read of a chunk that a command needs, given by the collection's key and the chunk's
        /// name.
        case chunk(GrepvineKey, [UInt8])
        /// A read that determines the outcome of a write for which a replica has reported a newer
        /// version.
        case writeConflict(UInt64)
    }

    /// The reply or transaction that waits until a read for `Purpose.zone` succeeds or fails.
    package enum ZoneWaiter {
        case reply(Response, RequestID)
        case transaction(TransactionID)
    }

    /// A value that waits for the other owners to confirm its version.
    enum HeldValue {
        /// A record in its storage encoding, for a Redis connection.
        case encoded([UInt8])
        case record(Record)
    }

    var quorum: QuorumRead
    let hash: KeyHash
    /// The request of a Redis connection, if the read has no `details`.
    var request = RequestID.none
    let deadline: Instant
    let startedAt: Instant
    /// When to ask one more replica; `distantFuture` if no hedge is pending.
    var hedgeAt = Instant.distantFuture
    /// The size in bytes of the values received so far, plus an estimate for a large value that is
    /// expected from another node.
    var bytes = 0
    /// The index in `ReadPath.details`. A Redis connection's read gets one with its coordinator.
    var details: SlotArray<QuorumReadRequest>.Index?
    /// The index in `ReadPath.coordinators`, once `quorum` no longer counts the replies.
    var coordinator: SlotArray<ReadCoordinator>.Index?
    /// The index in `ReadPath.commands`, if a Redis connection wants the reply to a command.
    var command: SlotArray<AtomicCommand>.Index?
    /// The index in `ReadPath.values`.
    var value: SlotArray<HeldValue>.Index?
    /// The part of a string that the command needs.
    var access = StringAccess.value
    /// Whether the local replica counts, and has yet to be read. It is read last, so that its value
    /// need not be held.
    var defersLocalRead = false
    /// Whether a reply gives a sample of the latency, as it does until a retransmission.
    var isTimed = true
}

/// A read that is not simply a Redis connection's.
package struct QuorumReadRequest {
    let key: GrepvineKey
    let level: GrepvineConsistency
    /// If set, the read is a Paxos prepare: replicas that reply promise to accept no lower version
    /// (rule C2).
    let ballot: GrepvineVersion?
    var purpose: PendingRead.Purpose
    /// A version that some owner is known to store; the read must return at least this version.
    let atLeast: GrepvineVersion
    let deadline: Instant
    /// The version of the local record, if the round of this queue has just read it. The read may
    /// then end with `localCopyConfirmed` instead of returning the record.
    var localCopy: (version: GrepvineVersion, queue: CommandQueue)?
    /// The result that serves the reader in place of a large value.
    var projection: Projection?

    package init(
        _ key: GrepvineKey, level: GrepvineConsistency = .quorum, ballot: GrepvineVersion? = nil,
        for purpose: PendingRead.Purpose, atLeast: GrepvineVersion = .zero,
        projection: Projection? = nil, until deadline: Instant
    ) {
        self.key = key
        self.level = level
        self.ballot = ballot
        self.purpose = purpose
        self.atLeast = atLeast
        self.projection = projection?.isWorthSending == true ? projection : nil
        self.deadline = deadline
    }

    /// Nil if the read has no ballot.
    var prepare: PaxosPrepareMessage? { ballot.map(purpose.prepare(under:)) }

    /// Whether the read waits for a promise to end. A round must fail instead, because the rewrite
    /// that would end the promise is queued behind it.
    var waitsForPromises: Bool { if case .atomic = purpose { false } else { ballot == nil } }
}

extension PendingRead.Purpose {
    /// The one replica that the read asks, if it is not free to choose.
    var owner: NodeID? { if case .deltaBase(_, let owner) = self { owner } else { nil } }

    func prepare(under ballot: GrepvineVersion) -> PaxosPrepareMessage {
        guard case .transaction(_, let id, _) = self else { return PaxosPrepareMessage(ballot) }
        return PaxosPrepareMessage(ballot, for: id)
    }
}

extension RequestID {
    /// The ID of a read or write for which no client waits directly.
    static var none: RequestID { RequestID(session: 0, number: 0) }
}
