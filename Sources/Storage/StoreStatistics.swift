/// The key counts of one logical Redis database (see `SELECT`).
package struct DatabaseSize: Sendable, Hashable {
    package var keys = 0
    package var expiring = 0
}

/// Exact key counts and memory usage of a `RecordStore`.
package struct StoreStatistics: Hashable, Sendable {
    /// The number of keys whose newest record is a value, including expired values that the expiry
    /// scan has not reached yet.
    package var liveKeys: Int
    package var tombstones: Int
    /// Memory taken by tombstone records, in bytes.
    package var tombstoneBytes: Int
    /// The number of values that have an expiry.
    package var expiringKeys: Int
    package var segments: Int
    /// The bytes of live records in memory, including headers and padding.
    package var liveBytes: Int
    /// The bytes of replaced or removed records that await compaction.
    package var deadBytes: Int
    package var indexBytes: Int
    /// The total bytes allocated: segments, spare segments, indexes and dead-record bitmaps.
    /// Includes pages of open segments that have not been touched yet.
    package var allocatedBytes: Int
    /// The bytes copied by compaction since startup.
    package var copiedBytes: UInt64
    /// The number of expired values converted to tombstones since startup.
    package var expiredKeys: UInt64
    /// The bytes of memory used by search indexes.
    package var searchIndexBytes: Int
    /// The number of segment bytes covered by search indexes.
    package var searchIndexedBytes: Int
    /// Eviction and spill counters since startup.
    package var evictions: EvictionCounts
    /// The bytes of live records spilled to disk. Only a small stub of each stays in memory.
    package var coldBytes: Int
    package var compression: CompressionStatistics

    /// The bytes of live records in memory and on disk, as stored and without compression.
    package var storedBytes: Int { liveBytes + coldBytes }
    package var originalBytes: Int { storedBytes + compression.savedBytes }
}
