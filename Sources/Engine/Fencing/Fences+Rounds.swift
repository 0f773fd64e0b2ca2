import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// Rounds of the stability fence: every owner of a partition refuses what is old, all reconcile
/// what they held when they began to, and what they agree is deleted may go (T2–T4).
extension Fences {
    /// Starts the next rounds, as many as may run. Those that nobody else has to answer are over at
    /// once; so that clients do not wait for all of them, the rest goes on with the next sweep.
    mutating func startRounds(_ ground: inout Ground) {
        var walked = 0
        while rounds.count < Self.mostRounds, walked < ground.configuration.repair.purgeWalk,
            let partition = queue.popLast()
        {
            guard ground.isInSync(partition),
                let participants = participants(of: partition, ground),
                limit > ground.fenceTable[partition].stable
            else { continue }
            walked += ground.store.keys(in: partition)
            startRound(of: partition, with: participants, &ground)
        }
    }

    private mutating func startRound(
        of partition: Partition, with participants: [NodeID], _ ground: inout Ground
    ) {
        let isWhole = participants.count == ground.topology?.ownersPerPartition
        rounds[partition] = Round(
            limit: isWhole ? limit : limit.ofSomeOwners(round: ground.nextID()),
            participants: participants, deadline: ground.now.instant)
        prepare(partition, &ground)
    }

    /// Asks the others that take part to raise their fences and to tell what they hold.
    private mutating func prepare(_ partition: Partition, _ ground: inout Ground) {
        guard var round = rounds[partition], ground.isInSync(partition) else {
            return abandon(partition, &ground)
        }
        let others = round.participants.filter { $0 != ground.id }
        ground.fenceTable.vouch(partition, upTo: round.limit)
        round.digest = ground.store.digest(of: partition, upTo: round.limit)
        round.request = ground.nextID()
        round.waiting = Set(others)
        round.differs = false
        round.isAsking = true
        round.deadline = ground.now.instant + ground.timeouts.operation
        rounds[partition] = round
        let message = PrepareMessage(partition, round.limit)
        for owner in others {
            _ = ground.send(message, round.request, to: owner)
        }
        considerRound(partition, &ground)
    }

    /// The first owner prepares a round. The fence is raised first, then the digest is taken.
    mutating func onPrepare(
        _ message: PrepareMessage, _ request: UInt64, from peer: NodeID, _ ground: inout Ground
    ) {
        var digest: PartitionDigest?
        let partition = message.partition
        if ground.isOwner(of: partition), ground.isInSync(partition),
            ground.clock.observe(message.limit, at: ground.now.wall)
        {
            ground.fenceTable.vouch(partition, upTo: message.limit)
            digest = ground.store.digest(of: partition, upTo: message.limit)
        }
        _ = ground.send(PreparedMessage(digest), request, to: peer)
    }

    mutating func onPrepared(
        _ message: PreparedMessage, _ request: UInt64, from peer: NodeID, _ ground: inout Ground
    ) {
        guard
            let partition = rounds.first(where: { $0.value.request == request })?.key,
            var round = rounds[partition], round.isAsking,
            round.waiting.remove(peer) != nil
        else { return }
        if let digest = message.digest {
            if digest != round.digest {
                round.differs = true
                ground.markDirty(partition, at: peer)
            }
            rounds[partition] = round
            considerRound(partition, &ground)
        } else {
            abandon(partition, &ground)
            // It recovers, and will take over what the others agree on as it copies from them.
            let rest = round.participants.filter { $0 != peer }
            if mayAgree(rest.count, ground) { startRound(of: partition, with: rest, &ground) }
        }
        startRounds(&ground)
    }

    /// Ends a round that all have answered. It begins no other one: whoever does that goes on to
    /// the next by itself, and a thousand rounds that end at once are a loop.
    private mutating func considerRound(_ partition: Partition, _ ground: inout Ground) {
        guard var round = rounds[partition], round.waiting.isEmpty else { return }
        if round.differs {
            // Their exchanges run now; then all are asked once more.
            round.isAsking = false
            round.deadline = ground.now.instant + ground.configuration.repair.settling * 3
            rounds[partition] = round
            return
        }
        rounds[partition] = nil
        ground.metrics.fences.settled += 1
        if !round.limit.isOfAllOwners { ground.metrics.fences.settledWithoutAll += 1 }
        let message = SettledMessage(partition, round.limit)
        for owner in round.participants where owner != ground.id {
            _ = ground.send(message, ground.nextID(), to: owner)
        }
        ground.settle(partition, upTo: round.limit)
    }

    /// The time of a question, or of a pause, is over.
    mutating func sweepRounds(_ ground: inout Ground) {
        guard underWay > 0 else { return }
        let due = rounds.filter { $0.value.deadline <= ground.now.instant }.keys
        for partition in due.sorted(by: { $0.number < $1.number }) {
            guard let round = rounds[partition], !round.isAsking, round.triesLeft > 0,
                round.participants.allSatisfy({ ground.isReachable($0) })
            else {
                abandon(partition, &ground)
                continue
            }
            rounds[partition]?.triesLeft -= 1
            prepare(partition, &ground)
        }
        startRounds(&ground)
    }

    /// Fences stay where they are, which does no harm. The next round raises them further.
    private mutating func abandon(_ partition: Partition, _ ground: inout Ground) {
        guard rounds.removeValue(forKey: partition) != nil else { return }
        ground.metrics.fences.abandoned += 1
    }
}

/// What owners tell one another of their fences whenever records move between them.
extension Fences {
    /// A fault on purpose: by age alone.
    mutating func purgeByAge(_ ground: inout Ground) {
        let limit = HybridClock(ground.now.wall + .seconds(-1))
        for partition in ground.topology?.partitions(ownedBy: ground.id) ?? [] {
            _ = ground.store.purge(partition, behind: limit)
        }
    }
}
