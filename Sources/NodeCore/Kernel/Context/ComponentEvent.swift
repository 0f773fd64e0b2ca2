package import GrepvineDataTypes
package import GrepvineDistCore

/// A notification or request from one component of a node to another, delivered by
/// `Node.dispatchEvents`.
package enum ComponentEvent {
    // Events about replicas and peers.
    /// The given owner may be missing writes in the partition.
    case partitionDirty(Partition, at: NodeID)
    /// Owners have missed writes that others have accepted; see `WritePath.takeMissed`.
    case writesMissed
    /// An owner has answered the write of the hint with this ID.
    indirect case hintAnswered(UInt64, WriteCoordinator.Reply, from: NodeID)
    /// Several consecutive requests to the peer have timed out.
    case peerUnresponsive(NodeID)
    /// A connected peer has left the cluster, and no reply from it will arrive.
    case peerDeleted(NodeID)
    /// This node has lost data that it had acknowledged.
    case dataLost
    /// This node's `MembershipLease` has expired, or a new one has begun.
    case leaseChanged(MembershipLease.Change)
    /// This node discarded its old records of a partition, because the other owners advanced the
    /// purge horizon (the timestamp up to which tombstone GC blocks writes) without it.
    case partitionReset(Partition)
    /// The journal lacks changes of the partition: a page of a recovery or a move was merged, or
    /// the other owners have purged deletes that this node may not have received.
    case journalBypassed(Partition)
    /// A FLUSHALL is now recorded in the checkpoint on disk, so a restart cannot restore the
    /// flushed keys.
    case flushPersisted(UInt64, for: NodeID)
    /// The stream of changes with this ID has got the memory for which it was waiting.
    case feedMemoryGranted(UInt64)
    /// The metadata that this node gossips about itself needs updating.
    case metadataChanged

    /// This node's part in a rebalance has advanced, and the other members should hear of it.
    case transfersAdvanced
    indirect case topologyDecided(Topology)
    /// The outcome of a change of users or tokens: the topology that has it, or a failure.
    indirect case accountChangeDecided(UInt64, Response)
    /// The node has learned that it has adopted the latest topology (rule M4).
    case topologyVerified
    /// A message that this node has sent to itself, with its body if it has one.
    indirect case message(PeerMessageKind, (any DecodablePeerMessage)?, MessageEnvelope)
    /// A message for this grep search could not be sent to the replica.
    case searchSendFailed(SearchID)
    case grepMemoryGranted(GrepStreamID)
    /// A step of a scan, a listing or a FLUSHDB has ended. The next one may follow at once, so the
    /// event waits for a `TimeSlice`.
    indirect case keyspaceStepFinished(KeyspaceStepResult, RequestID)
    /// A transaction has stopped, and must run again once the selected keys are listed.
    indirect case listingNeeded(KeySelection, Transaction, RequestID)
    /// A query needs this replica to reflect a read quorum.
    indirect case barrierRequested(BarrierRequest)
    /// This replica reflects a read quorum of the query's partitions, except the given ones.
    indirect case barrierPassed(BarrierRequest.Waiter, without: PartitionSet)

    // Events about individual keys.
    indirect case read(QuorumReadRequest)
    indirect case readKeys(TransactionReads)
    /// Requests the write of a record to a replica that a read has found to be stale.
    indirect case repair(ReadRepairID, Record, OpenSpan?)
    /// Requests phase 2 of a Paxos round or transaction for each record.
    case accept([AcceptRequest])
    /// Requests that a mutation be assigned a version and replicated as a plain write.
    indirect case mutate(Mutation, ClientWrite)
    /// Requests that an atomic command run on the proposer of its key.
    indirect case execute(QueuedCommand, GrepvineKey)
    /// A client's read has found the root of a chunked collection, and its command needs chunks.
    indirect case chunksNeeded(AtomicCommand, GrepvineKey, RequestID)
    /// An atomic command requested by another component has finished.
    indirect case commandFinished(QueuedCommand.Requester, Response)
    /// A read requested by another component has finished.
    indirect case readFinished(GrepvineKey, PendingRead.Purpose, ReadCoordinator.Outcome)
    /// A quorum has the version of the local copy with which the queue's round has started.
    case localCopyConfirmed(CommandQueue)
    /// The write of the queue's round is neither chosen nor lost, and needs a fence.
    case roundBlocked(CommandQueue)
    /// An owner has refused a round on the key that has succeeded, and may lack the next base too.
    case baseMissed(GrepvineKey)
    /// A round that has waited for a `TimeSlice` may start.
    case roundDue(CommandQueue)
    /// A long transaction that has waited for a `TimeSlice` may take its next step.
    case stepDue(TransactionID)
    /// A write that another component has requested has its outcome. If `mayBeStored`, it has lost,
    /// but a replica may have stored it (rule W4).
    case writeFinished(PendingWrite.Purpose, Partition, WriteCoordinator.Outcome, mayBeStored: Bool)
    /// Requests one run of a blocking command.
    indirect case attempt(Transaction, RequestID)
    /// One run of a blocking command has ended.
    indirect case attemptFinished(RequestID, Response)
    /// The transaction of a client with a cache is about to write these keys.
    indirect case trackedWritesBegan([GrepvineKey], session: UInt64)
    indirect case trackedTransactionFinished(TrackedTransaction)
    /// A transaction or script published a Pub/Sub message.
    case publish([UInt8], to: [UInt8])
    /// The Pub/Sub messages that have waited for a `TimeSlice` may be delivered.
    case publicationsDue
    /// A transaction requests the subscriber counts of all nodes.
    indirect case pollSubscribers(SubscribersQuery, transaction: TransactionID)
    /// The subscriber counts that a transaction requested, by channel or pattern.
    indirect case subscribersPolled(SubscribersQuery, [[UInt8]: Int], transaction: TransactionID)
}

