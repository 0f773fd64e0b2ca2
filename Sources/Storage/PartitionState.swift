import GrepvineDistCore

/// What the store counts for each partition as records come and go.
struct PartitionState {
    var digest = PartitionDigest.empty
    var values = 0
    /// The number of values that are pieces of long collections.
    var pieces = 0
    /// The number of values in databases other than 0 (`Database`).
    var ofOthers = 0
    /// Values whose records have more than `longestShort` bytes.
    var long = 0
    var tombstones = 0
    var tombstoneBytes = 0
    var expiring = 0
    /// No value of the partition expires before this; lower than the truth until the next walk.
    var earliestExpiry = Int64.max
    /// No tombstone of it may go behind an earlier fence; lower than the truth until a purge.
    var earliestPurge = UInt64.max

    private static let longestShort = 4 << 10

    mutating func add(_ isTombstone: Bool, _ expiry: Int64, _ clock: HybridClock, _ size: Int) {
        if isTombstone {
            tombstones += 1
            tombstoneBytes += size
            earliestPurge = min(earliestPurge, HybridClock.purging(clock, expiry).rawValue)
        } else {
            values += 1
            if size > Self.longestShort { long += 1 }
            guard expiry != 0 else { return }
            expiring += 1
            earliestExpiry = min(earliestExpiry, expiry)
        }
    }

    mutating func remove(_ isTombstone: Bool, _ expiry: Int64, _ size: Int) {
        if isTombstone {
            tombstones -= 1
            tombstoneBytes -= size
        } else {
            values -= 1
            if size > Self.longestShort { long -= 1 }
            if expiry != 0 { expiring -= 1 }
        }
    }
}
