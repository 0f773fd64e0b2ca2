package import GrepvineDistCore
import GrepvineGossip
import GrepvineStorage

/// Coordinates tombstone garbage collection for the partitions of which this node is the first
/// reachable owner. Tombstones are purged only below a horizon that the owners have agreed on
/// (rules T1–T4, docs/design/deletion.md).
///
/// A round counts only when each owner with a data directory has it in a checkpoint. An owner that
/// forgot it in a power failure would take itself for excluded, and drop its records.
package struct TombstoneGC {
    /// One attempt to get a partition's owners to agree on their records up to the timestamp
    /// `limit`, so that the tombstones up to it can be purged.
    struct Round {
        let limit: HybridTimestamp
        /// The owners that must agree, including this node.
        let participants: [NodeID]
        /// The request ID of the `HorizonProposeMessage` whose replies this GC round is waiting
        /// for.
        var request: UInt64 = 0
        /// This node's digest at the time of the proposal. Every ack is compared with this
        /// snapshot: the live digest keeps changing, so matching it would not show that the
        /// participants match each other.
        var digest = PartitionDigest.empty
        /// The participants that have not replied yet, and whether any reply had a different
        /// digest.
        var waiting: Set<NodeID> = []
        var differs = false
        /// The participants that do not have the round on disk yet.
        var unsynced: Set<NodeID> = []
        var retriesLeft = 6
        /// When to retry or abandon the round.
        var deadline: Instant
        var isAwaitingAcks = true
    }

    /// An outstanding request to all live members for their watermarks: the timestamp below which
    /// each has no write in flight.
    struct WatermarkPoll {
        let request: UInt64
        var waiting: Set<NodeID>
        var lowest: HybridTimestamp
        let deadline: Instant
    }

    /// A proposal that this node has joined, and the checkpoint that will record it.
    struct UnsyncedJoin {
        let partition: Partition
        let request: UInt64
        let coordinator: NodeID
        let sequence: UInt64
    }

    /// The rounds whose participants are comparing their digests.
    var rounds: [Partition: Round] = [:]
    /// The rounds whose digests match, and which wait for checkpoints. They do not count towards
    /// `maxRounds`, so that one checkpoint covers many.
    private var agreedRounds: [Partition: Round] = [:]
    private var unsyncedJoins: [UnsyncedJoin] = []
    /// The limits of the rounds that this node has joined, and when their results are overdue.
    private var joinedRounds: [Partition: (limit: HybridTimestamp, deadline: Instant)] = [:]
    var poll: WatermarkPoll?
    /// Partitions waiting for a GC round that purges their tombstones up to the timestamp `limit`.
    /// The last element goes next.
    var queue: [Partition] = []
    var limit = HybridTimestamp(rawValue: 0)
    /// When to next ask the members for their oldest writes in flight, which is the first step of a
    /// purge: on the regular schedule, and under memory pressure.
    private var nextPoll: Instant
    private var nextEarlyPoll: Instant
    /// The memory pressure from tombstones at the last check.
    private var pressure = TombstonePressure.none
    /// The time at which each unreachable member was first seen to be unreachable.
    private var unreachableSince: [NodeID: Instant] = [:]
    /// Unreachable members that rounds no longer wait for.
    var excluded: Set<NodeID> = []
    /// Whether a compaction waits for the purge, which then comes as early as under high pressure.
    package var isAwaited = false

    static let maxRounds = 8

    package init(now: Instant) {
        nextPoll = now
        nextEarlyPoll = now
    }

    /// Number of running and queued rounds.
    package var inProgressCount: Int { rounds.count + agreedRounds.count + queue.count }

    /// Whether this node takes part in a round of the partition that may still purge.
    package func awaitsResult(for partition: Partition, _ replica: LocalReplica) -> Bool {
        rounds[partition] != nil || agreedRounds[partition] != nil
            || joinedRounds[partition].map { $0.limit > replica.horizons[partition].stable } == true
    }
}

