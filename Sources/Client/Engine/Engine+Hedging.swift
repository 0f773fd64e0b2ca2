import GrepvineDistCore

/// Hedged reads: a read that exceeds the owners' tail latency is sent to one more owner (R3).
extension Engine {
    func planHedge(of fanOut: FanOut) {
        fanOut.began = now
        guard configuration.hedges, fanOut.read?.canHedge == true else { return }
        hedgeBudget.earn()
        var usual: Int64 = 0
        for place in 0..<fanOut.asked { usual = max(usual, fanOut.links[place].tail.nanoseconds) }
        // Add a millisecond, so that the timer does not fire while replies arrive at full speed.
        let late = Instant(nanoseconds: now.nanoseconds + usual + 1_000_000)
        // No hedge is scheduled if the owner timeout would fire first.
        guard late < fanOut.due else { return }
        fanOut.late = late
        nextHedge = min(nextHedge, late)
    }

    /// Hedges every read in flight that is overdue. Runs at most once per millisecond.
    func hedgeLateReads() {
        var next = Instant.distantFuture
        for fanOut in fanOuts.all {
            if fanOut.late <= now { hedge(fanOut) } else { next = min(next, fanOut.late) }
        }
        nextHedge = max(next, now + TailLatency.floor)
    }

    /// Sends the read to one more owner if the hedge budget allows. The first reply is used.
    private func hedge(_ fanOut: FanOut) {
        fanOut.late = .distantFuture
        guard fanOut.began != nil, fanOut.read?.canHedge == true,
            fanOut.links[fanOut.asked].state == .ready, hedgeBudget.spend()
        else { return }
        fanOut.began = nil
        for place in 0..<fanOut.asked where fanOut.awaits(place) {
            fanOut.links[place].tail.exceeded()
        }
        if let hedge = fanOut.read?.hedge() { ask([hedge], of: fanOut) }
    }
}
