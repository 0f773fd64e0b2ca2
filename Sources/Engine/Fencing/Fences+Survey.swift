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
    mutating func isSurveyDue(_ ground: inout Ground) -> Bool {
        crowding = tombstoneCrowding(ground)
        noteAbsences(&ground)
        if let deadline = survey?.deadline {
            if deadline <= ground.now.instant { survey = nil }
            return false
        }
        let isEarly = crowding > .none && nextEarlySurvey <= ground.now.instant
        guard isEarly || nextSurvey <= ground.now.instant, underWay == 0 else {
            return false
        }
        nextSurvey = ground.now.instant + ground.configuration.repair.purge
        nextEarlySurvey = ground.now.instant + ground.configuration.repair.settling
        return true
    }

    /// A fence that keeps its distance from the oldest write that may be under way, and from the
    /// present: stamps may be ahead of the time, and a value has expired only by time. A write that
    /// comes behind it all the same is stamped anew, so that the distance is a courtesy.
    private func limit(_ watermark: HybridClock, _ ground: borrowing Ground) -> HybridClock {
        let repair = ground.configuration.repair
        let margin =
            crowding == .none
            ? repair.purgeMargin : min(repair.purgeMargin, repair.earlyPurgeMargin)
        return HybridClock(min(watermark.wall, ground.now.wall) + (.zero - margin))
    }

    /// Partitions whose rounds this node leads, with a tombstone that a fence there would free.
    private func ledPartitions(
        below limit: HybridClock, _ ground: borrowing Ground
    ) -> [Partition] {
        Partition.all.filter { partition in
            guard let earliest = ground.store.earliestPurge(in: partition), earliest <= limit else {
                return false
            }
            return participants(of: partition, ground) != nil
        }
    }

    /// Members that may have stamped something. Dead ones do not hold up a round, and neither do
    /// those that are left out: what they send later is stopped by the fence.
    ///
    /// - Parameter watermark: below it no write of this node is under way.
    mutating func survey(from watermark: HybridClock, _ ground: inout Ground) {
        guard !ledPartitions(below: limit(watermark, ground), ground).isEmpty else { return }
        let others =
            ground.topology?.members.map(\.id).filter {
                $0 != ground.id && isAlive($0, ground) && !leftOut.contains($0)
            } ?? []
        guard others.allSatisfy({ ground.isReachable($0) }) else { return }
        let request = ground.nextID()
        survey = Survey(
            request: request, waiting: Set(others), lowest: watermark,
            deadline: ground.now.instant + ground.timeouts.operation)
        for other in others {
            _ = ground.send(WatermarkMessage(), request, to: other)
        }
        considerSurvey(&ground)
    }

    private func isAlive(_ member: NodeID, _ ground: borrowing Ground) -> Bool {
        let liveness = ground.gossip.member(member)?.liveness
        return liveness == .alive || liveness == .suspect
    }

    mutating func onWatermarkReply(
        _ message: WatermarkReplyMessage, _ request: UInt64, from peer: NodeID,
        _ ground: inout Ground
    ) {
        guard var survey, survey.request == request,
            survey.waiting.remove(peer) != nil
        else { return }
        survey.lowest = min(survey.lowest, message.watermark)
        self.survey = survey
        considerSurvey(&ground)
    }

    private mutating func considerSurvey(_ ground: inout Ground) {
        guard let survey, survey.waiting.isEmpty else { return }
        self.survey = nil
        limit = limit(survey.lowest, ground)
        queue = ledPartitions(below: limit, ground).reversed()
        startRounds(&ground)
    }
}
