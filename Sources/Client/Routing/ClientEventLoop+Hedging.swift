import GrepvineDistCore

/// Hedged reads: a read that exceeds the owners' tail latency is sent to one more owner (rule R3).
extension ClientEventLoop {
    func scheduleHedge(of fanOut: FanOutRequest) {
        guard configuration.hedgesReads else { return }
        hedgeBudget.recordRequest()
        var tailNanoseconds: Int64 = 0
        for index in 0..<fanOut.sentCount {
            tailNanoseconds = max(tailNanoseconds, fanOut.links[index].tailLatency.nanoseconds)
        }
        // Add a millisecond of slack, so that the hedge timer does not fire while replies are
        // prompt.
        let hedgeAt = Instant(nanoseconds: now.nanoseconds + tailNanoseconds + 1_000_000)
        // Do not hedge if the wait for the replicas' replies would time out first.
        guard hedgeAt < fanOut.ownerDeadline else { return }
        fanOut.hedgeAt = hedgeAt
        nextHedge = min(nextHedge, hedgeAt)
    }

    /// Hedges every read in flight that is overdue. Runs at most once per millisecond.
    func hedgeLateReads() {
        var next = Instant.distantFuture
        for fanOut in fanOuts.all {
            if fanOut.hedgeAt <= now { hedge(fanOut) } else { next = min(next, fanOut.hedgeAt) }
        }
        nextHedge = max(next, now + TailLatencyEstimator.minEstimate)
    }

    /// Sends the read to one more owner if the hedge budget allows. The first reply is used.
    private func hedge(_ fanOut: FanOutRequest) {
        fanOut.hedgeAt = .distantFuture
        guard fanOut.startedAt != nil, fanOut.read?.canHedge == true,
            fanOut.links[fanOut.sentCount].state == .ready, hedgeBudget.tryAcquire()
        else { return }
        fanOut.startedAt = nil
        for index in 0..<fanOut.sentCount where fanOut.isPending(index) {
            fanOut.links[index].tailLatency.recordSlowReply()
        }
        if let hedge = fanOut.read?.hedge() { sendReads([hedge], of: fanOut) }
    }
}
