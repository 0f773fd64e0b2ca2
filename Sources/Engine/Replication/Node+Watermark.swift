import GrepvineDistCore

extension Node {
    /// Every write that this node stamped below this has reached all of its owners, or has been
    /// given up, which is then a difference between them like any other (T1).
    ///
    /// Hints need no say here: behind the fence they are refused, and all owners reconcile what any
    /// of them took.
    var watermark: HybridClock {
        var lowest = max(context.clock.latest, HybridClock(context.now.wall))
        let oldest = writes.ordinary.oldest.map { writes.ordinary[$0].version.clock }
        let stamps = [
            oldest, writes.single.lowestStamp, operations.lowestBallot,
            replica.promises.lowestOfPrograms,
        ]
        for stamp in stamps.compactMap({ $0 }) {
            lowest = min(lowest, HybridClock(rawValue: max(1, stamp.rawValue) - 1))
        }
        return lowest
    }
}
