import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// Recovers partitions whose data this node has lost, by copying them in full from the other
/// owners.
struct ReplicaRecovery {
    /// A paged copy of one partition from one peer.
    struct PartitionPull {
        var partition: Partition
        var peer: NodeID
        var cursor: UInt64 = 0
        let startedAt: Instant
        var deadline: Instant
        var retriesLeft = 4
        /// Whether every record received so far could be merged.
        var isFullyMerged = true
        /// Hashes of the keys copied so far.
        var keyHashes: Set<UInt64> = []
    }

    /// A partition to copy and the peer to copy it from.
    struct PullTask: Hashable {
        var partition: Partition
        var peer: NodeID
    }

    /// When to retry the partitions that are still recovering.
    var nextRetry = Instant.distantFuture
    /// The time by which all operations involving this node's previous boot have ended. Until then,
    /// a write acknowledged by that boot can still complete by reaching another owner late. Earlier
    /// copies are kept, but only a copy started after this time proves that nothing is missing
    /// (rule R5, design decision 0010).
    let previousBootDeadline: Instant
    /// Whether each peer was in sync at its first reply. Later replies do not show whether data
    /// survived, because peers that all lost their data recover from each other.
    private(set) var peerWasInSync: [NodeID: Bool] = [:]
    private(set) var queue: [PullTask] = []
    private var queued: Set<PullTask> = []
    var active: [UInt64: PartitionPull] = [:]

    static let maxConcurrentPulls = 8
    static let pageBytes = 256 << 10

    /// - Parameter previousBootDeadline: the time by which all operations involving this node's
    ///   previous boot have ended.
    init(previousBootDeadline: Instant) { self.previousBootDeadline = previousBootDeadline }

    mutating func recordPeerState(_ peer: NodeID, isPeerInSync: Bool) {
        if peerWasInSync[peer] == nil { peerWasInSync[peer] = isPeerInSync }
    }

    mutating func clearPeerStates() { peerWasInSync = [:] }

    /// Queues a pull unless it is already queued or running. The queue is bounded by partitions ×
    /// owners.
    mutating func enqueue(_ partition: Partition, from peer: NodeID) {
        let task = PullTask(partition: partition, peer: peer)
        guard !active.values.contains(where: { $0.partition == partition && $0.peer == peer }),
            queued.insert(task).inserted
        else { return }
        queue.append(task)
    }

    /// Removes and returns the next pull to start, unless the concurrency limit is reached.
    mutating func dequeue() -> PullTask? {
        guard active.count < Self.maxConcurrentPulls, !queue.isEmpty else { return nil }
        let task = queue.removeFirst()
        queued.remove(task)
        return task
    }

    /// Cancels the running copies of a partition whose local records have just been dropped, since
    /// the pages merged so far are gone too.
    mutating func cancelPulls(_ partition: Partition) {
        active = active.filter { $0.value.partition != partition }
    }

    /// Removes all queued and running pulls from `peer`.
    mutating func removePeer(_ peer: NodeID) {
        queue.removeAll { $0.peer == peer }
        queued = Set(queue)
        active = active.filter { $0.value.peer != peer }
    }

    var pendingCount: Int { queue.count + active.count }
}

/// The recovery protocol: a node that has lost its data pulls each partition from the other owners,
/// page by page (rule R5).
extension ReplicaRecovery {
    /// Starts recovery of all owned partitions. A partition counts towards no quorum until it has
    /// recovered.
    mutating func start(_ context: inout NodeContext, _ replica: inout LocalReplica) {
        guard let topology = context.topology else { return }
        replica.partitions.beginRecovery(ofAllIn: topology, as: context.id)
        clearPeerStates()
        guard replica.recoveringCount > 0 else { return logRecoveryFinished(&context, replica) }
        context.log(.info, "recovery-started", ["partitions": .count(replica.recoveringCount)])
        resume(&context, replica)
        context.events.append(.metadataChanged)
    }

    /// Starts recovery because a peer has seen a later state of this node than its log holds.
    mutating func startForOldCopy(
        seenBy peer: NodeID, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let hint =
            "the data directory is an old copy; newer records will be recovered from other replicas"
        let name = context.name(of: peer)
        context.log(.error, "records-missing", ["seen-by": .text(name), "hint": .text(hint)])
        replica.startHistoryAfterRestart(context)
        start(&context, &replica)
    }

