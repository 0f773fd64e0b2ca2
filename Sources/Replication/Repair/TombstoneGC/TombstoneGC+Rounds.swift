package import GrepvineDistCore
import GrepvineStorage

/// Tombstone GC rounds. Each owner of a partition raises its purge horizon and rejects older
/// writes. The owners then reconcile their records below the horizon, and purge the tombstones once
/// their digests match (rules T2–T4).
extension TombstoneGC {
    /// Starts queued GC rounds, one per partition and up to `maxRounds` at a time. A round with no
    /// other owner completes synchronously, so each call scans a bounded number of keys and leaves
    /// the rest for later, to avoid stalling clients.
    mutating func startRounds(_ context: inout NodeContext, _ replica: inout LocalReplica) {
        var scannedKeys = 0
        while rounds.count < Self.maxRounds,
            scannedKeys < context.configuration.repair.purgeScanLimit,
            let partition = queue.popLast()
        {
            guard replica.state(of: partition, context).countsForQuorum,
                !replica.moves.delaysPurge(of: partition, context),
                let participants = participants(of: partition, context),
                limit > replica.horizons[partition].stable
            else { continue }
            scannedKeys += replica.store.keys(in: partition)
            startRound(of: partition, with: participants, &context, &replica)
        }
    }

    private mutating func startRound(
        of partition: Partition, with participants: [NodeID], _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        let includesAllOwners =
            participants.count == context.topology?.ownerIndexes(of: partition).count
        rounds[partition] = Round(
            limit: includesAllOwners ? limit : limit.partialLimit(round: context.nextID()),
            participants: participants, deadline: context.now.instant)
        propose(partition, &context, &replica)
    }

    /// Asks the other owners in a GC round to reject writes up to the proposed purge timestamp, and
    /// to reply with a digest of their records up to it.
    private mutating func propose(
        _ partition: Partition, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard var round = rounds[partition], replica.state(of: partition, context).countsForQuorum
        else {
            return abandon(partition, &context)
        }
        let others = round.participants.filter { $0 != context.id }
        round.digest = replica.joinPurgeRound(for: partition, upTo: round.limit)
        round.request = context.nextID()
        let isUnsynced = persistJoin(partition, round.request, for: context.id, context, &replica)
        round.unsynced = isUnsynced ? [context.id] : []
        round.waiting = Set(others)
        round.differs = false
        round.isAwaitingAcks = true
        round.deadline = context.now.instant + context.timeouts.operation
        rounds[partition] = round
        let message = HorizonProposeMessage(partition, round.limit)
        for owner in others {
            _ = context.send(message, round.request, to: owner)
        }
        advanceRound(partition, &context, &replica)
    }

    /// Joins a GC round that another owner has proposed. This node first starts rejecting writes up
    /// to the proposed timestamp, and only then computes the digest of its records up to it.
    package mutating func handlePropose(
        _ message: HorizonProposeMessage, _ request: UInt64, from peer: NodeID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        var ack = HorizonAckMessage(nil)
        let partition = message.partition
        if replica.state(of: partition, context).countsForQuorum,
            context.clock.observe(message.limit, at: context.now.wall)
        {
            ack.digest = replica.joinPurgeRound(for: partition, upTo: message.limit)
            ack.isUnsynced = persistJoin(partition, request, for: peer, context, &replica)
            let wait =
                context.timeouts.operation + (ack.isUnsynced ? checkpointTimeout(context) : .zero)
            joinedRounds[partition] = (message.limit, context.now.instant + wait)
        }
        _ = context.send(ack, request, to: peer)
    }

    package mutating func handleAck(
        _ message: HorizonAckMessage, _ request: UInt64, from peer: NodeID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard
            let partition = rounds.first(where: { $0.value.request == request })?.key,
            var round = rounds[partition], round.isAwaitingAcks,
            round.waiting.remove(peer) != nil
        else { return }
        if let digest = message.digest {
            if message.isUnsynced { round.unsynced.insert(peer) }
            if digest != round.digest {
                round.differs = true
                context.markDirty(partition, at: peer)
            }
            rounds[partition] = round
            advanceRound(partition, &context, &replica)
        } else {
            abandon(partition, &context)
            // The peer is recovering. It will adopt the round's result when it copies the
            // partition.
            let remaining = round.participants.filter { $0 != peer }
            if allowsPartialRound(remaining.count, of: partition, context) {
                startRound(of: partition, with: remaining, &context, &replica)
            }
        }
        startRounds(&context, &replica)
    }

