package import GrepvineDistCore
import GrepvineStorage

/// Copies partitions from their other owners: those whose data this node has lost, and those that
/// are moving to it.
///
/// Under load, large partitions are not pulled many at a time even for a stopping member. A full
/// node compresses and evicts for every page that it merges, and clients' requests would wait.
package struct ReplicaRecovery {
    /// A partition to copy and the peer to copy it from.
    typealias PullTask = RecoveryTracker.Exchange

    /// When to retry the partitions that are still recovering.
    private var nextRetry = Instant.distantFuture
    /// The time by which all operations involving this node's previous boot have ended. Until then,
    /// a write acknowledged by that boot can still complete by reaching another owner late. Earlier
    /// copies are kept, but only a copy started after this time proves that nothing is missing
    /// (rule R5, docs/design/replication.md).
    private(set) var previousBootDeadline: Instant
    /// Whether each peer was in sync at its first reply. Later replies do not show whether data
    /// survived, because peers that all lost their data recover from each other.
    private var peerWasInSync: [NodeID: Bool] = [:]
    /// When the recovery of all partitions began; nil once it has ended.
    private var restartedAt: Instant?
    /// A timestamp above the writes that were lost in that restart, and in those of the peers that
    /// are recovering too; nil until it is needed.
    private var resetLimit: HybridTimestamp?
    private(set) var queue: [PullTask] = []
    private var queued: Set<PullTask> = []
    /// The pulls of recovery that have begun, and all pulls of moves.
    private(set) var transfer = RecordTransfer<PartitionPull>(limit: .rebalance)
    private var losses = LossDetector()
    /// The partitions whose latest recovery pull was rejected for lack of memory or disk space.
    private var outOfSpace = PartitionSet()
    private var moves = MovePulls()
    /// No further partition is dropped before this time.
    private var nextDropAt = Instant.start

    static let maxConcurrentPulls = 8
    package static let spaceAdvice =
        "out of memory or disk space; delete keys, or restart it with more space (--max-memory)"

    /// - Parameter previousBootDeadline: the time by which all operations involving this node's
    ///   previous boot have ended.
    package init(previousBootDeadline: Instant) { self.previousBootDeadline = previousBootDeadline }

    /// Queues a pull unless it is already queued or running. The queue is bounded by partitions ×
    /// owners.
    mutating func enqueue(_ partition: Partition, from peer: NodeID) {
        let task = PullTask(partition: partition, peer: peer)
        guard !transfer.inFlight.contains(where: { $0.partition == partition && $0.peer == peer }),
            queued.insert(task).inserted
        else { return }
        queue.append(task)
    }

    /// Removes and returns the next pull to start, unless the concurrency limit is reached.
    private mutating func dequeue(_ context: NodeContext) -> PullTask? {
        guard !queue.isEmpty,
            transfer.inFlight.count(where: { $0.purpose == .recovery }) < Self.maxConcurrentPulls
        else { return nil }
        let busy = transfer.busyPeers(context)
        guard let index = queue.firstIndex(where: { !busy.contains($0.peer) }) else { return nil }
        let task = queue.remove(at: index)
        queued.remove(task)
        return task
    }

    /// Whether a partition cannot finish its recovery for lack of memory or disk space.
    package func lacksSpace(_ replica: LocalReplica) -> Bool {
        replica.recoveringCount > 0
            && outOfSpace.elements.contains { !replica.partitions.countsForQuorum($0) }
    }

    /// Cancels the copies of partitions whose owners have changed, or whose local records have just
    /// been dropped together with the pages merged so far.
    package mutating func cancelPulls(_ partitions: PartitionSet, _ context: NodeContext) {
        removePulls(context) { partition, _ in partitions.contains(partition) }
    }

    package mutating func linkUp(_ peer: NodeID, _ context: NodeContext, _ replica: LocalReplica) {
        if context.topology != nil { resume(context, replica) }
    }

    /// Removes all queued and running pulls from `peer`, and starts others in their place.
    package mutating func linkDown(_ peer: NodeID, _ context: NodeContext, _ replica: LocalReplica)
    {
        replica.watchAbsentOwners(including: peer, context)
        removePulls(context) { $1 == peer }
        context.transferBudget.resetWindow(of: peer)
        startPulls(context, replica)
    }

    private mutating func removePulls(
        _ context: NodeContext, where isRemoved: (Partition, NodeID) -> Bool
    ) {
        for task in queue where isRemoved(task.partition, task.peer) { queued.remove(task) }
        queue.removeAll { isRemoved($0.partition, $0.peer) }
        for pull in transfer.cancel(context, where: { isRemoved($0.partition, $0.peer) }) {
            pull.span?.end(.cancelled)
        }
    }

    package var pendingCount: Int { queue.count + transfer.count }

    /// A paged copy of one partition from one peer.
    struct PartitionPull: PagedCopy {
        let partition: Partition
        let peer: NodeID
        let purpose: RecoveryPullMessage.Purpose
        var cursor: UInt64 = 0
        let startedAt: Instant
        /// The local records when the digests were found to differ; nil until then.
        var fingerprints: [UInt64]?
        var retriesLeft = 4
        /// Whether every record received so far could be merged.
        var isFullyMerged = true
        /// Whether the peer withheld roots from any of the pages.
        var mayLackRoots = false
        /// Hashes of the keys copied so far.
        var keyHashes: [UInt64] = []
        var span: OpenSpan?

        var kind: TransferKind { purpose.kind }

        /// A joint phase must be short, and few catch-ups need more than one small page.
        var isUrgent: Bool { purpose == .catchUp && cursor == 0 }

        init(
            _ partition: Partition, from peer: NodeID, for purpose: RecoveryPullMessage.Purpose,
            _ context: NodeContext
        ) {
            self.partition = partition
            self.peer = peer
            self.purpose = purpose
            startedAt = context.now.instant
        }
    }
}