/// Polls all live members for their watermarks (the timestamp below which a member has no write in
/// flight), so that tombstones are purged only below every write in flight (rule T1). A poll is
/// sent only if there is something to purge.
extension TombstoneGC {
    /// Returns true if it is time to call `startPoll`: once per purge interval, and more often
    /// under memory pressure. Also updates the pressure and the excluded members, and expires an
    /// unanswered poll.
    package mutating func isPollDue(_ context: NodeContext, _ replica: LocalReplica) -> Bool {
        pressure = measurePressure(context, replica)
        updateExcludedMembers(context)
        if let deadline = poll?.deadline {
            if deadline <= context.now.instant { poll = nil }
            return false
        }
        let isEarly = (isAwaited || pressure > .none) && nextEarlyPoll <= context.now.instant
        guard isEarly || nextPoll <= context.now.instant, inProgressCount == 0 else {
            return false
        }
        nextPoll = context.now.instant + context.configuration.repair.purgeInterval
        nextEarlyPoll =
            context.now.instant + context.configuration.repair.gracePeriod / speedup(context)
        return true
    }

    /// The factor by which early purges come sooner while tombstones displace cached values.
    private func speedup(_ context: NodeContext) -> Int {
        let evictsByDeleting = context.limits.eviction == .volatileS3fifo
        return evictsByDeleting && pressure == .critical ? 4 : 1
    }

    /// Returns the timestamp up to which to propose purging: a margin below both the current time
    /// and `watermark`, below which no write is in flight. The time matters because timestamps can
    /// run ahead of the clock, while values expire only by the clock. The margin merely avoids
    /// retries, since a write rejected as too old is retried with a new version.
    private func roundLimit(_ watermark: HybridTimestamp, _ context: NodeContext)
        -> HybridTimestamp
    {
        let repair = context.configuration.repair
        let margin =
            pressure == .none && !isAwaited
            ? repair.purgeMargin
            : min(repair.purgeMargin, repair.earlyPurgeMargin / speedup(context))
        return HybridTimestamp(min(watermark.wall, context.now.wall) + (.zero - margin))
    }

    /// Returns the partitions whose rounds this node coordinates and that have a tombstone to purge
    /// at or below `limit`.
    private func purgeablePartitions(
        below limit: HybridTimestamp, _ context: NodeContext, _ replica: LocalReplica
    ) -> [Partition] {
        Partition.all.filter { partition in
            guard let earliest = replica.store.earliestPurge(in: partition), earliest <= limit
            else {
                return false
            }
            return participants(of: partition, context) != nil
        }
    }

    /// Sends a watermark request to every member that may have writes in flight. Dead and excluded
    /// members are skipped; the horizon rejects any old write that they send later.
    ///
    /// - Parameter watermark: this node's own watermark, below which it has no write in flight.
    package mutating func startPoll(
        from watermark: HybridTimestamp, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard !purgeablePartitions(below: roundLimit(watermark, context), context, replica).isEmpty
        else {
            return
        }
        let others =
            context.topology?.members.map(\.id).filter {
                $0 != context.id && context.gossip.member($0)?.liveness.isLive == true
                    && !excluded.contains($0)
            } ?? []
        guard others.allSatisfy({ context.isReachable($0) }) else { return }
        let request = context.nextID()
        poll = WatermarkPoll(
            request: request, waiting: Set(others), lowest: watermark,
            deadline: context.now.instant + context.timeouts.operation)
        for other in others {
            _ = context.send(.watermark, request, to: other)
        }
        advancePoll(context, replica)
    }

    package mutating func handleWatermarkReply(
        _ message: WatermarkReplyMessage, _ request: UInt64, from peer: NodeID,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard var poll, poll.request == request, poll.waiting.remove(peer) != nil else { return }
        poll.lowest = min(poll.lowest, message.watermark)
        self.poll = poll
        advancePoll(context, replica)
    }

    private mutating func advancePoll(_ context: NodeContext, _ replica: LocalReplica) {
        guard let poll, poll.waiting.isEmpty else { return }
        self.poll = nil
        limit = roundLimit(poll.lowest, context)
        invariant(
            limit <= poll.lowest, rule: "T1",
            "the horizon \(limit) is above a write in flight at \(poll.lowest)")
        queue = purgeablePartitions(below: limit, context, replica).reversed()
        startRounds(context, replica)
    }
}