    /// Completes the round once all participants have replied, or schedules a retry if their
    /// digests differ. The caller starts the next round, so that many synchronous rounds run in a
    /// loop instead of recursing.
    private mutating func advanceRound(
        _ partition: Partition, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard var round = rounds[partition], round.waiting.isEmpty else { return }
        if round.differs {
            // Give anti-entropy time to reconcile the owners, then propose again.
            round.isAwaitingAcks = false
            round.deadline = context.now.instant + context.configuration.repair.gracePeriod * 3
            rounds[partition] = round
            return
        }
        rounds[partition] = nil
        guard !round.unsynced.isEmpty else { return complete(round, partition, &context, &replica) }
        round.deadline = context.now.instant + checkpointTimeout(context)
        agreedRounds[partition] = round
    }

    func complete(
        _ round: Round, _ partition: Partition, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        context.metrics.tombstoneGC.completedRounds += 1
        if !round.limit.isFullRoundLimit { context.metrics.tombstoneGC.partialRounds += 1 }
        let message = HorizonStableMessage(partition, round.limit)
        for owner in round.participants where owner != context.id {
            _ = context.send(message, context.nextID(), to: owner)
        }
        replica.completePurgeRound(partition, upTo: round.limit, &context)
    }

    /// Abandons rounds whose replies are overdue, and retries rounds whose wait for anti-entropy
    /// has ended.
    package mutating func handleRoundTimeouts(
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        requestOverdueResults(&context, replica)
        guard inProgressCount > 0 else { return }
        completeSyncedRounds(&context, &replica)
        let due = rounds.filter { $0.value.deadline <= context.now.instant }.keys
        for partition in due.sorted(by: { $0.number < $1.number }) {
            guard let round = rounds[partition], !round.isAwaitingAcks, round.retriesLeft > 0,
                round.participants.allSatisfy({ context.isReachable($0) })
            else {
                abandon(partition, &context)
                continue
            }
            rounds[partition]?.retriesLeft -= 1
            propose(partition, &context, &replica)
        }
        startRounds(&context, &replica)
    }

    /// Compares a partition with its other owners if the result of a round is overdue. They may
    /// have purged, and would then start no further round. Anti-entropy brings their stable point.
    private mutating func requestOverdueResults(
        _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        let overdue = joinedRounds.filter { $0.value.deadline <= context.now.instant }
        for (partition, round) in overdue.sorted(by: { $0.key.number < $1.key.number }) {
            joinedRounds[partition] = nil
            guard replica.horizons[partition].stable < round.limit, context.isOwner(of: partition)
            else { continue }
            // An unreachable owner is compared with when it returns.
            for owner in context.topology?.owners(of: partition) ?? []
            where context.isReachable(owner) {
                context.markDirty(partition, at: owner)
            }
        }
    }

    /// Abandons the rounds of partitions whose owners have changed, and forgets former members.
    package mutating func reroute(_ changed: PartitionSet, _ context: inout NodeContext) {
        for partition in changed.elements { abandon(partition, &context) }
        for node in unreachableSince.keys where context.topology?.member(node) == nil {
            unreachableSince[node] = nil
            excluded.remove(node)
        }
    }

    /// Abandons a round. Horizons that were already raised stay raised, which is safe; the next
    /// round raises them further.
    mutating func abandon(_ partition: Partition, _ context: inout NodeContext) {
        let round =
            rounds.removeValue(forKey: partition) ?? agreedRounds.removeValue(forKey: partition)
        guard round != nil else { return }
        context.metrics.tombstoneGC.abandonedRounds += 1
    }
}

/// Fault injection for the simulator.
extension TombstoneGC {
    /// Planted bug: purges tombstones by age, without agreement among the owners.
    package mutating func purgeByAge(_ context: inout NodeContext, _ replica: inout LocalReplica) {
        let limit = HybridTimestamp(context.now.wall + .seconds(-1))
        for partition in context.topology?.partitions(ownedBy: context.id) ?? [] {
            replica.purgeWithoutAgreement(partition, upTo: limit)
        }
    }
}