/// The recovery protocol: a node that has lost its data pulls each partition from the other owners,
/// page by page (rule R5).
extension ReplicaRecovery {
    /// Starts recovery of all owned partitions. A partition counts towards no quorum until it has
    /// recovered.
    package mutating func start(_ context: NodeContext, _ replica: LocalReplica) {
        guard let topology = context.topology else { return }
        replica.recordAbsence(context)
        replica.partitions.beginRecovery(ofAllIn: topology, as: context.id)
        for partition in Partition.all { replica.moves.restart(partition) }
        restartedAt = context.now.instant
        resetLimit = nil
        peerWasInSync = [:]
        guard replica.recoveringCount > 0 else { return logRecoveryFinished(context, replica) }
        context.log(.info, "recovery-started", ["partitions": .count(replica.recoveringCount)])
        resume(context, replica)
        context.emit(.metadataChanged)
    }

    /// Starts recovery because a peer has seen a later state of this node than its log holds.
    package mutating func startForOldCopy(
        seenBy peer: NodeID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let hint =
            "the data directory is an old copy; newer records will be recovered from other replicas"
        let name = context.name(of: peer)
        context.log(.error, "records-missing", ["seen_by": .text(name), "hint": .text(hint)])
        replica.startHistoryAfterRestart(context)
        start(context, replica)
    }

    /// Follows a change of the membership lease (rule M7).
    package mutating func handle(
        _ change: MembershipLease.Change, _ context: NodeContext, _ replica: LocalReplica
    ) {
        switch change {
        case .expired:
            // If the records are dropped, the writes that were acknowledged until now are lost.
            let timeouts = context.timeouts
            previousBootDeadline = context.now.instant + timeouts.operation + timeouts.retry
            resume(context, replica)
        case .resumed:
            replica.markAllBehind(context)
            replica.recordAbsence(context)
        case .replaced: dropRecords(context, replica)
        }
        context.emit(.metadataChanged)
    }

    /// Drops all records and recovers as after a restart.
    private mutating func dropRecords(_ context: NodeContext, _ replica: LocalReplica) {
        cancelPulls(PartitionSet(Partition.all), context)
        for partition in Partition.all { _ = replica.drop(partition) }
        costlyInvariant(
            Partition.all.allSatisfy { replica.store.keys(in: $0) == 0 }, rule: "M7",
            "a member that may have been removed keeps records")
        replica.partitions.lease.finishDropping()
        replica.startHistoryAfterRestart(context)
        start(context, replica)
    }