    /// Applies a new topology, and starts recovery if the node has lost data or gained partitions.
    mutating func adopt(
        _ new: Topology, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let isFirst = !replica.partitions.hasTopology
        replica.partitions.adopt(new, as: context.id)
        if isFirst {
            // The topology names a previous boot of this node, whose data is lost unless it was
            // persisted (rule R5). That boot's epoch can be higher than ours if the wall clock was
            // set back.
            if new.member(context.id)?.bootEpoch != context.bootEpoch {
                if replica.persistence.isIntact {
                    replica.markAllBehind(context)
                } else {
                    start(&context, &replica)
                }
            }
        } else {
            resume(&context, replica)
        }
    }

    mutating func resume(_ context: inout NodeContext, _ replica: borrowing LocalReplica) {
        guard replica.recoveringCount > 0 else { return }
        nextRetry = min(nextRetry, context.now.instant + context.configuration.repair.interval)
        // A partition copy completes the recovery only if it starts after `previousBootDeadline`,
        // so try again at that time.
        if context.now.instant < previousBootDeadline {
            context.timers.add(.recovery, due: previousBootDeadline)
        }
        let linked = context.peers.all.filter(\.isConnected).map(\.id)
        for exchange in replica.partitions.pendingCopies(limit: 4096, isReachable: linked.contains)
        {
            enqueue(exchange.partition, from: exchange.peer)
        }
        startPulls(&context, replica)
    }

    /// Retries the partitions that are still recovering.
    mutating func retry(_ context: inout NodeContext, _ replica: borrowing LocalReplica) {
        nextRetry =
            replica.recoveringCount > 0
            ? context.now.instant + context.configuration.repair.interval : .distantFuture
        resume(&context, replica)
    }

    mutating func startPulls(_ context: inout NodeContext, _ replica: borrowing LocalReplica) {
        while let task = dequeue() {
            let pull = PartitionPull(
                partition: task.partition, peer: task.peer, startedAt: context.now.instant,
                deadline: context.now.instant + context.timeouts.retry)
            continuePull(pull, context.nextID(), &context, replica)
        }
    }

    private mutating func continuePull(
        _ pull: PartitionPull, _ id: UInt64, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) {
        var pull = pull
        pull.deadline = context.now.instant + context.timeouts.retry
        active[id] = pull
        context.timers.add(.pull(id), due: pull.deadline)
        let message = RecoveryPullMessage(
            partition: pull.partition, cursor: pull.cursor,
            digest: replica.store.digest(of: pull.partition),
            horizon: replica.horizons[pull.partition]
        )
        _ = context.send(message, id, to: pull.peer)
    }

    /// Requests an overdue page again. After a few attempts the partition is left to the next
    /// `retry`.
    mutating func handlePullTimeout(
        _ id: UInt64, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        guard var pull = active[id], pull.deadline <= context.now.instant else { return }
        active[id] = nil
        guard pull.retriesLeft > 0, context.peers[pull.peer]?.isConnected == true else {
            return startPulls(&context, replica)
        }
        pull.retriesLeft -= 1
        continuePull(pull, context.nextID(), &context, replica)
    }

    /// Serves one page of a partition to a recovering peer.
    mutating func handlePull(
        _ message: RecoveryPullMessage, _ request: UInt64, from peer: NodeID,
        _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard context.isOwner(of: message.partition) else {
            let body = RecoveryPullReplyMessage(.notOwner, horizon: .none).encoded()
            _ = context.send(.pullReply, request, body, to: peer)
            return
        }
        // Serve no page while a transaction on this partition is unresolved: the recovering peer
        // has lost the transaction's locks (intents) and could miss its writes. The peer retries
        // the request.
        let timeouts = context.timeouts
        if replica.promises.hasUnresolvedTransaction(
            message.partition, after: context.now.instant - timeouts.operation * 3,
            before: context.now.instant - timeouts.retry * 2)
        {
            return
        }
        replica.adoptHorizon(message.horizon, of: message.partition, &context)
        let horizon = replica.horizons[message.partition]
        let isRecovering = replica.state(of: message.partition, context).isRecovering
        if message.cursor == 0, replica.store.digest(of: message.partition) == message.digest {
            let body = RecoveryPullReplyMessage(
                .equal, isRecovering: isRecovering, horizon: horizon,
                evictions: evictions(of: message.partition, replica)
            ).encoded()
            _ = context.send(.pullReply, request, body, to: peer)
            return
        }
        var records: [UInt8] = []
        var corrupt: [Key] = []
        if replica.store.hasColdValues {
            // Prefetch the page's cold values, so that the disk reads run in parallel.
            var size = 0
            _ = replica.store.scan(from: message.cursor, in: message.partition) { record in
                record.fetch()
                size += record.size
                return size < Self.pageBytes
            }
        }
        let next = replica.store.scan(from: message.cursor, in: message.partition) { record in
            if record.isFullRecordValid {
                records.append(contentsOf: record.encoded)
            } else {
                corrupt.append(Key(Array(record.key)))
            }
            return records.count < Self.pageBytes
        }
        replica.dropCorrupt(corrupt, &context)
        context.metrics.syncBytes += UInt64(records.count)
        let body = RecoveryPullReplyMessage(
            .page, next: next, isRecovering: isRecovering, horizon: horizon,
            evictions: next == nil ? evictions(of: message.partition, replica) : EvictionList()
        ).encoded(with: records)
        _ = context.send(.pullReply, request, body, to: peer)
    }

