package import GrepvineDistCore

/// The level of memory pressure caused by tombstones, including those of expired values.
package enum TombstonePressure: Comparable, Sendable {
    case none
    /// Tombstones use enough memory that they should be purged early.
    case high
    /// Tombstones will soon leave too little memory for live data.
    ///
    /// Under `volatile-s3fifo`, this also cuts the interval and the margin of rounds to a quarter.
    case critical
}

extension RecordStore {
    /// The bytes used by tombstones, including an estimate for their index slots.
    package var tombstoneBytes: Int { table.tombstoneBytes }

    /// The memory pressure caused by tombstones. It is `high` when they exceed both 1/8 of the used
    /// memory and 1/32 of the memory limit, and `critical` when they also exceed 1/16 of the limit.
    /// In a store with little room, 1/64 of the limit is already `critical`.
    package var tombstonePressure: TombstonePressure {
        let limit = configuration.memoryLimit ?? Self.assumedLimit
        let bytes = tombstoneBytes
        guard bytes > limit / 64 else { return .none }
        let used = usedBytes
        let capacity = Self.capacity(forLimit: limit)
        if unevictableBytes > capacity / 12 * 11 { return .critical }
        // This kind of eviction leaves tombstones, which displace further values.
        if configuration.evictsOnlyExpiring, used > capacity / 6 * 5 {
            return bytes > limit / 16 ? .critical : .high
        }
        guard bytes > max(limit / 32, used / 8) else { return .none }
        return bytes > limit / 16 ? .critical : .high
    }

    /// The limit against which tombstones are measured when the store has no memory limit.
    private static let assumedLimit = 2 << 30
}

extension RecordView {
    /// Returns whether this is a tombstone or expired value whose timestamp and expiry are both at
    /// or before `stable`, the time up to which the owners have agreed to purge. The result depends
    /// only on the record and that time, so all owners exclude the same records (rules A3, T4).
    package func isPurgeable(behind stable: HybridTimestamp) -> Bool {
        guard clock <= stable else { return false }
        let expiry = expiryMilliseconds
        return expiry == 0 ? isTombstone : expiry <= stable.wall.milliseconds
    }
}

extension HybridTimestamp {
    /// Returns how far the stable point (the time up to which tombstones may be purged) must
    /// advance before a tombstone with this timestamp and expiry can be purged.
    static func minPurgeHorizon(_ clock: HybridTimestamp, _ expiry: Int64) -> HybridTimestamp {
        max(clock, HybridTimestamp(GrepvineTime(milliseconds: expiry)))
    }
}