    /// Applies a new topology, and starts recovery if the node has lost data or gained partitions.
    package mutating func adopt(
        _ new: Topology, after old: Topology?, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let changed = old.map(new.partitionsChanged) ?? PartitionSet()
        let wasLearning = replica.moves.learning
        prepareStore(for: new, after: old, changed: changed, context, replica)
        replica.partitions.adopt(new, as: context.id, copied: replica.moves.copied)
        replica.moves.adopt(new, after: old, context)
        replica.endAllPromises(in: PartitionSet(Partition.all.filter { !context.isOwner(of: $0) }))
        var cancelled = wasLearning
        cancelled.subtract(replica.moves.learning)
        cancelled.formUnion(changed)
        cancelPulls(cancelled, context)
        if new.plan == nil {
            for pull in transfer.reset() { pull.span?.end(.cancelled) }
            moves = MovePulls()
        }
        if old == nil {
            // The topology names a previous boot of this node, whose data is lost unless it was
            // persisted (rule R5). That boot's epoch can be higher than ours if the wall clock was
            // set back.
            if new.member(context.id)?.bootEpoch != context.bootEpoch {
                if replica.persistence.isIntact {
                    replica.markAllBehind(context)
                    replica.recordAbsence(context)
                } else {
                    start(context, replica)
                }
                costlyInvariant(
                    replica.persistence.isIntact
                        || Partition.all.allSatisfy {
                            replica.partitions.isRecovering($0) || !context.isOwner(of: $0)
                                || new.establishedOwners(of: $0) == [context.id]
                        }, rule: "D2", "a node that has lost its records votes without recovering")
            }
        }
        for partition in replica.withheld.partitions {
            replica.settleWithheldRecords(in: partition, context)
        }
        if replica.recoveringCount == 0 {
            replica.withheld.stop()
            restartedAt = nil
        }
        resume(context, replica)
        advanceMoves(context, replica)
    }

    package mutating func resume(_ context: NodeContext, _ replica: LocalReplica) {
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
        for partition in replica.withheld.partitions {
            let owners = replica.withheld.uncopiedOwners(of: partition, context)
            for owner in owners where linked.contains(owner) { enqueue(partition, from: owner) }
        }
        startPulls(context, replica)
    }

    private mutating func startPulls(_ context: NodeContext, _ replica: LocalReplica) {
        while let task = dequeue(context) {
            let pull = PartitionPull(task.partition, from: task.peer, for: .recovery, context)
            requestPage(of: pull, context, replica)
        }
    }

    private mutating func requestPage(
        of pull: PartitionPull, _ context: NodeContext, _ replica: LocalReplica
    ) {
        var pull = pull
        if pull.span == nil, pull.cursor == 0 {
            pull.span = context.beginTrace(pull.purpose.spanName, .transfer, with: pull.peer)
            pull.span?.set("grepvine.partition", Int(pull.partition.number))
        }
        let outer = context.enter(pull.span)
        defer { context.enter(outer) }
        let id = context.nextID()
        let digest = replica.store.digest(of: pull.partition)
        if digest == .empty, pull.fingerprints == nil { pull.fingerprints = [] }
        transfer.recordRequest(id, for: pull, context)
        var message = RecoveryPullMessage(
            partition: pull.partition, cursor: pull.cursor, digest: digest,
            horizon: replica.horizons[pull.partition])
        message.purpose = pull.purpose
        message.fingerprints = pull.fingerprints
        if pull.purpose != .recovery {
            context.metrics.rebalance.fingerprintBytes += UInt64(
                8 * (pull.fingerprints?.count ?? 0))
        }
        _ = context.send(message, id, to: pull.peer)
    }

    /// Requests the next page of a pull: at once for recovery, and within the rate limit for a
    /// move.
    private mutating func continuePull(
        _ pull: PartitionPull, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard pull.purpose != .recovery else { return requestPage(of: pull, context, replica) }
        transfer.enqueue(pull, hasBegun: true, context)
        advanceMoves(context, replica)
    }

