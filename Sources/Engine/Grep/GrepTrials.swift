import GrepvineDistCore

/// Which owners were asked for a part of a grep in vain.
struct GrepTrials {
    /// Owners that failed, or turned out not to own the partitions.
    var failed: [NodeID] = []
    /// Owners that lack versions the query names (G4), or may have missed writes. They may be asked
    /// again.
    var behind: [NodeID] = []
    /// Since when that was so of all that are left.
    var behindSince: Instant?
    /// Nobody had everything in time: now whoever is left searches what there is.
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