/// How a step of a scan, a listing or a FLUSHDB has ended.
package enum KeyspaceStepResult {
    case page(KeyspaceQueryResult)
    /// The response to a FLUSHALL or a transaction, or the failure of a page.
    case response(Response)
}

/// The replication of one record of an atomic command or transaction to all owners (Paxos phase 2).
/// The record's version is the ballot.
package struct AcceptRequest {
    let record: Record
    let purpose: PendingWrite.Purpose
    /// Whether the record is valid without any other record being written. It is then applied to
    /// the local store last. If another proposer has preempted the write, one rejection suffices
    /// to retry safely, even while a third owner is down.
    var isSingleRecord = false
    /// Encoded replies to forwarded commands; see `ForwardedReplyCodec`.
    var replies: [UInt8] = []
    let admission: WriteAdmission
    var level = GrepvineConsistency.quorum
    /// The nodes on which a transaction has reserved the memory for the record.
    var reservedOn: [NodeID] = []
    /// The key of the record that this one was derived from, if not its own key.
    var deltaBase: GrepvineKey?
    /// The difference from that record, if the sender has it.
    var delta: ValueDelta?
    /// Makes the accept conditional; see `WriteTerms.base`.
    var base: GrepvineVersion?
}

extension NodeContext {
    /// Starts an atomic command on behalf of this node.
    package func execute(
        _ command: AtomicCommand, on key: GrepvineKey,
        for requester: QueuedCommand.Requester = .none
    ) {
        let queued = QueuedCommand(command, for: requester, until: operationDeadline)
        emit(.execute(queued, key))
    }

    /// Starts a read for a component. It is at QUORUM unless its purpose says otherwise.
    ///
    /// - Parameter ballot: Makes the read Paxos phase 1: the owners promise to reject older writes
    ///   (rule C2).
    func read(
        _ key: GrepvineKey, under ballot: GrepvineVersion?, for purpose: PendingRead.Purpose,
        atLeast: GrepvineVersion = .zero, until deadline: Instant
    ) {
        var level = GrepvineConsistency.quorum
        var projection: Projection?
        if case .deltaBase = purpose { level = .one }
        if case .zone = purpose {
            level = .localQuorum
            projection = .reply(AtomicCommand("exists"))
        }
        let request = QuorumReadRequest(
            key, level: level, ballot: ballot, for: purpose, atLeast: atLeast,
            projection: projection,
            until: deadline)
        emit(.read(request))
    }

    /// Replicates one record at QUORUM; see `AcceptRequest`.
    func write(
        _ record: Record, for purpose: PendingWrite.Purpose, admission: WriteAdmission = .ordinary,
        base: GrepvineKey? = nil
    ) {
        let request = AcceptRequest(
            record: record, purpose: purpose, admission: admission, deltaBase: base)
        emit(.accept([request]))
    }
}
