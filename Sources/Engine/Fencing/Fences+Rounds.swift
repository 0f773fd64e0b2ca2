import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// Rounds of the stability fence: every owner of a partition refuses what is old, all reconcile
/// what they held when they began to, and what they agree is deleted may go (T2–T4).
extension Fences {
    /// Starts the next rounds, as many as may run. Those that nobody else has to answer are over at
    /// once; so that clients do not wait for all of them, the rest goes on with the next sweep.
    mutating func startRounds(_ context: inout NodeContext, _ replica: inout LocalReplica) {
        var walked = 0
        while rounds.count < Self.mostRounds, walked < context.configuration.repair.purgeWalk,
            let partition = queue.popLast()
        {
            guard replica.state(of: partition, context).countsForQuorum,
                let participants = participants(of: partition, context),
                limit > replica.fenceTable[partition].stable
            else { continue }
            walked += replica.store.keys(in: partition)
            startRound(of: partition, with: participants, &context, &replica)
        }
    }

    private mutating func startRound(
        of partition: Partition, with participants: [NodeID], _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        let isWhole = participants.count == context.topology?.ownersPerPartition
        rounds[partition] = Round(
            limit: isWhole ? limit : limit.ofSomeOwners(round: context.nextID()),
            participants: participants, deadline: context.now.instant)
        prepare(partition, &context, &replica)
    }

    /// Asks the others that take part to raise their fences and to tell what they hold.
    private mutating func prepare(
        _ partition: Partition, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard var round = rounds[partition], replica.state(of: partition, context).countsForQuorum
        else {
            return abandon(partition, &context)
        }
        let others = round.participants.filter { $0 != context.id }
        round.digest = replica.vouch(for: partition, upTo: round.limit)
        round.request = context.nextID()
        round.waiting = Set(others)
        round.differs = false
        round.isAsking = true
        round.deadline = context.now.instant + context.timeouts.operation
        rounds[partition] = round
        let message = PrepareMessage(partition, round.limit)
        for owner in others {
            _ = context.send(message, round.request, to: owner)
        }
        considerRound(partition, &context, &replica)
    }

    /// The first owner prepares a round. The fence is raised first, then the digest is taken.
    mutating func onPrepare(
        _ message: PrepareMessage, _ request: UInt64, from peer: NodeID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        var digest: PartitionDigest?
        let partition = message.partition
        if replica.state(of: partition, context).countsForQuorum,
            context.clock.observe(message.limit, at: context.now.wall)
        {
            digest = replica.vouch(for: partition, upTo: message.limit)
        }
        _ = context.send(PreparedMessage(digest), request, to: peer)
    }

    mutating func onPrepared(
        _ message: PreparedMessage, _ request: UInt64, from peer: NodeID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard
            let partition = rounds.first(where: { $0.value.request == request })?.key,
            var round = rounds[partition], round.isAsking,
            round.waiting.remove(peer) != nil
        else { return }
        if let digest = message.digest {
            if digest != round.digest {
                round.differs = true
                context.markDirty(partition, at: peer)
            }
            rounds[partition] = round
            considerRound(partition, &context, &replica)
        } else {
            abandon(partition, &context)
            // It recovers, and will take over what the others agree on as it copies from them.
            let rest = round.participants.filter { $0 != peer }
            if mayAgree(rest.count, context) {
                startRound(of: partition, with: rest, &context, &replica)
            }
        }
        startRounds(&context, &replica)
    }

    /// Ends a round that all have answered. It begins no other one: whoever does that goes on to
    /// the next by itself, and a thousand rounds that end at once are a loop.
    private mutating func considerRound(
        _ partition: Partition, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard var round = rounds[partition], round.waiting.isEmpty else { return }
        if round.differs {
            // Their exchanges run now; then all are asked once more.
            round.isAsking = false
            round.deadline = context.now.instant + context.configuration.repair.settling * 3
            rounds[partition] = round
            return
        }
        rounds[partition] = nil
        context.metrics.fences.settled += 1
        if !round.limit.isOfAllOwners { context.metrics.fences.settledWithoutAll += 1 }
        let message = SettledMessage(partition, round.limit)
        for owner in round.participants where owner != context.id {
            _ = context.send(message, context.nextID(), to: owner)
        }
        replica.settle(partition, upTo: round.limit, &context)
    }

    /// The time of a question, or of a pause, is over.
    mutating func sweepRounds(_ context: inout NodeContext, _ replica: inout LocalReplica) {
        guard underWay > 0 else { return }
        let due = rounds.filter { $0.value.deadline <= context.now.instant }.keys
        for partition in due.sorted(by: { $0.number < $1.number }) {
            guard let round = rounds[partition], !round.isAsking, round.triesLeft > 0,
                round.participants.allSatisfy({ context.isReachable($0) })
            else {
                abandon(partition, &context)
                continue
            }
            rounds[partition]?.triesLeft -= 1
            prepare(partition, &context, &replica)
        }
        startRounds(&context, &replica)
    }

    /// Fences stay where they are, which does no harm. The next round raises them further.
    private mutating func abandon(_ partition: Partition, _ context: inout NodeContext) {
        guard rounds.removeValue(forKey: partition) != nil else { return }
        context.metrics.fences.abandoned += 1
    }
}

/// What owners tell one another of their fences whenever records move between them.
extension Fences {
    /// A fault on purpose: by age alone.
    mutating func purgeByAge(_ context: inout NodeContext, _ replica: inout LocalReplica) {
        let limit = HybridClock(context.now.wall + .seconds(-1))
        for partition in context.topology?.partitions(ownedBy: context.id) ?? [] {
            replica.purgeWithoutAgreement(partition, behind: limit)
        }
    }
}
