package import GrepvineDistCore
import GrepvineStorage

/// The scheduling state of the pulls that receive moving partitions.
package struct MovePulls {
    package var pacer = TransferPacer()
    /// Pulls that wait for the rate limit before they request their next page.
    var throttled: [ReplicaRecovery.PartitionPull] = []
    /// Partitions and sources whose last pull failed. They are tried again after the next tick.
    var postponed = PartitionSet()
    var avoidedSources: Set<NodeID> = []
    /// Whether the last page was rejected for lack of memory or disk space.
    var isOutOfSpace = false
    /// When to continue with throttled pulls or with dropping partitions.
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
    package var nextWake: Instant { min(nextRetry, moves.resumeAt) }

    package mutating func wake(_ context: inout NodeContext, _ replica: inout LocalReplica) {
        if nextRetry <= context.now.instant { retry(&context, replica) }
        if moves.resumeAt <= context.now.instant { advanceMoves(&context, &replica) }
    }

    /// Returns the state of the transfers, for this node's `RebalanceReport`.
    package func reportFlags(_ replica: borrowing LocalReplica) -> RebalanceReport.Flags {
        let flags: RebalanceReport.Flags = isReceiving ? .isReceiving : []
        return lacksSpace(replica) || moves.isOutOfSpace ? flags.union(.isOutOfSpace) : flags
    }

    /// Whether this node is working on a move, so that its report will change soon.
    package var isReceiving: Bool {
        !moves.throttled.isEmpty || active.values.contains { $0.purpose != .recovery }
    }

    private func partitions(pulledFor purpose: RecoveryPullMessage.Purpose) -> PartitionSet {
        var partitions = PartitionSet()
        func add(_ pull: PartitionPull) {
            if pull.purpose == purpose { partitions.insert(pull.partition) }
        }
        for pull in active.values { add(pull) }
        for pull in moves.throttled { add(pull) }
        return partitions
    }

    /// Discards what would corrupt the partitions that come to this node.
    func prepareStore(
        for new: Topology, after old: Topology?, changed: PartitionSet,
        _ context: borrowing NodeContext, _ replica: inout LocalReplica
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

    /// Retries the moves that have failed. Must be called periodically.
    package mutating func tickMoves(_ context: inout NodeContext, _ replica: inout LocalReplica) {
        if moves.postponed.isEmpty { moves.avoidedSources = [] }
        if !moves.isOutOfSpace || !context.configuration.plantedBugs.contains(.abandonedMoves) {
            moves.postponed = PartitionSet()
        }
        syncCatchUps(&replica)
        advanceMoves(&context, &replica)
    }

    /// Starts the pulls that the limits allow, and records the catch-ups that are complete.
    package mutating func advanceMoves(_ context: inout NodeContext, _ replica: inout LocalReplica)
    {
        moves.resumeAt = .distantFuture
        dropObsoletePartitions(&context, &replica)
        guard let topology = context.topology, topology.plan != nil else { return }
        if context.topologyVerifiedAt != nil {
            startCatchUps(topology, &context, &replica)
            startCopies(topology, &context, &replica)
        }
        sendThrottledPulls(&context, replica)
        // One checkpoint covers the catch-ups of a whole epoch, or those of one tick.
        if replica.moves.needsSync, partitions(pulledFor: .catchUp).isEmpty {
            syncCatchUps(&replica)
        }
        if replica.moves.endSync(durableSequence: replica.persistence.durableSequence) {
            context.events.append(.transfersAdvanced)
        }
    }

    private func syncCatchUps(_ replica: inout LocalReplica) {
        guard replica.moves.needsSync else { return }
        let sequence = replica.isPersistent ? replica.requestCheckpoint() : 0
        replica.moves.beginSync(sequence: sequence)
    }

    private mutating func dropObsoletePartitions(
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard replica.moves.dropCount > 0 else { return }
        var dropped = 0
        while nextDropAt <= context.now.instant, dropped < MovePulls.dropSliceRecords,
            let partition = replica.moves.takeObsoletePartition()
        {
            dropped += replica.drop(partition)
        }
        context.metrics.rebalance.droppedRecords += UInt64(dropped)
        if dropped > 0 { nextDropAt = context.now.instant + .milliseconds(2) }
        if replica.moves.dropCount > 0 { moves.resumeAt = nextDropAt }
    }

    private mutating func startCatchUps(
        _ topology: Topology, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let running = partitions(pulledFor: .catchUp)
        var slots = context.configuration.rebalance.concurrency - running.count
        var wanted = replica.moves.catchingUp
        wanted.subtract(moves.postponed)
        wanted.subtract(running)
        while slots > 0, let partition = wanted.popFirst() {
            guard replica.partitions.countsForQuorum(partition) else { continue }
            let done = replica.moves.finishedSources[partition] ?? []
            guard let missing = missingSources(of: partition, besides: done, topology, context)
            else { continue }
            if missing.isEmpty {
                replica.moves.finishCatchUp(of: partition, clock: context.clock.latest)
                context.metrics.rebalance.receivedPartitions += 1
            }
            // The sources are read in turn, so that the second sends only what the first lacked.
            guard let source = missing.first else { continue }
            moves.throttled.insert(
                PartitionPull(partition, from: source, for: .catchUp, context), at: 0)
            slots -= 1
        }
    }

    /// The old owners with which a catch-up must continue (rule M3); nil if too few are reachable.
    /// The owner that gives up its replica is always a source while it is reachable, because it may
    /// be the only one with a write at level ONE.
    private func missingSources(
        of partition: Partition, besides done: [NodeID], _ topology: Topology,
        _ context: borrowing NodeContext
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
        among owners: [NodeID], preferring preferred: NodeID?, _ context: borrowing NodeContext
    ) -> [NodeID] {
        let reachable = owners.filter { $0 != context.id && context.isReachable($0) }
        let ordered = reachable.filter { $0 == preferred } + reachable.filter { $0 != preferred }
        return ordered.filter { !moves.avoidedSources.contains($0) }
            + ordered.filter(moves.avoidedSources.contains)
    }

    private mutating func startCopies(
        _ topology: Topology, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let running = partitions(pulledFor: .copy)
        var slots = min(
            context.configuration.rebalance.concurrency - running.count,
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

            moves.throttled.append(PartitionPull(partition, from: source, for: .copy, context))
            slots -= 1
        }
    }

    private mutating func sendThrottledPulls(
        _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        while case let busy = busySources,
            let index = moves.throttled.firstIndex(where: { $0.isUrgent || !busy.contains($0.peer) }
            )
        {
            let isUrgent = moves.throttled[index].isUrgent
            let readyAt = moves.pacer.readyAt(context)
            guard isUrgent || readyAt <= context.now.instant else {
                moves.resumeAt = min(moves.resumeAt, readyAt)
                context.metrics.rebalance.throttledRequests += 1
                return
            }
            var pull = moves.throttled.remove(at: index)
            pull.chargedBytes = isUrgent ? 0 : moves.pacer.recordRequest(context)
            requestPage(of: pull, &context, replica)
        }
    }

    /// Records the end of a pull for a move.
    mutating func finishMovePull(
        _ pull: PartitionPull, isComplete: Bool, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        if !isComplete {
            moves.postponed.insert(pull.partition)
            context.metrics.rebalance.retriedTransfers += 1
        } else if pull.purpose == .copy {
            replica.moves.recordCopy(of: pull.partition)
        } else {
            replica.moves.recordCatchUp(of: pull.partition, with: pull.peer)
        }
        advanceMoves(&context, &replica)
        if !isReceiving { context.events.append(.transfersAdvanced) }
    }
}
