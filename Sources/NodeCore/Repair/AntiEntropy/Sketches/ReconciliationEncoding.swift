/// How a replica sends its entries during set reconciliation: as a growing sequence of coded
/// symbols, or as a full list if that is smaller (rule A2).
package enum ReconciliationEncoding: Hashable, Sendable {
    case list
    /// Send coded symbols (cells of an invertible Bloom lookup table) up to this total.
    case symbols(Int)

    /// Sets with fewer entries are sent as a list, which is small and needs only one round trip.
    package static let minEntriesForSketch = 256
    /// Encoded size in bytes of a list entry and, approximately, of a coded symbol.
    private static let entryBytes = 8
    private static let symbolBytes = 13
    private static let minSymbols = 8

    /// Chooses between more coded symbols and the full list of entries, after `sent` symbols were
    /// not enough to decode the difference between two replicas. `ours` and `theirs` are their
    /// entry counts, which give a lower bound on that difference. `expected` is an estimate of it,
    /// which saves round trips.
    package static func next(
        ours: Int, theirs: Int, sent: Int, expected: Int = 0
    ) -> ReconciliationEncoding {
        guard ours >= minEntriesForSketch else { return .list }
        // Cap the estimated difference, so that it alone never forces sending every entry as a
        // list.
        let minDifference = max(abs(ours - theirs), min(expected, ours / 4))
        // Sending a third more coded symbols per round trip overshoots by about 10 % on average.
        let wanted = max(
            minSymbols, sent + max(minSymbols / 2, sent / 3), minDifference + minDifference * 2 / 5)
        return wanted * symbolBytes >= ours * entryBytes ? .list : .symbols(wanted)
    }

    /// Estimates the number of differing records when `differing` of `all` partitions differ,
    /// assuming that differences are Poisson-distributed over partitions.
    package static func expectedDifferences(differing: Int, of all: Int) -> Int {
        guard differing > 0, all > 0 else { return 0 }
        let share = min(1, Double(differing) / Double(all))
        // The first eight terms of the series for −ln(1 − share) / share.
        var power = 1.0
        var mean = 0.0
        for term in 1...8 {
            mean += power / Double(term)
            power *= share
        }
        return Int(Double(differing) * mean)
    }

    /// Returns the entries that occur in only one of two sorted lists.
    package static func difference(
        _ ours: [UInt64], _ theirs: [UInt64]
    ) -> (ours: [UInt64], theirs: [UInt64]) {
        var left = 0
        var right = 0
        var onlyOurs: [UInt64] = []
        var onlyTheirs: [UInt64] = []
        while left < ours.count || right < theirs.count {
            if right == theirs.count || (left < ours.count && ours[left] < theirs[right]) {
                onlyOurs.append(ours[left])
                left += 1
            } else if left == ours.count || theirs[right] < ours[left] {
                onlyTheirs.append(theirs[right])
                right += 1
            } else {
                left += 1
                right += 1
            }
        }
        return (onlyOurs, onlyTheirs)
    }
}
