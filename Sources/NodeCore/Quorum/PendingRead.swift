package import GrepvineDistCore
import GrepvineTransport

/// State of a read on the general path that is waiting for replicas.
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

    let key: GrepvineKey
    let partition: Partition
    var coordinator: ReadCoordinator
    /// If set, the read is a Paxos prepare: replicas that reply promise to accept no lower version
    /// (rule C2).
    let ballot: GrepvineVersion?
    var purpose: Purpose
    let deadline: Instant
    /// When the first requests were sent, for latency samples. Nil after a retransmission or hedge,
    /// which makes samples ambiguous.
    var startedAt: Instant?
    /// Requests to replicas that have no reply yet.
    var outstanding: [ReadCoordinator.ReplicaRequest] = []
    /// Size in bytes of the values received so far, plus an estimate for a value that is expected
    /// from another node.
    var bytes = 0
    /// The result that a replica may return in place of a large value.
    var projection: Projection?
}

extension PendingRead {
    /// The Paxos prepare message for this read; nil if the read has no ballot.
    var promise: PaxosPrepareMessage? { ballot.map(purpose.prepare(under:)) }

    /// Whether the read waits for a promise to end. A round must fail instead, because the rewrite
    /// that would end the promise is queued behind it.
    var waitsForPromises: Bool { if case .atomic = purpose { false } else { ballot == nil } }
}

extension PendingRead.Purpose {
    /// The level of a `QuorumReadRequest`.
    var level: GrepvineConsistency {
        switch self {
        case .deltaBase: .one
        case .zone: .localQuorum
        default: .quorum
        }
    }

    /// The requests of a client that the read answers, if any.
    var client: ClientRead? {
        switch self {
        case .get(let client), .trackedGet(let client): client
        default: nil
        }
    }

    /// The one replica that the read asks, if it is not free to choose.
    var owner: NodeID? { if case .deltaBase(_, let owner) = self { owner } else { nil } }

    func prepare(under ballot: GrepvineVersion) -> PaxosPrepareMessage {
        guard case .transaction(_, let id, _) = self else { return PaxosPrepareMessage(ballot) }
        return PaxosPrepareMessage(ballot, for: id)
    }
}

extension PendingRead {
    /// Whether the read has timed out. A read for the change feed outlasts its deadline while a
    /// reply is in transit, because the feed cannot continue without the value (rule A4).
    func isOverdue(_ context: NodeContext) -> Bool {
        guard deadline <= context.now.instant else { return false }
        guard case .feed = purpose else { return true }
        return outstanding.allSatisfy { deadline <= context.linkTime(of: $0.owner) }
    }
}
