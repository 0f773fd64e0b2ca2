import GrepvineDistCore

/// The owners that were tried without success for a set of partitions in a grep.
struct GrepTrials {
    /// Owners that failed, or turned out not to own the partitions.
    var failed: [NodeID] = []
    /// Owners that lack a version that the query requires (G4), or may have missed writes. They may
    /// be retried.
    var behind: [NodeID] = []
    /// When all remaining owners were first found to be stale.
    var behindSince: Instant?
    /// Set once no owner has caught up in time; a stale owner then searches the data that it has.
    var takesGaps = false

    var all: [NodeID] { failed + behind }

    func failed(_ owners: [NodeID]) -> GrepTrials {
        var trials = self
        trials.failed += owners
        return trials
    }

    func behind(_ owner: NodeID) -> GrepTrials {
        var trials = self
        trials.behind.append(owner)
        return trials
    }
}
