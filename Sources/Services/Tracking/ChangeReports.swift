import GrepvineDistCore

/// Counts the owners that have reported each change to a tracker with broadcasting clients, so that
/// the change is announced once.
///
/// A write is announced when a quorum has it. Before that, a client that reads the key again could
/// get the old value, and no further invalidation would follow.
struct ChangeReports {
    private struct Change: Hashable {
        let key: GrepvineKey
        let version: GrepvineVersion
        let isRemoval: Bool
    }

    /// The size of `counts` at which it becomes `olderCounts`. A change that is forgotten too early
    /// is only announced again.
    private static let maxBytes = 4 << 20
    /// The number of calls of `takeOverdue` after which `counts` becomes `olderCounts`.
    private static let maxAge = 20

    private var counts: [Change: Int] = [:]
    private var olderCounts: [Change: Int] = [:]
    private var bytes = 0
    private var age = 0
    /// The changes that lack a quorum, since the last call of `takeOverdue` and from before it.
    private var waiting: Set<Change> = []
    private var olderWaiting: Set<Change> = []

    /// Records one owner's report, and returns whether to announce the change now.
    ///
    /// - Parameter needed: The number of reports at which the change is announced.
    mutating func add(_ key: GrepvineKey, _ version: GrepvineVersion, isRemoval: Bool, needed: Int)
        -> Bool
    {
        let change = Change(key: key, version: version, isRemoval: isRemoval)
        let count = (counts[change] ?? olderCounts[change] ?? 0) + 1
        if counts.updateValue(count, forKey: change) == nil { bytes += key.bytes.count + 96 }
        if bytes > Self.maxBytes { forgetOlderCounts() }
        guard count >= needed else {
            // Without room to wait, each report is announced.
            guard waiting.count * (key.bytes.count + 96) < Self.maxBytes else { return true }
            waiting.insert(change)
            return false
        }
        // When a move ends, `needed` falls, and the count of a waiting change can skip it.
        let recent = waiting.remove(change)
        let older = olderWaiting.remove(change)
        return count == needed || recent != nil || older != nil
    }

    /// Returns the changes that have waited for a quorum since before the previous call. An owner
    /// may have failed after it had acknowledged them.
    mutating func takeOverdue() -> [(key: GrepvineKey, version: GrepvineVersion)] {
        age += 1
        if age >= Self.maxAge { forgetOlderCounts() }
        defer {
            olderWaiting = waiting
            waiting = []
        }
        return olderWaiting.map { (key: $0.key, version: $0.version) }
            .sorted { ($0.version, $0.key) < ($1.version, $1.key) }
    }

    /// Discards the counts, because the owners may have changed.
    mutating func forgetCounts() {
        olderCounts = [:]
        counts = [:]
        bytes = 0
        age = 0
    }

    private mutating func forgetOlderCounts() {
        olderCounts = counts
        counts = [:]
        bytes = 0
        age = 0
    }
}