    /// Requests the pages again that were lost (rule A4). After a few attempts, or if the link
    /// delivers nothing, the partition is left for later.
    private mutating func retryOverduePulls(_ context: NodeContext, _ replica: LocalReplica) {
        while let overdue = transfer.takeOverdue(context) {
            var pull = overdue.copy
            if overdue.mayRepeat, pull.retriesLeft > 0 {
                pull.retriesLeft -= 1
                continuePull(pull, context, replica)
            } else {
                if pull.purpose != .recovery { moves.avoidedSources.insert(pull.peer) }
                endPull(pull, isComplete: false, context, replica)
            }
        }
    }

    /// Merges a received page and requests the next. Merging is idempotent, so duplicate pages are
    /// harmless.
    package mutating func handlePullReply(
        _ body: UnsafeRawBufferPointer, _ id: UInt64, from peer: NodeID,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let (message, records) = RecoveryPullReplyMessage.decode(body),
            var pull = transfer.takeAnswered(
                id, from: peer, bytes: records.count, isSourceBusy: message.isServingClients,
                context)
        else { return }
        pull.span?.add(records.count, to: "grepvine.received_bytes")
        if pull.purpose != .recovery {
            context.metrics.rebalance.receivedBytes += UInt64(records.count)
            if message.isRecovering { moves.avoidedSources.insert(peer) }
        } else if message.status == .notOwner {
            nextRetry = min(nextRetry, context.now.instant + context.timeouts.retry)
        } else {
            if peerWasInSync[peer] == nil { peerWasInSync[peer] = !message.isRecovering }
            if let limit = message.resetLimit, context.time.isKnown,
                let own = limitOfLostWrites(context),
                context.clock.observe(limit, at: context.now.wall)
            {
                resetLimit = max(own, limit)
            }
        }
        // The horizon stands for purged deletes, so a copy that cannot adopt it is incomplete.
        if !context.clock.observe(message.horizon.limit, at: context.now.wall) {
            pull.isFullyMerged = false
        }
        // Adopting the peer's purge horizon can drop this node's records of the partition. The
        // pages copied so far and the digest that was compared are then invalid, so start again.
        guard message.status != .notOwner, message.status != .draining,
            pull.purpose == .recovery || !message.isRecovering,
            !replica.adoptHorizon(message.horizon, of: pull.partition, context),
            mergePage(records, of: message, &pull, context, replica)
        else { return endPull(pull, isComplete: false, context, replica) }
        if message.withholdsRoots { pull.mayLackRoots = true }
        if message.status == .differs {
            pull.fingerprints = replica.fingerprints(of: pull.partition)
        }
        if message.status == .differs || message.next != nil {
            pull.cursor = message.next ?? 0
            pull.retriesLeft = 4
            return continuePull(pull, context, replica)
        }
        invariant(
            message.status != .draining && (pull.purpose == .recovery || !message.isRecovering),
            rule: "M3", "a copy of \(pull.partition) counts, although its source may lack writes")
        mergeEvictionHistory(message, &pull, context, replica)
        if pull.purpose == .recovery,
            !losses.admitsCopy(of: pull.partition, from: peer, message.condition, context, replica)
        {
            pull.isFullyMerged = false
            nextRetry = min(nextRetry, context.now.instant + context.timeouts.operation)
        }
        if pull.isFullyMerged, pull.purpose == .recovery {
            completePull(&pull, isPeerInSync: !message.isRecovering, context, replica)
        }
        endPull(pull, isComplete: pull.isFullyMerged, context, replica)
    }

