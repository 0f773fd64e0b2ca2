package import GrepvineDistCore
package import GrepvineReplication

/// A request for the statistics of a prefix that is in progress.
package struct PendingStatistics {
    let request: RequestID
    let query: StatisticsQuery
    var result = PrefixStatistics()
    /// The partitions that are not in `result` yet.
    var uncounted: PartitionSet
}

/// The partitions that one owner counts for a `PendingStatistics`, in steps of bounded work.
struct StatisticsShare {
    /// The ID of the `PendingStatistics`.
    let statistics: UInt64
    /// The owner; nil while the share waits for the nodes to agree on the topology.
    var owner: NodeID?
    /// The partitions that are left; none in a share that asks a node for its hot keys.
    var partitions: PartitionSet
    var attempt: KeyspaceQueryCoordinator.RetryState
    /// The epoch in which the current step began.
    var epoch: UInt64 = 0
    /// The key hash, in the owner's order, at which the current step begins.
    var cursor: UInt64 = 0
    /// The totals of the partition that `cursor` is within.
    var partial = PrefixStatistics()
}

/// Statistics for a prefix. As for DBSIZE, each partition is counted on one owner. A partition
/// enters the result only when it is finished, so a change of its owner counts no key twice.
extension KeyspaceQueryCoordinator {
    /// The maximum number of requests for statistics that a node coordinates at a time. Each takes
    /// one step in every iteration of the event loop.
    static let maxConcurrentStatistics = 8
    private static let topologyDelay = Duration.milliseconds(50)

    package mutating func beginStatistics(
        _ query: StatisticsQuery, _ request: RequestID, deadline: Duration?,
        _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        if let failure = refusal(of: query) {
            return context.reply(.failure(failure), to: request)
        }
        // An incomplete result must reach the client before its own timeout.
        let timeout = min(deadline.map { $0 * 0.9 } ?? context.timeouts.grep, .seconds(600))
        let id = context.nextID()
        let partitions = query.includesSizes ? PartitionSet(Partition.all) : PartitionSet()
        statistics[id] = PendingStatistics(request: request, query: query, uncounted: partitions)
        context.schedule(.keyspaceQuery(id), after: timeout)
        let attempt = RetryState(deadline: context.now.instant + timeout)
        for member in context.topology?.members ?? [] where query.limit > 0 {
            let share = StatisticsShare(
                statistics: id, owner: member.id, partitions: PartitionSet(), attempt: attempt)
            beginStep(of: share, &context)
        }
        assign(partitions, of: id, attempt, &context, replica)
    }

    private func refusal(of query: StatisticsQuery) -> Failure? {
        if let restriction = query.restriction, let limit = restriction.maxConcurrent,
            statistics.values.count(where: { $0.query.restriction?.user == restriction.user })
                >= limit
        {
            return Failure(
                .rateLimited,
                "too many concurrent requests for statistics of user \(restriction.user) on this"
                    + " node, the limit is \(limit)")
        }
        guard statistics.count >= Self.maxConcurrentStatistics else { return nil }
        return Failure(
            .overloaded,
            "too many concurrent requests for statistics on this node, the limit is"
                + " \(Self.maxConcurrentStatistics)")
    }

    /// Starts a share on each owner that is chosen for some of the partitions.
    private mutating func assign(
        _ partitions: PartitionSet, of id: UInt64, _ attempt: RetryState,
        _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        var assignments: [NodeID: PartitionSet] = [:]
        var unassigned = PartitionSet()
        for partition in partitions.elements {
            if let owner = chooseOwner(for: partition, attempt, context, replica) {
                assignments[owner, default: PartitionSet()].insert(partition)
            } else {
                unassigned.insert(partition)
            }
        }
        for (owner, partitions) in assignments.sorted(by: { $0.key < $1.key }) {
            let share = StatisticsShare(
                statistics: id, owner: owner, partitions: partitions, attempt: attempt)
            beginStep(of: share, &context)
        }
        var relaxed = attempt
        if !unassigned.isEmpty {
            if relaxed.relax() { return assign(unassigned, of: id, relaxed, &context, replica) }
            statistics[id]?.result.reasons.insert(.unreachable)
        }
        finishIfIdle(id, &context)
    }

    /// Gives the share a new ID, so that late replies and timers of earlier steps are ignored.
    private mutating func beginStep(of share: StatisticsShare, _ context: inout NodeContext) {
        let step = context.nextID()
        var share = share
        share.epoch = context.epoch
        statisticsShares[step] = share
        guard let owner = share.owner else {
            return context.schedule(.keyspaceQuery(step), after: Self.topologyDelay)
        }
        // This node's steps run from a timer, so that it serves other requests in between.
        guard owner != context.id, let message = message(for: share) else {
            return context.schedule(.keyspaceQuery(step), after: .milliseconds(1))
        }
        // A query that cannot be sent times out, and is then sent to another owner.
        let isSent = context.send(message, step, to: owner, deadline: share.attempt.deadline)
        guard !share.attempt.isFinal else { return }
        // No other node knows the hot keys of a busy one.
        let factor = isSent && share.partitions.isEmpty ? 4 : 1
        context.schedule(.keyspaceQuery(step), after: context.timeouts.retry * factor)
    }