/// Tombstone GC rounds. Each owner of a partition raises its purge horizon and rejects older
/// writes. The owners then reconcile their records below the horizon, and purge the tombstones once
/// their digests match (rules T2–T4).
extension TombstoneGC {
    /// Starts queued GC rounds, one per partition and up to `maxRounds` at a time. A round with no
    /// other owner completes synchronously, so each call scans a bounded number of keys and leaves
    /// the rest for later, to avoid stalling clients.
    private mutating func startRounds(_ context: NodeContext, _ replica: LocalReplica) {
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
            startRound(of: partition, with: participants, context, replica)
        }
    }

    private mutating func startRound(
        of partition: Partition, with participants: [NodeID], _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        let includesAllOwners =
            participants.count == context.topology?.ownerIndexes(of: partition).count
        invariant(
            participants.count > context.topology?.maxStaleOwners(of: partition) ?? 0, rule: "T5",
            "the \(participants.count) participants of a round may all lack a write")
        rounds[partition] = Round(
            limit: includesAllOwners ? limit : limit.partialLimit(round: context.nextID()),
            participants: participants, deadline: context.now.instant)
        propose(partition, context, replica)
    }

    /// Asks the other owners in a GC round to reject writes up to the proposed purge timestamp, and
    /// to reply with a digest of their records up to it.
    private mutating func propose(
        _ partition: Partition, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard var round = rounds[partition], replica.state(of: partition, context).countsForQuorum
        else {
            return abandon(partition)
        }
        let others = round.participants.filter { $0 != context.id }
        round.digest = replica.joinPurgeRound(for: partition, upTo: round.limit)
        replica.assertMayVote(on: partition)
        round.request = context.nextID()
        let isUnsynced = persistJoin(partition, round.request, for: context.id, context, replica)
        round.unsynced = isUnsynced ? [context.id] : []
        round.waiting = Set(others)
        round.differs = false
        round.isAwaitingAcks = true
        round.deadline = context.now.instant + context.timeouts.operation
        rounds[partition] = round
        invariant(
            replica.horizons[partition].limit >= round.limit, rule: "T2",
            "a round up to \(round.limit) begins, but older writes are still accepted")
        let message = HorizonProposeMessage(partition: partition, limit: round.limit)
        for owner in others {
            _ = context.send(message, round.request, to: owner)
        }
        advanceRound(partition, context, replica)
    }

    /// Joins a GC round that another owner has proposed. This node first starts rejecting writes up
    /// to the proposed timestamp, and only then computes the digest of its records up to it.
    package mutating func handlePropose(
        _ message: HorizonProposeMessage, _ request: UInt64, from peer: NodeID,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        let partition = message.partition
        guard !replica.moves.delaysPurge(of: partition, context) else {
            // The coordinator has given up the earlier proposal, so its result is overdue.
            joinedRounds[partition]?.deadline = context.now.instant
            return
        }
        var ack = HorizonAckMessage(digest: nil)
        if replica.state(of: partition, context).countsForQuorum,
            context.clock.observe(message.limit, at: context.now.wall)
        {
            ack.digest = replica.joinPurgeRound(for: partition, upTo: message.limit)
            replica.assertMayVote(on: partition)
            ack.isUnsynced = persistJoin(partition, request, for: peer, context, replica)
            invariant(
                ack.isUnsynced
                    || !unsyncedJoins.contains { $0.request == request && $0.coordinator == peer },
                rule: "T4", "a round of \(partition) is reported as on disk before its checkpoint")
            let wait =
                context.timeouts.operation + (ack.isUnsynced ? checkpointTimeout(context) : .zero)
            joinedRounds[partition] = (message.limit, context.now.instant + wait)
        }
        invariant(
            ack.digest == nil || replica.horizons[partition].limit >= message.limit, rule: "T2",
            "a digest up to \(message.limit) is reported, but older writes are still accepted")
        _ = context.send(ack, request, to: peer)
    }

    package mutating func handleAck(
        _ message: HorizonAckMessage, _ request: UInt64, from peer: NodeID,
        _ context: NodeContext, _ replica: LocalReplica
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
            invariant(
                round.differs || digest == round.digest, rule: "T3",
                "the digest of \(peer) differs, but counts as agreement")
            rounds[partition] = round
            advanceRound(partition, context, replica)
        } else {
            abandon(partition)
            // The peer is recovering. It will adopt the round's result when it copies the
            // partition.
            let remaining = round.participants.filter { $0 != peer }
            if allowsPartialRound(remaining.count, of: partition, context) {
                startRound(of: partition, with: remaining, context, replica)
            }
        }
        startRounds(context, replica)
    }

    /// Completes the round once all participants have replied, or schedules a retry if their
    /// digests differ. The caller starts the next round, so that many synchronous rounds run in a
    /// loop instead of recursing.
    private mutating func advanceRound(
        _ partition: Partition, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard var round = rounds[partition] else { invariantFailure("\(partition) has no round") }
        guard round.waiting.isEmpty else { return }
        if round.differs {
            // Give anti-entropy time to reconcile the owners, then propose again.
            round.isAwaitingAcks = false
            round.deadline = context.now.instant + context.configuration.repair.gracePeriod * 3
            rounds[partition] = round
            return
        }
        rounds[partition] = nil
        guard !round.unsynced.isEmpty else { return complete(round, partition, context, replica) }
        round.deadline = context.now.instant + checkpointTimeout(context)
        agreedRounds[partition] = round
    }

    func complete(
        _ round: Round, _ partition: Partition, _ context: NodeContext, _ replica: LocalReplica
    ) {
        invariant(
            round.waiting.isEmpty && !round.differs, rule: "T3",
            "the owners of \(partition) have not agreed on their records")
        invariant(
            round.unsynced.isEmpty
                && !unsyncedJoins.contains {
                    $0.request == round.request && $0.coordinator == context.id
                }, rule: "T4", "a round of \(partition) ends before it is on disk")
        invariant(
            !round.limit.isFullRoundLimit
                || round.participants.count == context.topology?.ownerIndexes(of: partition).count,
            rule: "T5",
            "a round of only \(round.participants) counts for all owners of \(partition)")
        let message = HorizonStableMessage(partition: partition, limit: round.limit)
        for owner in round.participants where owner != context.id {
            _ = context.send(message, context.nextID(), to: owner)
        }
        replica.completePurgeRound(partition, upTo: round.limit, context)
    }

    /// Abandons rounds whose replies are overdue, and retries rounds whose wait for anti-entropy
    /// has ended.
    package mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        requestOverdueResults(context, replica)
        guard inProgressCount > 0 else { return }
        completeSyncedRounds(context, replica)
        let due = rounds.filter { $0.value.deadline <= context.now.instant }.keys
        for partition in due.sorted(by: { $0.number < $1.number }) {
            guard let round = rounds[partition], !round.isAwaitingAcks, round.retriesLeft > 0,
                round.participants.allSatisfy({ context.isReachable($0) })
            else {
                abandon(partition)
                continue
            }
            rounds[partition]?.retriesLeft -= 1
            propose(partition, context, replica)
        }
        startRounds(context, replica)
    }

    /// Compares a partition with its other owners if the result of a round is overdue. They may
    /// have purged, and would then start no further round. Anti-entropy brings their stable point.
    private mutating func requestOverdueResults(_ context: NodeContext, _ replica: LocalReplica) {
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
    package mutating func reroute(
        _ changed: PartitionSet, _ context: NodeContext, _ replica: LocalReplica
    ) {
        for partition in changed.elements { abandon(partition) }
        for node in unreachableSince.keys where context.topology?.member(node) == nil {
            unreachableSince[node] = nil
            excluded.remove(node)
        }
    }

    /// Abandons a round. Horizons that were already raised stay raised, which is safe; the next
    /// round raises them further.
    mutating func abandon(_ partition: Partition) {
        _ = rounds.removeValue(forKey: partition) ?? agreedRounds.removeValue(forKey: partition)
    }
}

