import GrepvineDistCore

extension Node {
    /// The timestamp below which this node has no write in flight. The purge horizon, up to which
    /// tombstone GC blocks writes, never passes it (rule T1).
    ///
    /// Every earlier write from this node has reached all of its replicas, or has been abandoned
    /// and left to anti-entropy. Hints do not hold the watermark back: replicas reject a hint below
    /// the purge horizon, and if one replica has already accepted it, anti-entropy copies it to the
    /// rest.
    var watermark: HybridTimestamp {
        var lowest = max(context.clock.latest, HybridTimestamp(context.now.wall))
        // A ballot is older than the writes that began during its phase 1.
        let oldest = writes.fastPath.indices.filter { !writes.fastPath.isFinished(at: $0) }
            .map { writes.fastPath[$0].version.clock }.min()
        let timestamps = [
            oldest, writes.generalPath.lowestTimestamp, atomicCommands.lowestBallot,
            replica.promises.lowestTransactionBallot,
        ]
        for timestamp in timestamps.compactMap({ $0 }) {
            lowest = min(lowest, HybridTimestamp(rawValue: max(1, timestamp.rawValue) - 1))
        }
        return lowest
    }
}
