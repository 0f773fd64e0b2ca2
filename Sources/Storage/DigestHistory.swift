import GrepvineDistCore

/// The latest changes of a store's digests, with which it can leave out the writes above a timestamp
/// (docs/design/grep.md). Two replicas that never hold the same records at one moment still agree on
/// those up to a timestamp, once the writes in flight have arrived.
///
/// It covers the low half of each digest. A change that it has dropped stays in the result, so every
/// key counts with a version that the store has held.
struct DigestHistory {
    private struct Change {
        /// The timestamp of the record that was stored or removed.
        let clock: HybridTimestamp
        let difference: UInt64
        let partition: Int
    }

    /// A ring, in which `oldest` is overwritten next once it is full.
    private var changes: [Change] = []
    private var oldest = 0
    private(set) var isRecording = false
    /// The highest timestamp of any change that was recorded.
    private(set) var latest = HybridTimestamp(rawValue: 0)

    /// Takes 768 KiB, and covers 65 ms at half a million writes a second.
    static let capacity = 32 << 10

    mutating func start() { isRecording = true }

    @inline(never)
    mutating func record(_ difference: UInt64, in partition: Int, at clock: HybridTimestamp) {
        let change = Change(clock: clock, difference: difference, partition: partition)
        latest = max(latest, clock)
        guard changes.count == Self.capacity else { return changes.append(change) }
        changes[oldest] = change
        oldest = (oldest + 1) % Self.capacity
    }

    /// Returns the sum of the changes above a timestamp, by partition number; nil if there are none.
    func differences(above cut: HybridTimestamp) -> [UInt64]? {
        guard latest > cut else { return nil }
        var sums = [UInt64](repeating: 0, count: Partition.count)
        for change in changes where change.clock > cut {
            sums[change.partition] &+= change.difference
        }
        return sums
    }
}