/// Fault injection for the simulator.
extension TombstoneGC {
    /// Planted bug: purges tombstones by age, without agreement among the owners.
    package mutating func purgeByAge(_ context: NodeContext, _ replica: LocalReplica) {
        let limit = HybridTimestamp(context.now.wall + .seconds(-1))
        for partition in context.topology?.partitions(ownedBy: context.id) ?? [] {
            replica.purgeWithoutAgreement(partition, upTo: limit)
        }
    }
}

/// Selects the participants of a tombstone GC round. Normally all owners take part. Under memory
/// pressure, owners that have been unreachable for a while are excluded, and must copy the
/// partition again when they return (rule T5).
extension TombstoneGC {
    /// Returns the owners that must agree in a round. Returns nil if this node is not the first
    /// reachable owner, or if an owner is unreachable and cannot be excluded.
    private func participants(of partition: Partition, _ context: NodeContext) -> [NodeID]? {
        guard let topology = context.topology, !topology.isJoint(partition) else { return nil }
        let owners = Array(topology.owners(of: partition))
        let reachable = owners.filter { context.isReachable($0) }
        guard reachable.first == context.id else { return nil }
        guard reachable.count < owners.count else { return owners }
        let areOthersExcluded = owners.allSatisfy {
            reachable.contains($0) || excluded.contains($0)
        }
        return areOthersExcluded && allowsPartialRound(reachable.count, of: partition, context)
            ? reachable : nil
    }