    /// Merges the records of a page. Returns false if the pull cannot continue.
    private mutating func mergePage(
        _ records: UnsafeRawBufferPointer, of message: RecoveryPullReplyMessage,
        _ pull: inout PartitionPull, _ context: NodeContext, _ replica: LocalReplica
    ) -> Bool {
        let partition = pull.partition
        // A catch-up is journaled, so that the journal's floor can stay at the end of the copy.
        let journal = pull.purpose == .catchUp ? nil : replica.store.keyChanges.journal
        journal?.isPaused = true
        defer { journal?.isPaused = false }
        if journal != nil { context.emit(.journalBypassed(partition)) }
        // The other owners may have accepted writes that this one refused, so its share can exceed
        // its limit. Quorums depend on it, unlike on a node to which the partition is only moving.
        let mayUseReserve =
            (pull.purpose == .recovery || context.isEstablishedOwner(of: partition))
            && !context.configuration.plantedBugs.contains(.unreservedRecovery)
        guard
            let merged = replica.mergeCopies(
                records, from: HorizonList(partition, message.horizon), collectingKeyHashes: true,
                frequencies: message.frequencies,
                admission: mayUseReserve ? .repair : .ordinary,
                accepts: { $0 == partition }, context)
        else {
            context.metrics.invalidFrames += 1
            return false
        }
        pull.isFullyMerged = pull.isFullyMerged && merged.isComplete
        pull.keyHashes += merged.keyHashes + message.skippedKeys
        guard pull.purpose != .recovery else {
            context.metrics.recordsSynced += UInt64(merged.accepted)
            if merged.isFull {
                outOfSpace.insert(partition)
                // The chunks that withheld tombstones would delete may be what fills the store.
                replica.withheld.stop()
            }
            return true
        }
        if !records.isEmpty { moves.isOutOfSpace = merged.isFull }
        return !merged.isFull
    }

    private mutating func endPull(
        _ pull: PartitionPull, isComplete: Bool, _ context: NodeContext, _ replica: LocalReplica
    ) {
        pull.span?.end(isComplete ? nil : .unavailable)
        startPulls(context, replica)
        guard pull.purpose == .recovery else {
            return finishMovePull(pull, isComplete: isComplete, context, replica)
        }
        if isComplete { outOfSpace.remove(pull.partition) }
        // Publish the number of partitions that are left for the next attempt.
        if pendingCount == 0, replica.recoveringCount > 0 {
            context.emit(.metadataChanged)
        }
    }

    /// Merges the peer's eviction history, which arrives with the last page.
    private mutating func mergeEvictionHistory(
        _ message: RecoveryPullReplyMessage, _ pull: inout PartitionPull,
        _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        guard context.clock.observe(message.evictions.latest, at: context.now.wall) else {
            pull.isFullyMerged = false
            return
        }
        guard message.evictions.latest.rawValue > 0 else { return }
        replica.mergeEvictionHistory(
            message.evictions, of: pull.partition,
            holding: message.status == .page ? Set(pull.keyHashes) : nil)
    }

    /// Records that all of the peer's records of a partition have been merged. A copy that started
    /// while writes of this node's previous boot could still complete (before
    /// `previousBootDeadline`), or before the topology was verified (rule M4), does not count and
    /// must be repeated. Nor does a copy from a peer that withholds roots.
    private mutating func completePull(
        _ pull: inout PartitionPull, isPeerInSync: Bool, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        guard replica.recoveringCount > 0 else { return }
        let earliestStart = max(previousBootDeadline, context.topologyVerifiedAt ?? .distantFuture)
        if pull.startedAt < earliestStart {
            if context.now.instant >= earliestStart { enqueue(pull.partition, from: pull.peer) }
        } else if pull.mayLackRoots {
            replica.partitions.recordIncompleteCopy(pull.partition, from: pull.peer)
        } else {
            invariant(
                pull.isFullyMerged && pull.startedAt >= previousBootDeadline, rule: "R5",
                "a copy of \(pull.partition) counts, although it may lack writes")
            invariant(
                context.topologyVerifiedAt != nil, rule: "M4",
                "a node recovers before it has read the topology register")
            let mayLackWrites = replica.partitions.recordCopy(
                pull.partition, from: pull.peer, peerIsInSync: isPeerInSync)
            if mayLackWrites { resetIfDisposable(pull.partition, context, replica) }
            replica.partitions.recoveredAt = context.clock.latest
        }
        if replica.settleWithheldRecords(in: pull.partition, context) {
            replica.withheld.recordCopy(of: pull.partition, from: pull.peer)
        } else {
            outOfSpace.insert(pull.partition)
            pull.isFullyMerged = false
        }
        guard replica.recoveringCount == 0 else { return }
        replica.withheld.stop()
        logRecoveryFinished(context, replica)
        context.emit(.metadataChanged)
    }

