import GrepvineDistCore

/// The owners that were tried without success for a set of partitions in a grep.
struct FailedSearchAttempts {
    /// Owners that failed, or are still recovering the partitions.
    var failed: [NodeID] = []
    /// Owners that lack a version that the query requires (rule G4), or may have missed writes.
    /// They may be retried.
    var stale: [NodeID] = []
    /// When all remaining owners were first found to be stale.
    var staleSince: Instant?
    /// Set once no owner has caught up in time; a stale owner then searches the data that it has.
    var allowsStale = false
    /// How often an owner declined while it was in another epoch than the coordinator.
    var epochMismatches = 0

    /// The number of epoch mismatches after which an owner that declines counts as failed.
    static let maxEpochMismatches = 8

    var all: [NodeID] { failed + stale }

    func failed(_ owners: [NodeID]) -> FailedSearchAttempts {
        var attempts = self
        attempts.failed += owners
        return attempts
    }

    func stale(_ owner: NodeID) -> FailedSearchAttempts {
        var attempts = self
        attempts.stale.append(owner)
        return attempts
    }
}
