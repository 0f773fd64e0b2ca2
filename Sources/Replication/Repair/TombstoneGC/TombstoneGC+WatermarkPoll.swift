package import GrepvineDistCore
import GrepvineGossip
import GrepvineStorage

/// Polls all live members for their watermarks (the timestamp below which a member has no write in
/// flight), so that tombstones are purged only below every write in flight (rule T1). A poll is
/// sent only if there is something to purge.
extension TombstoneGC {
    /// Returns true if it is time to call `startPoll`: once per purge interval, and more often
    /// under memory pressure. Also updates the pressure and the excluded members, and expires an
    /// unanswered poll.
    package mutating func isPollDue(_ context: inout NodeContext, _ replica: borrowing LocalReplica)
        -> Bool
    {
        pressure = measurePressure(context, replica)
        updateExcludedMembers(&context)
        if let deadline = poll?.deadline {
            if deadline <= context.now.instant { poll = nil }
            return false
        }
        let isEarly = pressure > .none && nextEarlyPoll <= context.now.instant
        guard isEarly || nextPoll <= context.now.instant, inProgressCount == 0 else {
            return false
        }
        nextPoll = context.now.instant + context.configuration.repair.purgeInterval
        nextEarlyPoll =
            context.now.instant + context.configuration.repair.gracePeriod / speedup(context)
        return true
    }

    /// The factor by which early purges come sooner while tombstones displace cached values.
    private func speedup(_ context: borrowing NodeContext) -> Int {
        let evictsByDeleting = context.limits.eviction == .volatileS3fifo
        return evictsByDeleting && pressure == .critical ? 4 : 1
    }

    /// Returns the timestamp up to which to propose purging: a margin below both the current time
    /// and `watermark`, below which no write is in flight. The time matters because timestamps can
    /// run ahead of the clock, while values expire only by the clock. The margin merely avoids
    /// retries, since a write rejected as too old is retried with a new version.
    private func roundLimit(_ watermark: HybridTimestamp, _ context: borrowing NodeContext)
        -> HybridTimestamp
    {
        let repair = context.configuration.repair
        let margin =
            pressure == .none
            ? repair.purgeMargin
            : min(repair.purgeMargin, repair.earlyPurgeMargin / speedup(context))
        return HybridTimestamp(min(watermark.wall, context.now.wall) + (.zero - margin))
    }

    /// Returns the partitions whose rounds this node coordinates and that have a tombstone to purge
    /// at or below `limit`.
    private func purgeablePartitions(
        below limit: HybridTimestamp, _ context: borrowing NodeContext,
        _ replica: borrowing LocalReplica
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
        from watermark: HybridTimestamp, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard !purgeablePartitions(below: roundLimit(watermark, context), context, replica).isEmpty
        else {
            return
        }
        let others =
            context.topology?.members.map(\.id).filter {
                $0 != context.id && isAlive($0, context) && !excluded.contains($0)
            } ?? []
        guard others.allSatisfy({ context.isReachable($0) }) else { return }
        let request = context.nextID()
        poll = WatermarkPoll(
            request: request, waiting: Set(others), lowest: watermark,
            deadline: context.now.instant + context.timeouts.operation)
        for other in others {
            _ = context.send(WatermarkMessage(), request, to: other)
        }
        advancePoll(&context, &replica)
    }

    private func isAlive(_ member: NodeID, _ context: borrowing NodeContext) -> Bool {
        let liveness = context.gossip.member(member)?.liveness
        return liveness == .alive || liveness == .suspect
    }

    package mutating func handleWatermarkReply(
        _ message: WatermarkReplyMessage, _ request: UInt64, from peer: NodeID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard var poll, poll.request == request,
            poll.waiting.remove(peer) != nil
        else { return }
        poll.lowest = min(poll.lowest, message.watermark)
        self.poll = poll
        advancePoll(&context, &replica)
    }

    private mutating func advancePoll(
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let poll, poll.waiting.isEmpty else { return }
        self.poll = nil
        limit = roundLimit(poll.lowest, context)
        queue = purgeablePartitions(below: limit, context, replica).reversed()
        startRounds(&context, &replica)
    }
}