    /// Returns the timestamp up to which a disposable member would reset a partition; nil unless it
    /// is recovering from a restart. Owners that restart together agree on the latest, because each
    /// further limit would make all of them recover again.
    package mutating func limitOfLostWrites(_ context: NodeContext) -> HybridTimestamp? {
        guard let restartedAt, context.areMembersDisposable else { return nil }
        let time = context.now.wall + (restartedAt - context.now.instant) + VersionClock.tolerance
        let limit = resetLimit ?? HybridTimestamp(time).partialLimit(round: context.nextID())
        // Until the cluster time is known, the limit comes from a clock that may be wrong.
        if context.time.isKnown { resetLimit = limit }
        return limit
    }

    /// Gives up a cache's older records after a quorum of their owners has restarted, because the
    /// copies may be stale (rule M7). The other owners follow as after a missed flush (rule T5).
    private mutating func resetIfDisposable(
        _ partition: Partition, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let limit = limitOfLostWrites(context), replica.horizons[partition].stable < limit
        else { return }
        replica.reset(partition, upTo: limit)
        context.markDirty(partition)
        context.warn("partitions-reset", ["reason": "several owners restarted together"])
    }

    /// Logs the end of recovery, as a warning if no other owner had the data in memory.
    private mutating func logRecoveryFinished(_ context: NodeContext, _ replica: LocalReplica) {
        restartedAt = nil
        let documents = LogValue.count(replica.store.statistics.liveKeys)
        guard !replica.isPersistent, !peerWasInSync.values.contains(true) else {
            return context.log(.info, "recovery-finished", ["documents": documents])
        }
        let hint =
            "no other replica had the data: records are kept only in memory, and all replicas"
            + " restarted or stopped together; restart one at a time, and wait until it is ready"
        context.log(.warning, "recovery-finished", ["documents": documents, "hint": .text(hint)])
    }
}

/// The scheduling state of the pulls that receive moving partitions.
private struct MovePulls {
    /// Partitions and sources whose last pull failed. They are tried again after the next tick.
    var postponed = PartitionSet()
    var avoidedSources: Set<NodeID> = []
    /// Whether the last page was rejected for lack of memory or disk space.
    var isOutOfSpace = false
    /// When to continue with waiting pulls or with dropping partitions.
    var resumeAt = Instant.distantFuture

    /// The most partitions that a node copies ahead of their joint phase. An older copy would
    /// only make the catch-up longer.
    static let maxCopiedAhead = 128
    /// The number of records after which dropping partitions yields to clients.
    static let dropSliceRecords = 256
}

/// Receives the partitions that move to this node, and drops those that have moved away
/// (docs/design/topology.md).
extension ReplicaRecovery {
    package mutating func nextWake(_ context: NodeContext) -> Instant {
        min(nextRetry, moves.resumeAt)
    }

    package mutating func wake(_ context: NodeContext, _ replica: LocalReplica) {
        if nextRetry <= context.now.instant {
            nextRetry = .distantFuture
            if replica.recoveringCount > 0 { context.emit(.metadataChanged) }
            resume(context, replica)
        }
        if moves.resumeAt <= context.now.instant { advanceMoves(context, replica) }
    }

    /// Returns the state of the transfers, for this node's `RebalanceReport`.
    package func reportFlags(_ replica: LocalReplica) -> RebalanceReport.Flags {
        let flags: RebalanceReport.Flags = isReceiving ? .isReceiving : []
        return lacksSpace(replica) || moves.isOutOfSpace ? flags.union(.isOutOfSpace) : flags
    }

    /// Whether this node is working on a move, so that its report will change soon.
    package var isReceiving: Bool {
        transfer.contains { $0.purpose != .recovery }
    }

    /// Whether this node or a source of its moves serves clients.
    package func isUnderLoad(_ context: NodeContext) -> Bool { transfer.pacer.isUnderLoad(context) }

    private func partitions(pulledFor purpose: RecoveryPullMessage.Purpose) -> PartitionSet {
        var partitions = PartitionSet()
        func add(_ pull: PartitionPull) {
            if pull.purpose == purpose { partitions.insert(pull.partition) }
        }
        for pull in transfer.inFlight { add(pull) }
        for pull in transfer.waiting { add(pull) }
        return partitions
    }

