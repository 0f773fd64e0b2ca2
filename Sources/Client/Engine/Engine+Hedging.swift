import GrepvineDistCore

/// Reads that take longer than usual are asked of one more owner (R3).
extension Engine {
    func planHedge(of fanOut: FanOut) {
        fanOut.began = now
        guard configuration.hedges, fanOut.read?.canHedge == true else { return }
        hedgeBudget.earn()
        var usual: Int64 = 0
        for place in 0..<fanOut.asked { usual = max(usual, fanOut.links[place].tail.nanoseconds) }
        // A millisecond on top, so that no timer fires while answers come as fast as they can.
        let late = Instant(nanoseconds: now.nanoseconds + usual + 1_000_000)
        // Then silence is noticed anyway.
        guard late < fanOut.due else { return }
        fanOut.late = late
        nextHedge = min(nextHedge, late)
    }

    /// Looks at all reads that are under way, at most once in a millisecond.
    func hedgeLateReads() {
        var next = Instant.distantFuture
        for fanOut in fanOuts.all {
            if fanOut.late <= now { hedge(fanOut) } else { next = min(next, fanOut.late) }
        }
        nextHedge = max(next, now + TailLatency.floor)
    }

    /// Whoever answers first counts.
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