    private func evictions(of partition: Partition, _ replica: borrowing LocalReplica)
        -> EvictionList
    {
        let history = replica.store.evictions(of: partition)
        return EvictionList(floor: history.floor, entries: history.entries)
    }

    /// Merges a received page and requests the next. Merging is idempotent, so duplicate pages are
    /// harmless.
    mutating func handlePullReply(
        _ body: UnsafeRawBufferPointer, _ id: UInt64, from peer: NodeID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard var pull = active[id], pull.peer == peer,
            let (message, records) = RecoveryPullReplyMessage.decode(body)
        else { return }
        active[id] = nil
        if message.status != .notOwner {
            recordPeerState(peer, isPeerInSync: !message.isRecovering)
        }
        // Adopting the peer's purge horizon can drop this node's records of the partition. The
        // pages copied so far and the digest that was compared are then invalid, so start again.
        if replica.adoptHorizon(message.horizon, of: pull.partition, &context) {
            return startPulls(&context, replica)
        }
        if message.status == .page {
            guard
                let merged = replica.mergeCopies(
                    records, from: HorizonList(pull.partition, message.horizon),
                    collectingKeyHashes: true,
                    accepts: { $0 == pull.partition }, &context)
            else {
                context.metrics.invalidFrames += 1
                return startPulls(&context, replica)
            }
            context.metrics.recordsSynced += UInt64(merged.accepted)
            pull.isFullyMerged = pull.isFullyMerged && merged.isComplete
            pull.keyHashes.formUnion(merged.keyHashes)
            if let next = message.next {
                pull.cursor = next
                pull.retriesLeft = 4
                return continuePull(pull, context.nextID(), &context, replica)
            }
        }
        mergeEvictionHistory(message, &pull, &context, &replica)
        if message.status != .notOwner, pull.isFullyMerged {
            completePull(pull, isPeerInSync: !message.isRecovering, &context, &replica)
        }
        startPulls(&context, replica)
    }

    /// Merges the peer's eviction history, which arrives with the last page.
    private mutating func mergeEvictionHistory(
        _ message: RecoveryPullReplyMessage, _ pull: inout PartitionPull,
        _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard context.clock.observe(message.evictions.latest, at: context.now.wall) else {
            pull.isFullyMerged = false
            return
        }
        replica.mergeEvictionHistory(
            message.evictions, of: pull.partition,
            holding: message.status == .page ? pull.keyHashes : nil)
    }

    /// Records that all of the peer's records of a partition have been merged. A copy that started
    /// while writes of this node's previous boot could still complete (before
    /// `previousBootDeadline`) does not count and must be repeated.
    private mutating func completePull(
        _ pull: PartitionPull, isPeerInSync: Bool, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard replica.recoveringCount > 0 else { return }
        if pull.startedAt >= previousBootDeadline {
            replica.partitions.recordCopy(
                pull.partition, from: pull.peer, peerIsInSync: isPeerInSync)
            replica.partitions.recoveryWritesDeadline =
                context.now.instant + context.timeouts.operation
        } else if context.now.instant >= previousBootDeadline {
            enqueue(pull.partition, from: pull.peer)
        }
        guard replica.recoveringCount == 0 else { return }
        logRecoveryFinished(&context, replica)
        context.events.append(.metadataChanged)
    }

    /// Logs the end of recovery, as a warning if the data was lost because all owners of an
    /// in-memory cluster restarted together.
    private mutating func logRecoveryFinished(
        _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        let documents = LogValue.count(replica.store.statistics.liveKeys)
        guard !replica.isPersistent, !peerWasInSync.values.contains(true) else {
            return context.log(.info, "recovery-finished", ["documents": documents])
        }
        context.log(
            .warning, "recovery-finished",
            [
                "documents": documents,
                "hint": .text(
                    "no other replica had the data: records are kept only in memory and"
                        + " all replicas restarted together; restart nodes one at a time and"
                        + " wait until each is ready"),
            ])
    }
}
