package import GrepvineDistCore
import GrepvineTransport

/// State of a read on the general path that is waiting for replicas.
package struct PendingRead {
    /// The reason for a read, which determines how its outcome is handled.
    package enum Purpose {
        /// A client's GET, and any identical GETs pipelined directly after it, which share the
        /// reply.
        case get(RequestID, [RequestID])
        /// The read of a client that caches the result.
        case trackedGet(RequestID)
        /// The read of a changed value for a stream of changes.
        case feed(UInt64)
        /// A delete. It writes a tombstone after the read, and reports whether the key had a value.
        case delete(RequestID, Consistency, retrying: Version?)
        /// A change of expiry, which rewrites the value that was read.
        indirect case expire(ExpiryChange)
        /// A read at ALL, whose read repair brings an atomic change of expiry to every owner.
        indirect case confirmExpiry(RequestID, WriteReceipt)
        /// A SET that reads first, to preserve the key's expiry or to choose a version above the
        /// stored one.
        indirect case set(RequestID, Mutation, level: Consistency, keepsExpiry: Bool)
        /// The read phase of a Paxos round that runs atomic commands on the key. If `rewrites`, the
        /// round stores the value under its ballot even if no command changes it.
        case atomic(rewrites: Bool)
        /// A transaction's read. If it carries the ID of the transaction's commit record, it also
        /// locks the key against other writers (an intent) until the transaction is resolved.
        /// A watched key without a record counts as evicted if records after its `removalBound`
        /// have been purged or flushed.
        case transaction(UInt64, CommitRecord.ID?, removalBound: HybridTimestamp?)
        /// The read of WATCH. Writes with timestamps up to `earlier` began before the command.
        case watch(RequestID, earlier: HybridTimestamp)
        /// The read of one part of a large commit record, to recover its transaction.
        case commitPart(CommitRecord.ID)
        /// A quorum read that copies a failed proposer's write to a majority by read repair, so
        /// that the outcome of a forwarded command can be determined.
        case outcomeRecovery(UInt64)
        /// The read of a chunk that a command needs, given by the collection's key and the chunk's
        /// name.
        case chunk(Key, [UInt8])
        /// A read that determines the outcome of a write for which a replica has reported a newer
        /// version.
        case writeConflict(UInt64)
    }

    let key: Key
    let partition: Partition
    var coordinator: ReadCoordinator
    /// If set, the read is a Paxos prepare: replicas that reply promise to accept no lower version
    /// (rule C2).
    let ballot: Version?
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
}

/// A request to change a key's expiry. The value is read and then rewritten with a version
/// immediately above the one read, so that any new value or delete wins over it.
package struct ExpiryChange {
    package let request: RequestID
    package let expiration: Expiration
    package let level: Consistency

    package init(request: RequestID, expiration: Expiration, level: Consistency) {
        (self.request, self.expiration, self.level) = (request, expiration, level)
    }
}

/// The content of a write before it is assigned a version.
package struct Mutation {
    package var key: Key
    var kind = RecordKind.value
    package var expiry: WallTime?
    /// A relative expiry, which overrides `expiry`. It counts from the version's timestamp, so that
    /// every retry under that version produces an identical record (rule V2).
    package var ttl: Duration?
    package var contentType = ContentType.bytes
    package var value: [UInt8] = []
    package var versionChoice = VersionChoice.now
    var admission = WriteAdmission.ordinary
    /// The request, if the mutation rewrites a value with a new expiry.
    var expiryChange: ExpiryChange?

    package init(
        key: Key, kind: RecordKind = RecordKind.value, expiry: WallTime? = nil,
        ttl: Duration? = nil, contentType: ContentType = ContentType.bytes, value: [UInt8] = [],
        versionChoice: VersionChoice = VersionChoice.now,
        admission: WriteAdmission = WriteAdmission.ordinary, expiryChange: ExpiryChange? = nil
    ) {
        (self.key, self.kind, self.expiry) = (key, kind, expiry)
        (self.ttl, self.contentType, self.value) = (ttl, contentType, value)
        (self.versionChoice, self.admission, self.expiryChange) = (
            versionChoice, admission, expiryChange
        )
    }

    /// How the version of a write is chosen.
    package enum VersionChoice: Hashable {
        /// A new version from this node's clock.
        case now
        /// A new version from this node's clock, which should exceed the given result of a quorum
        /// read.
        case above(Version)
        /// The version immediately above the given result of a quorum read, for rewriting the same
        /// value.
        case successorOf(Version)
        /// The version of an earlier attempt that may have been applied (rule W4).
        case reusing(Version)
    }
}

extension PendingRead {
    /// The Paxos prepare message for this read; nil if the read has no ballot.
    var promise: PaxosPrepareMessage? { ballot.map(purpose.prepare(under:)) }
}

extension PendingRead.Purpose {
    func prepare(under ballot: Version) -> PaxosPrepareMessage {
        guard case .transaction(_, let id, _) = self else { return PaxosPrepareMessage(ballot) }
        return PaxosPrepareMessage(ballot, for: id)
    }
}

extension PendingRead {
    /// Whether the read has timed out. A read for the change feed outlasts its deadline while a
    /// reply is in transit, because the feed cannot continue without the value (rule A4).
    func isOverdue(_ context: borrowing NodeContext) -> Bool {
        guard deadline <= context.now.instant else { return false }
        guard case .feed = purpose else { return true }
        return outstanding.allSatisfy { deadline <= context.linkTime(of: $0.owner) }
    }
}