    /// Discards what would corrupt the partitions that come to this node.
    private func prepareStore(
        for new: Topology, after old: Topology?, changed: PartitionSet,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        let id = context.id
        guard let old else {
            // A restarted node assumes that it may have evicted any older record, and would reject
            // the rest of a copy.
            guard replica.store.hasEvicted else { return }
            for partition in Partition.all where !new.establishedOwners(of: partition).contains(id)
            {
                replica.forgetEvictions(of: partition)
            }
            return
        }
        // Only a partition that was given up arrives without a joint phase. A copy of it may be
        // partial, or hold keys that were deleted since.
        for partition in changed.elements
        where !old.isOwner(id, of: partition) && new.establishedOwners(of: partition).contains(id) {
            _ = replica.drop(partition)
        }
    }

    /// Retries the pulls and moves that have failed. Must be called periodically.
    package mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        retryOverduePulls(context, replica)
        losses.tick(context, replica)
        replica.moves.isUnderLoad =
            context.topology?.plan != nil && isUnderLoad(context)
        if moves.postponed.isEmpty { moves.avoidedSources = [] }
        if !moves.isOutOfSpace || !context.configuration.plantedBugs.contains(.abandonedMoves) {
            moves.postponed = PartitionSet()
        }
        syncCatchUps(replica)
        advanceMoves(context, replica)
    }

    /// Starts the pulls that the limits allow, and records the catch-ups that are complete.
    package mutating func advanceMoves(_ context: NodeContext, _ replica: LocalReplica) {
        moves.resumeAt = .distantFuture
        dropObsoletePartitions(context, replica)
        guard let topology = context.topology, topology.plan != nil else { return }
        if context.topologyVerifiedAt != nil {
            startCatchUps(topology, context, replica)
            startCopies(topology, context, replica)
        }
        while let pull = transfer.takeReady(context) { requestPage(of: pull, context, replica) }
        moves.resumeAt = min(moves.resumeAt, transfer.resumeAt)
        // One checkpoint covers the catch-ups of a whole epoch, or those of one tick.
        if replica.moves.needsSync, partitions(pulledFor: .catchUp).isEmpty {
            syncCatchUps(replica)
        }
        if replica.moves.endSync(durableSequence: replica.persistence.durableSequence) {
            context.emit(.transfersAdvanced)
        }
    }

    private func syncCatchUps(_ replica: LocalReplica) {
        guard replica.moves.needsSync else { return }
        let sequence = replica.isPersistent ? replica.requestCheckpoint() : 0
        replica.moves.beginSync(sequence: sequence)
    }

    private mutating func dropObsoletePartitions(_ context: NodeContext, _ replica: LocalReplica) {
        guard replica.moves.dropCount > 0 else { return }
        var dropped = 0
        while nextDropAt <= context.now.instant, dropped < MovePulls.dropSliceRecords,
            let partition = replica.moves.takeObsoletePartition()
        {
            invariant(
                !replica.stores(partition, context), rule: "M3",
                "\(partition) is dropped by a node that owns it or is copying it")
            dropped += replica.drop(partition)
        }
        context.metrics.rebalance.droppedRecords += UInt64(dropped)
        if dropped > 0 { nextDropAt = context.now.instant + .milliseconds(2) }
        if replica.moves.dropCount > 0 { moves.resumeAt = nextDropAt }
    }

    /// The number of partitions to pull at once. A small partition takes a few round trips whatever
    /// the bandwidth, and a member that leaves waits for all of them.
    private static func concurrency(_ context: NodeContext) -> Int {
        context.configuration.rebalance.concurrency * (context.hasLeavingMember ? 8 : 1)
    }

    /// The number of partitions to copy at once. Clients' requests wait until all pages that have
    /// arrived are merged, so under load only small partitions may exceed the configured number.
    private func copyConcurrency(_ context: NodeContext, _ replica: LocalReplica) -> Int {
        let usual = context.configuration.rebalance.concurrency
        let most = Self.concurrency(context)
        guard most > usual, isUnderLoad(context) else { return most }
        let partitionBytes = max(1, replica.store.statistics.liveBytes / Partition.count)
        return min(most, usual * max(1, TransferKind.movePageBytes.underLoad / partitionBytes))
    }

    private mutating func startCatchUps(
        _ topology: Topology, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let running = partitions(pulledFor: .catchUp)
        var slots = Self.concurrency(context) - running.count
        var wanted = replica.moves.catchingUp
        wanted.subtract(moves.postponed)
        wanted.subtract(running)
        while slots > 0, let partition = wanted.popFirst() {
            guard replica.partitions.countsForQuorum(partition) else { continue }
            let done = replica.moves.finishedSources[partition] ?? []
            guard let missing = missingSources(of: partition, besides: done, topology, context)
            else { continue }
            if missing.isEmpty {
                let owners = topology.establishedOwners(of: partition)
                let count = Set(done).count
                invariant(
                    count >= owners.count { $0 != context.id }
                        || count * 2 > owners.count
                            && count > topology.maxStaleOwners(of: partition),
                    rule: "M3",
                    "\(partition) has caught up with only \(count) of \(owners.count) old owners")
                replica.moves.finishCatchUp(of: partition, context)
            }
            // The sources are read in turn, so that the second sends only what the first lacked.
            guard let source = missing.first else { continue }
            let pull = PartitionPull(partition, from: source, for: .catchUp, context)
            transfer.enqueue(pull, hasBegun: false, context)
            slots -= 1
        }
    }

    /// The old owners with which a catch-up must continue (rule M3); nil if too few are reachable.
    /// The owner that gives up its replica is always a source while it is reachable, because it may
    /// be the only one with a write at level ONE.
    private func missingSources(
        of partition: Partition, besides done: [NodeID], _ topology: Topology,
        _ context: NodeContext
    ) -> [NodeID]? {
        let owners = topology.establishedOwners(of: partition)
        let quorum = topology.establishedQuorum(of: partition)
        var needed = min(quorum, owners.count { $0 != context.id }) - done.count
        let leaving = topology.move(of: partition)?.source
        let candidates = sources(among: owners, preferring: leaving, context)
            .filter { !done.contains($0) }
        if let leaving, candidates.first == leaving { needed = max(needed, 1) }
        if context.configuration.plantedBugs.contains(.singleSource) {
            return done.isEmpty ? candidates.last.map { [$0] } : []
        }
        return candidates.count >= needed ? Array(candidates.prefix(max(0, needed))) : nil
    }

    /// The reachable owners other than this node, in the order in which to try them.
    private func sources(
        among owners: [NodeID], preferring preferred: NodeID?, _ context: NodeContext
    ) -> [NodeID] {
        let reachable = owners.filter { $0 != context.id && context.isReachable($0) }
        let ordered = reachable.filter { $0 == preferred } + reachable.filter { $0 != preferred }
        return ordered.filter { !moves.avoidedSources.contains($0) }
            + ordered.filter(moves.avoidedSources.contains)
    }

    private mutating func startCopies(
        _ topology: Topology, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let running = partitions(pulledFor: .copy)
        var slots = min(
            copyConcurrency(context, replica) - running.count,
            MovePulls.maxCopiedAhead - replica.moves.copied.count - running.count)
        guard slots > 0 else { return }
        var wanted = replica.moves.learning
        for other in [replica.moves.copied, moves.postponed, running] {
            wanted.subtract(other)
        }
        while slots > 0, let partition = wanted.popFirst() {
            let owners = topology.establishedOwners(of: partition)
            // Without an owner that leaves, spread the load over all of them.
            let preferred =
                topology.nextMove(of: partition)?.source
                ?? owners[Int(partition.number) % owners.count]
            guard let source = sources(among: owners, preferring: preferred, context).first else {
                continue
            }
            let pull = PartitionPull(partition, from: source, for: .copy, context)
            transfer.enqueue(pull, hasBegun: false, context)
            slots -= 1
        }
    }

    /// Records the end of a pull for a move.
    private mutating func finishMovePull(
        _ pull: PartitionPull, isComplete: Bool, _ context: NodeContext, _ replica: LocalReplica
    ) {
        if !isComplete {
            moves.postponed.insert(pull.partition)
            context.metrics.rebalance.retriedTransfers += 1
        } else if pull.purpose == .copy {
            replica.moves.recordCopy(of: pull.partition)
        } else {
            replica.moves.recordCatchUp(of: pull.partition, with: pull.peer)
        }
        advanceMoves(context, replica)
        if !isReceiving { context.emit(.transfersAdvanced) }
    }
}