    private func message(for share: StatisticsShare) -> KeyspaceQueryMessage? {
        statistics[share.statistics].map {
            KeyspaceQueryMessage(
                .totals(cursor: share.cursor, $0.query, share.partitions),
                allowsStale: share.attempt.allowsStale)
        }
    }

    /// Handles the timer of a request for statistics or of a step, if `id` is either.
    mutating func onStatisticsTimer(
        _ id: UInt64, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        if statistics[id] != nil {
            statistics[id]?.result.reasons.insert(.deadline)
            statisticsShares = statisticsShares.filter { $0.value.statistics != id }
            return finishIfIdle(id, &context)
        }
        guard let share = statisticsShares[id] else { return }
        guard share.owner == context.id, let message = message(for: share) else {
            return reassign(id, &context, replica)
        }
        let reply = serve(message, epoch: context.epoch, &context, replica)
        onStatisticsReply(reply, id, from: context.id, epoch: context.epoch, &context, replica)
    }

    /// Handles the result of a step, if `step` is one.
    mutating func onStatisticsReply(
        _ reply: KeyspaceQueryResult, _ step: UInt64, from peer: NodeID, epoch: UInt64,
        _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        guard var share = statisticsShares[step], share.owner == peer else { return }
        statisticsShares[step] = nil
        guard reply != .rejected else {
            return handleRejection(of: share, by: peer, epoch: epoch, &context, replica)
        }
        if reply.count > 0 { statistics[share.statistics]?.result.reasons.insert(.stale) }
        share.partial.add(reply.totals)
        share.partial.ranking.add(reply.ranking)
        share.cursor = reply.cursor
        let next = KeyHash(bits: reply.cursor).partition
        if reply.cursor == ScanCursor.start(of: next) {
            let finished = PartitionSet(
                share.partitions.elements.filter { reply.cursor == 0 || $0 < next })
            statistics[share.statistics]?.result.add(share.partial.types)
            statistics[share.statistics]?.result.ranking.add(share.partial.ranking)
            statistics[share.statistics]?.uncounted.subtract(finished)
            share.partitions.subtract(finished)
            share.partial = PrefixStatistics()
        }
        guard share.partitions.isEmpty else { return beginStep(of: share, &context) }
        finishIfIdle(share.statistics, &context)
    }

    /// Chooses other owners for a share. The owner that has rejected it is excluded, unless it was
    /// in another epoch than the step.
    private mutating func handleRejection(
        of share: StatisticsShare, by peer: NodeID, epoch: UInt64, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) {
        var share = share
        guard epoch != share.epoch,
            share.attempt.epochMismatches < FailedSearchAttempts.maxEpochMismatches
        else {
            share.attempt.stale.insert(peer)
            return assign(share.partitions, of: share.statistics, share.attempt, &context, replica)
        }
        if epoch < context.epoch { context.sendTopology(to: peer) }
        share.attempt.epochMismatches += 1
        share.owner = nil
        beginStep(of: share, &context)
    }

    /// Gives the rest of a share to other owners, because its owner has not replied.
    private mutating func reassign(
        _ step: UInt64, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        guard var share = statisticsShares.removeValue(forKey: step) else { return }
        if share.partitions.isEmpty {
            statistics[share.statistics]?.result.reasons.insert(.unreachable)
        }
        if let owner = share.owner { share.attempt.unresponsive.insert(owner) }
        assign(share.partitions, of: share.statistics, share.attempt, &context, replica)
    }

    /// Reassigns the shares of a disconnected peer, which may come back with another key order.
    mutating func reassignStatistics(
        at peer: NodeID, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        for step in statisticsShares.filter({ $0.value.owner == peer }).keys.sorted() {
            reassign(step, &context, replica)
        }
    }

    private mutating func finishIfIdle(_ id: UInt64, _ context: inout NodeContext) {
        guard !statisticsShares.values.contains(where: { $0.statistics == id }),
            var finished = statistics.removeValue(forKey: id)
        else { return }
        finished.result.missingPartitions = finished.uncounted.count
        finished.result.ranking.keepTop(finished.query.limit)
        if finished.result.ranking.isTruncated { finished.result.reasons.insert(.groups) }
        context.reply(.statistics(finished.result), to: finished.request)
    }

    /// Abandons the requests for statistics of a closed connection.
    package mutating func sessionClosed(_ session: UInt64) {
        guard !statistics.isEmpty else { return }
        let others = statistics.filter { $0.value.request.session != session }
        statistics = others
        statisticsShares = statisticsShares.filter { others[$0.value.statistics] != nil }
    }
}
