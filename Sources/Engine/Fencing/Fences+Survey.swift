import GrepvineDistCore
import GrepvineGossip
import GrepvineStorage
import GrepvineTransport

/// How far back writes may still be under way: all coordinators that are alive are asked before
/// fences are raised (T1), and only when there is something to purge.
extension Fences {
    /// Looks for partitions that this node leads and that hold something to purge: from time to
    /// time, and as often as it takes when tombstones take too much memory.
    /// True when it is time for `survey`.
    mutating func isSurveyDue(_ context: inout NodeContext, _ replica: borrowing LocalReplica)
        -> Bool
    {
        crowding = tombstoneCrowding(context, replica)
        noteAbsences(&context)
        if let deadline = survey?.deadline {
            if deadline <= context.now.instant { survey = nil }
            return false
        }
        let isEarly = crowding > .none && nextEarlySurvey <= context.now.instant
        guard isEarly || nextSurvey <= context.now.instant, underWay == 0 else {
            return false
        }
        nextSurvey = context.now.instant + context.configuration.repair.purge
        nextEarlySurvey = context.now.instant + context.configuration.repair.settling
        return true
    }

    /// A fence that keeps its distance from the oldest write that may be under way, and from the
    /// present: stamps may be ahead of the time, and a value has expired only by time. A write that
    /// comes behind it all the same is stamped anew, so that the distance is a courtesy.
    private func limit(_ watermark: HybridClock, _ context: borrowing NodeContext) -> HybridClock {
        let repair = context.configuration.repair
        let margin =
            crowding == .none
            ? repair.purgeMargin : min(repair.purgeMargin, repair.earlyPurgeMargin)
        return HybridClock(min(watermark.wall, context.now.wall) + (.zero - margin))
    }

    /// Partitions whose rounds this node leads, with a tombstone that a fence there would free.
    private func ledPartitions(
        below limit: HybridClock, _ context: borrowing NodeContext,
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

    /// Members that may have stamped something. Dead ones do not hold up a round, and neither do
    /// those that are left out: what they send later is stopped by the fence.
    ///
    /// - Parameter watermark: below it no write of this node is under way.
    mutating func survey(
        from watermark: HybridClock, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard !ledPartitions(below: limit(watermark, context), context, replica).isEmpty else {
            return
        }
        let others =
            context.topology?.members.map(\.id).filter {
                $0 != context.id && isAlive($0, context) && !leftOut.contains($0)
            } ?? []
        guard others.allSatisfy({ context.isReachable($0) }) else { return }
        let request = context.nextID()
        survey = Survey(
            request: request, waiting: Set(others), lowest: watermark,
            deadline: context.now.instant + context.timeouts.operation)
        for other in others {
            _ = context.send(WatermarkMessage(), request, to: other)
        }
        considerSurvey(&context, &replica)
    }

    private func isAlive(_ member: NodeID, _ context: borrowing NodeContext) -> Bool {
        let liveness = context.gossip.member(member)?.liveness
        return liveness == .alive || liveness == .suspect
    }

    mutating func onWatermarkReply(
        _ message: WatermarkReplyMessage, _ request: UInt64, from peer: NodeID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard var survey, survey.request == request,
            survey.waiting.remove(peer) != nil
        else { return }
        survey.lowest = min(survey.lowest, message.watermark)
        self.survey = survey
        considerSurvey(&context, &replica)
    }

    private mutating func considerSurvey(
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let survey, survey.waiting.isEmpty else { return }
        self.survey = nil
        limit = limit(survey.lowest, context)
        queue = ledPartitions(below: limit, context, replica).reversed()
        startRounds(&context, &replica)
    }
}
