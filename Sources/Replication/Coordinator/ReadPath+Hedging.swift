import GrepvineDistCore

/// Timers and budget for hedged reads, which query one more replica when a read is slow (rule R3).
struct ReadHedging {
    /// The hedge timers of general-path reads, by read ID.
    var timers: TimerWheel<UInt64>
    /// A lower bound on the hedge times of all fast-path reads. Each such read stores its own hedge
    /// time: nearly all finish long before it, and a timer per read would add a tenth to the cost
    /// of a GET.
    var nextFastPathHedge = Instant.distantFuture
    var budget = HedgeBudget()

    init(startingAt now: Instant) { timers = TimerWheel(startingAt: now, tick: .milliseconds(1)) }

    /// The earliest time at which a hedge may be due.
    var nextDeadline: Instant { min(nextFastPathHedge, timers.nextDeadline ?? .distantFuture) }
}

extension ReadPath {
    /// Schedules a hedge for when the read exceeds the tail latency of the slowest replica queried.
    mutating func scheduleHedge(of id: UInt64, _ context: inout NodeContext) {
        guard let read = generalPath[id], read.coordinator.canHedge else { return }
        hedging.budget.recordRequest()
        let tailLatency = read.outstanding.reduce(TailLatencyEstimator.minEstimate) {
            slowest, request in
            max(slowest, context.peers[request.owner]?.health.tail.value ?? slowest)
        }
        // A later hedge is pointless, because the retry timer resends the requests by then.
        guard tailLatency < context.timeouts.retry else { return }
        hedging.timers.add(id, deadline: context.now.instant + tailLatency)
    }

    package mutating func hedgeIfDue(_ context: inout NodeContext, _ replica: inout LocalReplica) {
        for id in hedging.timers.popExpired(until: context.now.instant) {
            hedgeIfDue(id, &context, &replica)
        }
        guard hedging.nextFastPathHedge <= context.now.instant else { return }
        var next = Instant.distantFuture
        for index in fastPath.indices where !fastPath.isFinished(at: index) {
            if fastPath[index].hedgeAt <= context.now.instant {
                fastPath[index].hedgeAt = .distantFuture
                hedge(index, &context)
            } else {
                next = min(next, fastPath[index].hedgeAt)
            }
        }
        // Scan the fast-path reads at most once per millisecond, however many there are.
        hedging.nextFastPathHedge =
            next == .distantFuture
            ? next : max(next, context.now.instant + TailLatencyEstimator.minEstimate)
    }

    /// Queries one more replica if the read is still pending and the budget allows. The first reply
    /// to arrive is used.
    private mutating func hedgeIfDue(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let read = generalPath[id], read.startedAt != nil, read.coordinator.canHedge else {
            return
        }
        guard hedging.budget.tryAcquire() else {
            context.metrics.readHedgesDenied += 1
            return
        }
        context.metrics.readHedges += 1
        generalPath[id]?.startedAt = nil
        for request in read.outstanding {
            guard let index = context.peers.position(of: request.owner) else { continue }
            context.peers.all[index].health.tail.recordSlowReply()
        }
        if let hedge = generalPath[id]?.coordinator.hedge() {
            sendRequests([hedge], for: id, &context, &replica)
        }
    }
}