    /// Whether a round may run with only `count` owners. This requires memory pressure and RF − W +
    /// 1 in-sync owners, which together hold every write acknowledged at QUORUM. Recovery uses the
    /// same number (rule R5).
    private func allowsPartialRound(_ count: Int, of partition: Partition, _ context: NodeContext)
        -> Bool
    {
        pressure == .critical && count > context.topology?.maxStaleOwners(of: partition) ?? count
    }

    /// Tracks unreachable members. Under memory pressure, excludes any member that has been
    /// unreachable for a full operation timeout.
    private mutating func updateExcludedMembers(_ context: NodeContext) {
        for member in context.topology?.members ?? [] {
            guard !context.isReachable(member.id) else {
                unreachableSince[member.id] = nil
                excluded.remove(member.id)
                continue
            }
            let since = unreachableSince[member.id] ?? context.now.instant
            unreachableSince[member.id] = since
            guard pressure == .critical,
                context.now.instant - since >= context.timeouts.operation,
                excluded.insert(member.id).inserted
            else { continue }
            context.log(
                .warning, "replica-excluded",
                [
                    "peer": .text(member.name),
                    "hint": .text(
                        "tombstones use too much memory to wait for this peer; it will"
                            + " copy its partitions again when it returns"),
                ])
        }
    }

    /// Rates the memory pressure that tombstones cause on this node.
    private func measurePressure(_ context: NodeContext, _ replica: LocalReplica)
        -> TombstonePressure
    {
        guard let maxBytes = context.configuration.repair.maxTombstoneBytes else {
            return replica.store.tombstonePressure
        }
        return replica.store.tombstoneBytes > maxBytes ? .critical : .none
    }
}

/// Delays a purge until all participants have the round and their records on disk (rule T4). An
/// owner that had forgotten the round in a power failure would consider itself excluded from it,
/// and drop its records.
extension TombstoneGC {
    /// How long a round waits for the checkpoints of other participants.
    private func checkpointTimeout(_ context: NodeContext) -> Duration {
        context.timeouts.operation * 4
    }

    /// Requests a checkpoint for a round that this node has just joined. Returns false if the round
    /// need not wait for one.
    private mutating func persistJoin(
        _ partition: Partition, _ request: UInt64, for coordinator: NodeID,
        _ context: NodeContext, _ replica: LocalReplica
    ) -> Bool {
        guard replica.isPersistent else { return false }
        unsyncedJoins.removeAll { $0.partition == partition && $0.coordinator == coordinator }
        let sequence = replica.requestCheckpoint()
        unsyncedJoins.append(
            UnsyncedJoin(
                partition: partition, request: request, coordinator: coordinator, sequence: sequence
            ))
        return !context.configuration.plantedBugs.contains(.unsyncedPurges)
    }

    /// Reports the rounds that a checkpoint covers to their coordinators.
    package mutating func checkpointWasWritten(_ sequence: UInt64, _ context: NodeContext) {
        let synced = unsyncedJoins.prefix { $0.sequence <= sequence }
        unsyncedJoins.removeFirst(synced.count)
        for join in synced {
            if join.coordinator == context.id {
                handleSynced(join.partition, join.request, from: context.id)
            } else {
                _ = context.send(
                    HorizonSyncedMessage(partition: join.partition), join.request,
                    to: join.coordinator)
            }
        }
    }

    package mutating func handleSynced(
        _ partition: Partition, _ request: UInt64, from owner: NodeID
    ) {
        guard (rounds[partition] ?? agreedRounds[partition])?.request == request else { return }
        rounds[partition]?.unsynced.remove(owner)
        agreedRounds[partition]?.unsynced.remove(owner)
    }

    /// Completes the rounds that are on all disks, within the limit on scanned keys, and abandons
    /// those whose checkpoints are overdue.
    private mutating func completeSyncedRounds(_ context: NodeContext, _ replica: LocalReplica) {
        var scannedKeys = 0
        for (partition, round) in agreedRounds.sorted(by: { $0.key.number < $1.key.number }) {
            if round.unsynced.isEmpty {
                guard scannedKeys < context.configuration.repair.purgeScanLimit else { continue }
                scannedKeys += replica.store.keys(in: partition)
                agreedRounds[partition] = nil
                complete(round, partition, context, replica)
            } else if (round.deadline <= context.now.instant && round.unsynced != [context.id])
                || !round.unsynced.allSatisfy({ context.isReachable($0) })
            {
                abandon(partition)
            }
        }
    }
}
