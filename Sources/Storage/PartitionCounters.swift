import GrepvineDistCore

/// The digest and record counters of one partition, updated on every insertion and removal.
struct PartitionCounters {
    var digest = PartitionDigest.empty
    var values = 0
    /// The number of values that are chunks of collections, commit or system records, or tags.
    var internalValues = 0
    /// The number of internal values with an expiry.
    var expiringInternalValues = 0
    /// The number of values in databases other than 0 (`DatabaseKeyPrefix`).
    var otherDatabaseValues = 0
    /// The number of values whose records exceed `largeRecordThreshold` bytes.
    var largeValues = 0
    var tombstones = 0
    var tombstoneBytes = 0
    var expiring = 0
    /// A lower bound on the expiry times of the partition's values, recomputed by the expiry scan.
    var earliestExpiry = Int64.max
    /// A lower bound on how far the stable point (the time up to which tombstones may be purged)
    /// must advance to free any tombstone of the partition. Recomputed by each purge.
    var earliestPurge = UInt64.max

    static let largeRecordThreshold = 4 << 10

    /// The number of values in all databases, excluding internal ones.
    var liveKeys: Int { values - internalValues }

    /// Compares the digest and counters. `earliestExpiry` and `earliestPurge` are only lower bounds
    /// and are ignored.
    func agrees(with other: PartitionCounters) -> Bool {
        digest == other.digest && values == other.values && tombstones == other.tombstones
            && tombstoneBytes == other.tombstoneBytes && expiring == other.expiring
    }

    mutating func add(_ isTombstone: Bool, _ expiry: Int64, _ clock: HybridTimestamp, _ size: Int) {
        if isTombstone {
            tombstones += 1
            tombstoneBytes += size
            earliestPurge = min(
                earliestPurge, HybridTimestamp.minPurgeHorizon(clock, expiry).rawValue)
        } else {
            values += 1
            if size > Self.largeRecordThreshold { largeValues += 1 }
            guard expiry != 0 else { return }
            expiring += 1
            earliestExpiry = min(earliestExpiry, expiry)
        }
    }

    /// Counts a value whose record has been replaced by one of another size.
    mutating func resize(from old: Int, to new: Int) {
        if old > Self.largeRecordThreshold { largeValues -= 1 }
        if new > Self.largeRecordThreshold { largeValues += 1 }
    }

    mutating func remove(_ isTombstone: Bool, _ expiry: Int64, _ size: Int) {
        if isTombstone {
            tombstones -= 1
            tombstoneBytes -= size
        } else {
            values -= 1
            if size > Self.largeRecordThreshold { largeValues -= 1 }
            if expiry != 0 { expiring -= 1 }
        }
    }
}
